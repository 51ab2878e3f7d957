"""The safeguards as `leader status`, `top` and the page show them."""

from leader.base.sentence import Sentence, join
from leader.display.formatting import NOTE_STYLE, cell
from leader.display.short_names import ShortNames
from leader.display.table import StyledText, TableColumn, TableData
from leader.problems.safeguards import SafeguardReport, SafeguardState

STATE_STYLES: dict[str, str] = {SafeguardState.ON: "green", SafeguardState.OFF: "yellow"}


def safeguard_lines(report: SafeguardReport, names: ShortNames) -> list[StyledText]:
    """Return one line that names the safeguards that are not off, and a sentence for each that is."""
    summary = summarize_states(report)
    return [*([cell(summary)] if summary else []), *_off_lines(report, names)]


def brief_safeguard_lines(report: SafeguardReport, names: ShortNames) -> list[StyledText]:
    """Return a line that counts the safeguards that are on, and a sentence for each that is off."""
    count = len(report.with_state(SafeguardState.ON))
    summary = join("; ", (f"{safeguards_are(count)} on", describe_unknown(report)))
    return [cell(summary), *_off_lines(report, names)]


def safeguards_are(count: int) -> str:
    """Return the start of a sentence about some safeguards, which also says what they are for."""
    if count == 1:
        return "1 safeguard against lost runs is"
    return f"{count or 'no'} safeguards against lost runs are"


def describe_unknown(report: SafeguardReport) -> str:
    """Name the safeguards whose state is unknown, or return "" if there are none."""
    titles = ", ".join(safeguard.title for safeguard in report.with_state(SafeguardState.UNKNOWN))
    return f"cannot tell whether {titles} would work" if titles else ""


def _off_lines(report: SafeguardReport, names: ShortNames) -> list[StyledText]:
    return [
        names.cell(safeguard.describe_with_remedy(), NOTE_STYLE)
        for safeguard in report.with_state(SafeguardState.OFF)
    ]


def summarize_states(report: SafeguardReport) -> str:
    """List the safeguards that are not off, as in "safeguards on: a, b"; "" if there are none."""
    groups = [
        f"safeguards {label}: {', '.join(safeguard.title for safeguard in members)}"
        for state, label in ((SafeguardState.ON, "on"), (SafeguardState.UNUSED, "with no job to protect"))
        if (members := report.with_state(state))
    ]
    return join("; ", (*groups, describe_unknown(report)))


def safeguard_table(report: SafeguardReport, names: ShortNames) -> TableData:
    """Build a table with a row for each safeguard, and another for each further reason."""
    table = TableData(TableColumn("SAFEGUARD"), TableColumn("STATE"), TableColumn("REASON", is_note=True))
    for safeguard in report.safeguards:
        name = cell(safeguard.title)._replace(piped_text=safeguard.name)
        state = cell(safeguard.state, STATE_STYLES.get(safeguard.state, "dim"))
        notes = [join("; ", (reason.message, reason.remedy)) for reason in safeguard.reasons]
        for note in notes or [Sentence()]:
            table.add_row(name, state, names.cell(note))
    return table
