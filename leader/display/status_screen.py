"""`leader status` as a whole: a summary that fits one screen on a terminal, and all tables in a pipe."""

from collections.abc import Iterator, Sequence

from leader.base.plurals import MAX_LISTED_NAMES, format_server_share, list_names
from leader.base.snapshot import ClusterStatusView, ElectionView, LeadershipPeriodView, NodeView
from leader.base.versions import is_same_version
from leader.display.formatting import NOTE_STYLE, cell, election_suffix, format_age, whole_duration
from leader.display.job_list import JobGroup, JobStatusPresenter
from leader.display.jobs import BLANK, job_notes, job_table, piped_job_table
from leader.display.local_time import time_cell
from leader.display.safeguards import brief_safeguard_lines, safeguard_lines
from leader.display.services import service_lines
from leader.display.status import (
    NodeEligibilityState,
    cluster_notes,
    describe_pause,
    describe_servers,
    headline,
    is_observer,
    node_state,
    status_report,
)
from leader.display.table import OutputPart, StyledText
from leader.display.timeline import led_for_ms
from leader.display.verdict import describe_problem, verdict_lines, verdict_messages
from leader.model.services import ServiceStatus
from leader.problems.kinds import ProblemKind
from leader.problems.safeguards import SafeguardReport
from leader.problems.verdict import Verdict

MIN_JOB_ROWS, MAX_JOB_ROWS = 4, 10
"""The job table shrinks as the list of problems grows, so that the verdict does not scroll away."""
MAX_NAMED_NODES = 6


def terminal_status(
    verdict: Verdict,
    jobs: Sequence[JobStatusPresenter],
    safeguards: SafeguardReport | None,
    services: Sequence[ServiceStatus] = (),
    leaderships: Sequence[LeadershipPeriodView] = (),
) -> list[OutputPart]:
    """Summarize the verdict, leaders, services, jobs, nodes, Redis servers and safeguards, in that order."""
    view, footer = verdict.view, headline(verdict.view)._replace(style="dim")
    if verdict.is_pending:
        return [*verdict_lines(verdict), footer]
    cluster: list[OutputPart] = []
    if view.tolerates >= 0:
        cluster += *_node_lines(view), cell(describe_servers(view))
    else:  # every other node looks silent
        share = format_server_share(
            sum(each.votes for each in view.instances), len(view.instances), "respond"
        )
        cluster.append(cell(f"{share}; this node needs {-view.tolerates} more"))
    cluster += cluster_notes(view)
    if safeguards is not None:
        cluster += brief_safeguard_lines(safeguards)
    job_lines = list(_job_lines(verdict, jobs))
    heading = [*verdict_lines(verdict), *_drain_lines(verdict), *_leader_lines(view, leaderships)]
    heading += service_lines(services, with_election=len(view.elections) > 1)
    return [*heading, *((BLANK, *job_lines) if job_lines else ()), BLANK, *cluster, footer]


def piped_status(
    verdict: Verdict, jobs: Sequence[JobStatusPresenter], safeguards: SafeguardReport | None
) -> list[OutputPart]:
    """Build the tables that scripts read, and between them the problems that no table shows."""
    lines = [
        StyledText(describe_problem(problem, verdict.report.now_ms))
        for problem in verdict.problems
        if not problem.job and not problem.properties.is_in_status_tables
    ]
    if verdict.is_pending:
        lines.append(cell(verdict.summary))
    if verdict.reminders:
        lines.append(cell(verdict.reminders, NOTE_STYLE))
    lines += _drain_lines(verdict)
    if safeguards is not None:
        lines += safeguard_lines(safeguards)
    return [
        *status_report(verdict.view),
        *((BLANK, *lines) if lines else ()),
        *((BLANK, piped_job_table(jobs)) if jobs else ()),
    ]


def _name(view: ClusterStatusView, node: str) -> str:
    return f"{node} (this node)" if node == view.node else node


def _drain_lines(verdict: Verdict) -> list[StyledText]:
    return [cell(verdict.drain, NOTE_STYLE)] if verdict.drain else []


def _leader_lines(
    view: ClusterStatusView, leaderships: Sequence[LeadershipPeriodView]
) -> Iterator[StyledText]:
    elections_by_leader: dict[str, list[ElectionView]] = {}
    for entry in view.elections:
        elections_by_leader.setdefault(entry.leader, []).append(entry)
    elections_by_leader.pop("", None)  # the verdict names these elections
    leaders = []
    for node, led in elections_by_leader.items():
        names = election_suffix(view.elections, *(entry.election for entry in led))
        durations_ms = [led_for_ms(entry, leaderships) for entry in led]
        if None in durations_ms:
            leaders.append(f"{_name(view, node)} leads{names}")
            continue
        durations = [whole_duration(ms) for ms in sorted(ms or 0 for ms in durations_ms)]
        duration = durations[0] if durations[0] == durations[-1] else f"at least {durations[0]}"
        leaders.append(f"{_name(view, node)} has led{names} for {duration}")
    if len(leaders) > MAX_LISTED_NAMES:
        leaders[MAX_LISTED_NAMES:] = [f"{len(leaders) - MAX_LISTED_NAMES} more leaders"]
    if leaders:
        yield cell("; ".join(leaders))
    vacant = next((entry for entry in view.elections if not entry.leader), None)
    if vacant is not None and vacant.reason and view.tolerates >= 0:
        name = election_suffix(view.elections, vacant.election)
        yield time_cell(f"this node does not lead{name}: {vacant.reason}")


def _job_lines(verdict: Verdict, jobs: Sequence[JobStatusPresenter]) -> Iterator[OutputPart]:
    """Yield the first jobs, which are the most urgent ones."""
    if not jobs:
        return
    messages = verdict_messages(verdict)
    shown = jobs[: max(MIN_JOB_ROWS, MAX_JOB_ROWS - 2 * len(messages))]
    if len(jobs) == len(shown) + 1:  # the last row is no longer than a line that counts it
        shown = jobs
    yield job_table(shown, {})
    if len(shown) < len(jobs):
        yield _describe_other_jobs(jobs[len(shown) :])
    described = [message.problem for message in messages if message.problem]
    # The verdict has folded these into one line, which the notes must not undo.
    described += [problem for problem in verdict.problems if problem.kind == ProblemKind.LOST_RUNS]
    yield from job_notes(shown, {problem.key for problem in described})


def _describe_other_jobs(jobs: Sequence[JobStatusPresenter]) -> StyledText:
    """Count the jobs that the table leaves out, and say whether they are fine."""
    if count := sum(bool(job.problem) or job.group() is JobGroup.FAILING for job in jobs):
        share = "all" if count == len(jobs) else f"{count} of them"
        return StyledText(f"and {len(jobs)} more, {share} with a problem: leader jobs", "yellow")
    # During an outage, no job is fine.
    state = "" if any(job.is_in_outage for job in jobs) else ", none with a problem"
    return StyledText(f"and {len(jobs)} more{state}: leader jobs", "dim")


def _node_lines(view: ClusterStatusView) -> Iterator[StyledText]:
    """Yield one line for all nodes that are ready, and one for each other node."""
    remarks = {node.name: _describe_node(view, node) for node in view.nodes}
    ready = [node for node in view.nodes if not remarks[node.name]]
    if ready:
        names = [
            f"{node.name} (observer)" if is_observer(node.roles) else _name(view, node.name) for node in ready
        ]
        count = "1 node is" if len(ready) == 1 else f"{len(ready)} nodes are"
        yield cell(
            f"{count} ready: {', '.join(names) if len(names) <= MAX_NAMED_NODES else list_names(names)}"
        )
    # The live nodes come first, by name. Then come the silent ones, the most recently seen first.
    ranked = sorted(view.nodes, key=lambda node: max(node.seen_ms_ago, view.lease_ms - 1))
    others = [remarks[node.name] for node in ranked if remarks[node.name]]
    yield from (time_cell(remark, "yellow") for remark in others[:MAX_LISTED_NAMES])
    if len(others) > MAX_LISTED_NAMES:
        yield StyledText(f"and {len(others) - MAX_LISTED_NAMES} more: leader top", "yellow")
    if outliers := [node for node in view.nodes if not is_same_version(node.version, view.version)]:
        yield cell(f"other versions: {list_names([f'{node.version} on {node.name}' for node in outliers])}")


def _describe_node(view: ClusterStatusView, node: NodeView) -> str:
    """Say what keeps a node from leading or from running jobs; return "" if nothing does."""
    if node.name == view.node and view.pause:
        return describe_pause(view.node, view.pause)
    name, state = _name(view, node.name), node_state(node, view.lease_ms)
    # Everything else that a silent node has published may be out of date.
    if node.seen_ms_ago >= view.lease_ms:
        return f"{name} is silent: last seen {format_age(node.seen_ms_ago)}"
    if state is NodeEligibilityState.READY:
        return node.reason  # a fault of its cron, which names the node
    return f"{name} is {state}" + (f": {node.reason}" if node.reason else "")
