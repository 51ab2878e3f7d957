"""The safeguards as `leader status`, `top` and the page show them."""

from collections.abc import Iterable, Iterator

from leader.alerts.problems import Problem, ProblemKind
from leader.safeguards.model import SafeguardReport, SafeguardState
from leader.tui.formatting import cell
from leader.tui.table import StyledText, TableColumn, TableData
from leader.tui.verdict import describe_problem

STATE_STYLES: dict[str, str] = {SafeguardState.ON: "green", SafeguardState.OFF: "yellow"}
CLUSTER_WARNING_KINDS = (ProblemKind.BARRED, ProblemKind.QUORUM_CHANGE, ProblemKind.FEATURE_DOWN)
"""The node faults that need not switch any safeguard off, and so are shown separately."""


def safeguard_lines(report: SafeguardReport) -> list[StyledText]:
    """Return one line that names the safeguards that are not off, and a sentence for each that is."""
    off = report.with_state(SafeguardState.OFF)
    summary = summarize_states(report, (SafeguardState.ON, SafeguardState.UNKNOWN, SafeguardState.UNUSED))
    return [
        *([cell(summary)] if summary else []),
        *(cell(safeguard.describe_with_remedy(), STATE_STYLES[SafeguardState.OFF]) for safeguard in off),
    ]


def summarize_states(report: SafeguardReport, states: Iterable[SafeguardState]) -> str:
    """List the safeguards in these states, as in "safeguards on: a, b; unused: c"; "" if there are none."""
    groups = [
        f"{state}: {', '.join(safeguard.title for safeguard in members)}"
        for state in states
        if (members := report.with_state(state))
    ]
    return f"safeguards {'; '.join(groups)}" if groups else ""


def safeguard_table(report: SafeguardReport) -> TableData:
    """Build a table with a row for each safeguard, and another for each further reason."""
    table = TableData(TableColumn("SAFEGUARD"), TableColumn("STATE"), TableColumn("REASON", is_note=True))
    for safeguard in report.safeguards:
        name = cell(safeguard.title)._replace(piped_text=safeguard.name)
        state = cell(safeguard.state, STATE_STYLES.get(safeguard.state, "dim"))
        notes = ["; ".join(filter(None, (reason.message, reason.remedy))) for reason in safeguard.reasons]
        for note in notes or [""]:
            table.add_row(name, state, cell(note))
    return table


def cluster_warning_lines(problems: Iterable[Problem], now_ms: int) -> Iterator[StyledText]:
    """Yield a line for each problem of `CLUSTER_WARNING_KINDS`."""
    for problem in problems:
        if problem.kind in CLUSTER_WARNING_KINDS:
            yield StyledText(describe_problem(problem, now_ms), "bold yellow")
