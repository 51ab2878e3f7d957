"""`leader status`, `jobs`, `history` and `health` without the whole command line: what the agent knows."""

from collections.abc import Callable, Mapping
from dataclasses import asdict
from time import sleep
from typing import Any, TypeVar

from leader.api.queries import Questions
from leader.cli.output import show, show_json
from leader.clock import SECOND_NS, now_ns
from leader.errors import AgentUnreachable, Refused, UnknownElection, UsageError
from leader.jobs.options import scan
from leader.protocol.snapshot import AgentView, ElectionView, HistoryView, JobView
from leader.tui.decode import read_agent, read_history, read_job
from leader.tui.status import overview

TIMEOUT = "1s"
LONG_TIMEOUT = "5s"
"""For what the agent asks the instances about."""
DEFAULT_LIMIT = "20"
LOOK_AGAIN_S = 0.05
MS_PER_SECOND = 1000
View = TypeVar("View")


def main(arguments: list[str]) -> int | None:
    """Show what these words ask for; None if help is asked for, which the whole command line gives.

    Raises:
        UsageError: they are not what the command takes.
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
    patience_s = (words.milliseconds("--timeout") or 0) / MS_PER_SECOND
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
        from leader.tui.election import explanation  # noqa: PLC0415 - loads what the overview can do without

        show(*explanation(view, find(view, election), remembered(agent).leaderships))
    else:
        show(*overview(view))


def show_jobs(agent: Questions, job: str, *, as_json: bool) -> None:
    """Show the last runs of one job, or the last run of each."""
    from leader.tui.status import job_table, run_table  # noqa: PLC0415 - what status can do without

    found = agent.jobs(job)
    if job and not found:
        raise Refused(f"no tick of job {job!r} is known: `leader jobs` lists the known ones")
    if as_json:
        show_json(found[0] if job else {"jobs": found})
        return
    views = [read_job(entry) for entry in found]
    show(run_table(views[0]) if job else job_table(views))


def show_history(agent: Questions, election: str, limit: str, *, as_json: bool) -> None:
    """Show so many of the last leaderships, and of what befell this node."""
    from leader.tui.history import page  # noqa: PLC0415 - what status can do without

    if not limit.isdecimal():
        raise UsageError(f"--limit is {limit!r}: use a number of lines, or 0 for all")
    found = understood(agent, agent.history(), read_history)
    if election:
        agent.election(election)  # whose error names those that there are
    wanted = found.only(election, int(limit) or None)
    if as_json:
        show_json(asdict(wanted))
    else:
        show(*page(wanted))


def judge(agent: Questions, election: str) -> int:
    """Print how well one election is, or all are; the exit code that goes with it."""
    from leader.tui.health import JudgedHealth, verdict  # noqa: PLC0415 - what the others can do without

    view = once_led(agent, ask(agent), election)
    jobs = tuple(job for job in jobs_of(agent, view) if election in ("", job.election))
    severity, said = verdict(JudgedHealth(view, chosen(view, election), jobs, remembered(agent).incidents))
    print(said)
    return severity


def ask(agent: Questions) -> AgentView:
    """All that the agent knows.

    Raises:
        AgentUnreachable: it does not answer, or says what this version does not understand.
    """
    return understood(agent, agent.status(), read_agent)


def understood(
    agent: Questions, document: Mapping[str, Any], read: Callable[[Mapping[str, Any]], View]
) -> View:
    """The agent's answer as a value of the read model.

    Raises:
        AgentUnreachable: it says what this version does not understand.
    """
    try:
        return read(document)
    except ValueError as error:
        raise AgentUnreachable(
            f"the agent at {agent.socket_path} is of another version ({error}): "
            "restart it, or ask it with the command that belongs to it"
        ) from None


def once_led(agent: Questions, view: AgentView, election: str = "") -> AgentView:
    """What the agent knows once all that is meant is led: a hand-over takes a moment, or the patience."""
    patience_s = min(agent.timeout, view.lease_ms / MS_PER_SECOND) if view.tolerates >= 0 else 0
    deadline = now_ns() + int(patience_s * SECOND_NS)
    while not all(one.leader for one in chosen(view, election)) and now_ns() < deadline:
        sleep(LOOK_AGAIN_S)
        view = ask(agent)
    return view


def jobs_of(agent: Questions, view: AgentView) -> tuple[JobView, ...]:
    """The jobs with their last ticks; with the last one alone where the instances cannot be asked in time."""
    try:
        return tuple(read_job(entry) for entry in agent.jobs())
    except (AgentUnreachable, ValueError):
        return view.jobs


def remembered(agent: Questions) -> HistoryView:
    """Past leaderships and incidents; none where the agent keeps no history, or is of another version."""
    try:
        return read_history(agent.history())
    except (AgentUnreachable, ValueError):
        return HistoryView((), ())


def chosen(view: AgentView, election: str) -> tuple[ElectionView, ...]:
    """One election, or all.

    Raises:
        UnknownElection: there is none of that name.
    """
    return (find(view, election),) if election else view.elections


def find(view: AgentView, election: str) -> ElectionView:
    """One election of those there are.

    Raises:
        UnknownElection: there is none of that name.
    """
    for there in view.elections:
        if there.election == election:
            return there
    names = ", ".join(sorted(there.election for there in view.elections)) or "none"
    raise UnknownElection(f"there is no election {election!r}; there is: {names}")
