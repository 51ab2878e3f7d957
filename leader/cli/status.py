"""`leader status`, `jobs`, `history` and `health`, which parse their own arguments to avoid loading typer."""

from collections.abc import Callable, Mapping
from dataclasses import asdict
from time import sleep
from typing import Any, TypeVar

from leader.api.queries import Questions
from leader.cli.output import show, show_json
from leader.clock import SECOND_MS, SECOND_NS, now_ns
from leader.errors import AgentUnreachable, Refused, UnknownElection, UsageError
from leader.jobs.options import scan
from leader.protocol.snapshot import AgentView, ElectionView, HistoryView, JobView
from leader.tui.decode import read_agent, read_history, read_job
from leader.tui.status import job_table, overview, run_table

TIMEOUT = "1s"
LONG_TIMEOUT = "5s"
"""The default timeout of commands for which the agent queries the Redis servers."""
DEFAULT_LIMIT = "20"
LOOK_AGAIN_S = 0.05
View = TypeVar("View")


def main(arguments: list[str]) -> int | None:
    """Run the command and return its exit code, or None if typer must print its help.

    Raises:
        UsageError: The arguments are invalid.
    """
    command = arguments[0]
    options = ("--socket", "--timeout", *(["--limit"] if command == "history" else []))
    flags = () if command == "health" else ("--json",)
    words = scan(arguments[1:], options, flags, f"`leader {command} --help`")
    if words is None:
        return None
    name, *more = [*words.names, *words.command] or [""]
    if more:
        one = "job" if command == "jobs" else "election"
        raise UsageError(f"{command} takes one {one}, not {more[0]!r} as well: see `leader {command} --help`")
    words.values.setdefault("--timeout", LONG_TIMEOUT if command in ("jobs", "health") else TIMEOUT)
    patience_s = (words.milliseconds("--timeout") or 0) / SECOND_MS
    agent = Questions(words.values.get("--socket") or None, patience_s)
    as_json = "--json" in words.values
    match command:
        case "jobs":
            show_jobs(agent, name, as_json=as_json)
        case "health":
            return judge(agent, name)
        case "history":
            show_history(agent, name, words.values.get("--limit", DEFAULT_LIMIT), as_json=as_json)
        case _:
            show_status(agent, name, as_json=as_json)
    return 0


def show_status(agent: Questions, election: str, *, as_json: bool) -> None:
    """Show the cluster, or one election in detail."""
    if as_json:
        show_json(agent.election(election) if election else agent.status())
        return
    view = ask(agent)
    if election:
        from leader.tui.election import explanation  # noqa: PLC0415 - not needed for the overview

        show(*explanation(view, find(view, election), remembered(agent).leaderships))
    else:
        show(*overview(view))


def show_jobs(agent: Questions, job: str, *, as_json: bool) -> None:
    """Show the last runs of one job, or the last run of each."""
    found = agent.jobs(job)
    if job and not found:
        raise Refused(f"no run of job {job!r} is known: `leader jobs` lists the known ones")
    if as_json:
        show_json(found[0] if job else {"jobs": found})
        return
    views = [read_job(entry) for entry in found]
    show(run_table(views[0]) if job else job_table(views))


def show_history(agent: Questions, election: str, limit: str, *, as_json: bool) -> None:
    """Show up to `limit` recent leaderships and incidents on this node."""
    from leader.tui.history import page  # noqa: PLC0415 - only needed here

    if not limit.isdecimal():
        raise UsageError(f"--limit is {limit!r}: use a number of lines, or 0 for all")
    found = understood(agent, agent.history(), read_history)
    if election:
        agent.election(election)  # raises an error that lists the known elections
    wanted = found.only(election, int(limit) or None)
    if as_json:
        show_json(asdict(wanted))
    else:
        show(*page(wanted))


def judge(agent: Questions, election: str) -> int:
    """Print the health of one election, or of all, and return the exit code."""
    from leader.tui.health import JudgedHealth, verdict  # noqa: PLC0415 - only needed here

    view = once_led(agent, ask(agent), election)
    jobs = tuple(job for job in jobs_of(agent, view) if election in ("", job.election))
    severity, said = verdict(JudgedHealth(view, chosen(view, election), jobs, remembered(agent).incidents))
    print(said)
    return severity


def ask(agent: Questions) -> AgentView:
    """Request and decode the agent's status.

    Raises:
        AgentUnreachable: The agent does not respond, or its response is incompatible.
    """
    return understood(agent, agent.status(), read_agent)


def understood(
    agent: Questions, document: Mapping[str, Any], read: Callable[[Mapping[str, Any]], View]
) -> View:
    """Decode a response of the agent into the read model.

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


def once_led(agent: Questions, view: AgentView, election: str = "") -> AgentView:
    """Poll the status until the selected elections have leaders, so that a hand-over raises no alert.

    Return the latest status after at most the timeout or one lease, or at once without a majority.
    """
    patience_s = min(agent.timeout, view.lease_ms / SECOND_MS) if view.tolerates >= 0 else 0
    deadline = now_ns() + int(patience_s * SECOND_NS)
    while not all(one.leader for one in chosen(view, election)) and now_ns() < deadline:
        sleep(LOOK_AGAIN_S)
        view = ask(agent)
    return view


def jobs_of(agent: Questions, view: AgentView) -> tuple[JobView, ...]:
    """Request the jobs with their recent runs; on failure, fall back to the latest runs in `view`."""
    try:
        return tuple(read_job(entry) for entry in agent.jobs())
    except (AgentUnreachable, ValueError):
        return view.jobs


def remembered(agent: Questions) -> HistoryView:
    """Request past leaderships and incidents; return none if the history is unavailable or incompatible."""
    try:
        return read_history(agent.history())
    except (AgentUnreachable, ValueError):
        return HistoryView((), ())


def chosen(view: AgentView, election: str) -> tuple[ElectionView, ...]:
    """Return the named election, or all elections if the name is empty.

    Raises:
        UnknownElection: No election has that name.
    """
    return (find(view, election),) if election else view.elections


def find(view: AgentView, election: str) -> ElectionView:
    """Return the election with the given name.

    Raises:
        UnknownElection: No election has that name.
    """
    for there in view.elections:
        if there.election == election:
            return there
    names = ", ".join(sorted(there.election for there in view.elections)) or "none"
    raise UnknownElection(f"there is no election {election!r}; there is: {names}")
