"""`leader status`, `jobs`, `history` and `health`, which parse their own arguments to avoid loading typer."""

from collections.abc import Callable, Mapping
from dataclasses import asdict, replace
from time import sleep
from typing import Any, TypeVar

from leader.api.queries import ReadOnlyAgentClient, fetch_document
from leader.base.clock import SECOND_MS, SECOND_NS, now_ns
from leader.base.snapshot import ClusterStatusView, ElectionView, LeadershipHistoryView
from leader.cli.output import show, show_json
from leader.errors import AgentUnreachable, UnknownElection, UsageError
from leader.jobs.options import parse_arguments
from leader.tui.decode import read_agent, read_history
from leader.tui.formatting import cell
from leader.tui.status import status_report
from leader.tui.table import OutputPart, StyledText

TIMEOUT = "1s"
LONG_TIMEOUT = "5s"
"""The default timeout of commands for which the agent queries the Redis servers."""
DEFAULT_LIMIT = "20"
POLL_INTERVAL_S = 0.05
View = TypeVar("View")


def main(arguments: list[str]) -> int | None:
    """Run `leader status`, `jobs`, `history` or `health`; return the exit code, or None for `--help`.

    Raises:
        UsageError: The arguments are invalid.
    """
    command = arguments[0]
    options = ("--socket", "--timeout", *(["--limit"] if command == "history" else []))
    flags = {"health": (), "status": ("--json", "--safeguards")}.get(command, ("--json",))
    parsed = parse_arguments(arguments[1:], options, flags, f"`leader {command} --help`")
    if parsed is None:
        return None
    name, *extra = [*parsed.positionals, *parsed.command] or [""]
    if extra:
        noun = "job" if command == "jobs" else "election"
        raise UsageError(
            f"{command} takes one {noun}, not {extra[0]!r} as well: see `leader {command} --help`"
        )
    parsed.values.setdefault("--timeout", LONG_TIMEOUT if command in ("jobs", "health") else TIMEOUT)
    timeout_s = (parsed.milliseconds("--timeout") or 0) / SECOND_MS
    agent = ReadOnlyAgentClient(parsed.values.get("--socket") or None, timeout_s)
    as_json = "--json" in parsed.values
    match command:
        case "jobs":
            from leader.cli.job_list import show_jobs  # noqa: PLC0415 - would slow down health

            show_jobs(agent, name, as_json=as_json)
        case "health":
            return show_health(agent, name)
        case "history":
            show_history(agent, name, parsed.values.get("--limit", DEFAULT_LIMIT), as_json=as_json)
        case _ if "--safeguards" in parsed.values:
            show_safeguards(agent, name, as_json=as_json)
        case _:
            show_status(agent, name, as_json=as_json)
    return 0


def show_status(agent: ReadOnlyAgentClient, election: str, *, as_json: bool) -> None:
    """Show the cluster, or one election in detail."""
    if as_json:
        show_json(agent.election(election) if election else agent.status())
        return
    view = fetch_status(agent)
    if election:
        from leader.tui.election import election_report  # noqa: PLC0415 - not needed for the overview

        show(*election_report(view, find_election(view, election), fetch_history(agent).leaderships))
    else:
        show(*_overview(agent, view))


def _overview(agent: ReadOnlyAgentClient, view: ClusterStatusView) -> list[OutputPart]:
    from leader.cli.job_list import job_section  # noqa: PLC0415 - would slow down health
    from leader.cli.problems import fetch_problems, fetch_safeguards  # noqa: PLC0415 - only needed here
    from leader.tui.safeguards import cluster_warning_lines, safeguard_lines  # noqa: PLC0415 - likewise

    report, safeguards = fetch_problems(agent, view), fetch_safeguards(agent)
    lines = list(cluster_warning_lines(report.problems, report.now_ms))
    if safeguards is not None:
        lines += safeguard_lines(safeguards)
    elif view.untold:  # an older agent reports only this
        lines.append(cell(view.untold, "bold yellow"))
    section = [StyledText(""), *lines] if lines else []
    return [*status_report(view), *section, *job_section(agent, view, report.problems)]


def show_safeguards(agent: ReadOnlyAgentClient, election: str, *, as_json: bool) -> None:
    """Show each safeguard with all its reasons.

    Raises:
        UsageError: An election is named.
        AgentUnreachable: The agent does not respond, or cannot report its safeguards.
    """
    from leader.safeguards.model import SafeguardReport  # noqa: PLC0415 - only needed here
    from leader.tui.safeguards import safeguard_table  # noqa: PLC0415 - only needed here

    if election:
        raise UsageError(f"--safeguards covers the whole cluster: leave out {election!r}")
    document = fetch_document(agent, "/v1/safeguards")
    if as_json:
        show_json(document)
    else:
        show(safeguard_table(decode_response(agent, document, SafeguardReport.from_json)))


def show_history(agent: ReadOnlyAgentClient, election: str, limit: str, *, as_json: bool) -> None:
    """Print past leaders, this node's incidents (such as freezes), and job runs that may have been missed.

    `limit` is the value of `--limit`: the maximum number of entries of each kind, or "0" for all.
    """
    from leader.cron_failover.uncertain_runs import PossiblyMissedRunsReport  # noqa: PLC0415 - only needed here
    from leader.tui.history import history_report  # noqa: PLC0415 - only needed here

    if not limit.isdecimal():
        raise UsageError(f"--limit is {limit!r}: use a number of lines, or 0 for all")
    found = decode_response(agent, agent.history(), read_history)
    if election:
        agent.election(election)  # raises an error that lists the known elections
    selected = found.filtered(election, int(limit) or None)
    if as_json:
        show_json(asdict(selected))
        return
    try:
        documents = fetch_document(agent, "/v1/uncertain-runs")["reports"]
        reports = [PossiblyMissedRunsReport.from_json(document) for document in documents]
    except (AgentUnreachable, KeyError, TypeError):  # an agent of another version
        reports = []
    reports = [report for report in reports if election in ("", report.election)]
    show(*history_report(selected, reports[: int(limit) or None]))


def show_health(agent: ReadOnlyAgentClient, election: str) -> int:
    """Print the health of one election, or of all, and return the exit code."""
    from leader.cli.problems import fetch_problems  # noqa: PLC0415 - only needed here
    from leader.tui.health import evaluate_health  # noqa: PLC0415 - only needed here

    view = wait_for_leaders(agent, fetch_status(agent), election)
    report = fetch_problems(agent, view, refresh=True).for_election(election)
    led = {entry.election for entry in view.elections if entry.leader}  # a hand-over may have begun since
    problems = tuple(p for p in report.problems if p.kind != "no-leader" or p.election not in led)
    selected = replace(view, elections=select_elections(view, election))
    severity, output = evaluate_health(selected, replace(report, problems=problems))
    print(output)
    return severity


def fetch_status(agent: ReadOnlyAgentClient) -> ClusterStatusView:
    """Request and decode the agent's status.

    Raises:
        AgentUnreachable: The agent does not respond, or its response is incompatible.
    """
    return decode_response(agent, agent.status(), read_agent)


def decode_response(
    agent: ReadOnlyAgentClient, document: Mapping[str, Any], read: Callable[[Mapping[str, Any]], View]
) -> View:
    """Convert the agent's JSON response `document` to a typed object with the parser `read`.

    Raises:
        AgentUnreachable: The response is incompatible with this version.
    """
    try:
        return read(document)
    except ValueError as error:
        raise AgentUnreachable(
            f"the agent at {agent.socket_path} runs a different version ({error}): "
            "restart it, or use the leader command of the same version"
        ) from None


def wait_for_leaders(
    agent: ReadOnlyAgentClient, view: ClusterStatusView, election: str = ""
) -> ClusterStatusView:
    """Poll the agent until `election` (default: every election) has a leader, and return the last status.

    Waiting avoids a false alert during a normal leader change. It lasts at most the client's timeout or
    one lease duration, and ends at once if no majority of the Redis servers is available.
    """
    timeout_s = min(agent.timeout, view.lease_ms / SECOND_MS) if view.tolerates >= 0 else 0
    deadline = now_ns() + int(timeout_s * SECOND_NS)
    while not all(entry.leader for entry in select_elections(view, election)) and now_ns() < deadline:
        sleep(POLL_INTERVAL_S)
        view = fetch_status(agent)
    return view


def fetch_history(agent: ReadOnlyAgentClient) -> LeadershipHistoryView:
    """Fetch past leaders and incidents from the agent; return an empty history if that fails."""
    try:
        return read_history(agent.history())
    except (AgentUnreachable, ValueError):
        return LeadershipHistoryView((), ())


def select_elections(view: ClusterStatusView, election: str) -> tuple[ElectionView, ...]:
    """Return the named election, or all elections if the name is empty.

    Raises:
        UnknownElection: No election has that name.
    """
    return (find_election(view, election),) if election else view.elections


def find_election(view: ClusterStatusView, election: str) -> ElectionView:
    """Return the election with the given name.

    Raises:
        UnknownElection: No election has that name.
    """
    for entry in view.elections:
        if entry.election == election:
            return entry
    names = ", ".join(sorted(entry.election for entry in view.elections)) or "none"
    raise UnknownElection(f"there is no election {election!r}; there is: {names}")
