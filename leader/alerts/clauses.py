"""The clause of a summary for each kind of problem and recovery. Its consequence comes first.

A clause has no address, error text, time or command. Those are in the text of the message.
"""

import re
from enum import IntEnum, auto
from typing import NamedTuple

from leader.alerts.current_facts import forecast_of
from leader.alerts.notification_policy import Notification
from leader.model.cluster_state import ClusterState
from leader.model.job_status import JOB_CONDITIONS, LateRunOutcome
from leader.problems.crontab_problems import describe_crontab_consequence
from leader.problems.job_problems import FALSE_ALARM
from leader.problems.model import AlertResolution, Problem, ProblemKind, list_names
from leader.records.store import SYNC_FAILED_MESSAGE


class Urgency(IntEnum):
    """The order of the clauses in a summary."""

    JOBS_STOPPED = auto()
    NEEDS_A_PERSON = auto()
    WEAKENED = auto()
    HEALS_ITSELF = auto()
    JOBS_RESUMED = auto()
    RESOLVED = auto()
    AFTERMATH = auto()


class Clause(NamedTuple):
    """A statement about one job or node, or a whole sentence if `subject` is empty."""

    urgency: Urgency
    text: str
    subject: str = ""
    plural: str = ""
    """The text for several subjects, if it differs. Clauses with the same one are merged."""
    runs_per_month: int = 0
    """A rare job is named first, because it waits longest for its next run."""
    subjects: int = 1


STOPPING_KINDS = (
    ProblemKind.NO_MAJORITY,
    ProblemKind.NO_LEADER,
    ProblemKind.LEADER_NOT_READY,
    ProblemKind.NO_JOBS,
)
ALARMS: dict[str, str] = {
    ProblemKind.NO_LEADER: "no {job} can start: no node leads",
    ProblemKind.NO_JOBS: "no job is scheduled: the last guarded crontab line is gone",
    ProblemKind.CRON_DOWN: "{node} cannot start jobs: its cron is not running",
    ProblemKind.NO_SPARE: "one more failure stops all {jobs}: {cause}",
    ProblemKind.BARRED: "{node} cannot lead: its Redis settings conflict with the cluster's",
    ProblemKind.UNDELIVERED: "{node} cannot send alerts: an on_trouble command fails",
    ProblemKind.STORAGE: "{node} may lose job results: it cannot store them",
    ProblemKind.JOB_LIMIT: "job results may get lost: the number of jobs is near a limit",
    ProblemKind.DRIFT: "a failover would change the jobs: {drifted} differ",
    ProblemKind.QUORUM_CHANGE: "a quorum change is unfinished; {jobs_status}",
    ProblemKind.FEATURE_DOWN: "{node} runs without these features: {cause}",
    ProblemKind.SCAN_INCOMPLETE: "missed runs can go unnoticed: {node} cannot scan all crontabs",
    ProblemKind.CONFIG_REFUSED: "{node} will fail at its next restart: its configuration is invalid",
}
RECOVERIES: dict[str, str] = {
    ProblemKind.NO_LEADER: "{jobs} run again",
    ProblemKind.LEADER_NOT_READY: "{jobs} run again",
    ProblemKind.SERVICE_DOWN: "service {subject} runs again",
    ProblemKind.CRONTAB: "the fault in {file} is gone",
    ProblemKind.USER_REFUSED: "no user in {file} is refused any more",
    ProblemKind.CRON_DOWN: "cron runs again on {node}",
    ProblemKind.NO_SPARE: "another node can take over the {jobs} again",
    ProblemKind.BARRED: "{node} can lead again",
    ProblemKind.UNDELIVERED: "an on_trouble command works again on {node}",
    ProblemKind.JOB_LIMIT: "the number of jobs is no longer near a limit",
    ProblemKind.DRIFT: "{drifted} agree again",
    ProblemKind.QUORUM_CHANGE: "the quorum change has ended",
    ProblemKind.FEATURE_DOWN: "all features work again on {node}",
    ProblemKind.SCAN_INCOMPLETE: "{node} scans all crontabs again",
    ProblemKind.CONFIG_REFUSED: "the configuration of {node} is valid again",
}
JOB_FAULTS: dict[str, str] = {
    ProblemKind.MISSED: "missed a run",
    ProblemKind.STOPPED: "did not finish",
    ProblemKind.INTERRUPTED: "may not have finished",
    ProblemKind.STUCK: "got stuck",
}
JOB_ENDINGS = {
    AlertResolution.RECOVERED: ("has recovered", "have recovered"),
    AlertResolution.CLEARED: ("was cleared by an operator", "were cleared by an operator"),
    AlertResolution.REMOVED: ("is no longer scheduled", "are no longer scheduled"),
}
NO_LATE_START, LATE_START = "will not start late", "will start late"
UNCERTAIN_LINE = re.compile(r"([\w.-]+) \((.+?:\d+)\)(?: and (\d+) more)?")
"""Matches a line in the message of `missed_runs.reports.build_report`."""


def describe_notification(state: ClusterState, notification: Notification, *, had_outage: bool) -> Clause:
    """Return a notification's clause. `had_outage` is whether its message follows a time without a leader."""
    problem, resolution = notification.alert.problem, notification.alert.resolution
    if problem.job:
        clause = _describe_job(state, notification)
        return clause._replace(subject=problem.job, runs_per_month=_runs_per_month(state, problem))
    if problem.kind == ProblemKind.UNCERTAIN_RUNS:
        return _describe_uncertain_runs(state, problem)
    if resolution is None or not notification.is_final:
        is_service = problem.kind == ProblemKind.SERVICE_DOWN
        urgency = Urgency.JOBS_STOPPED if _stops_jobs(problem) or is_service else Urgency.WEAKENED
        return Clause(urgency, _describe_alarm(state, problem))
    if resolution is AlertResolution.REMOVED:
        return Clause(Urgency.RESOLVED, _describe_removal(state, problem))
    return _describe_recovery(state, problem, had_outage=had_outage)


def describe_open_miss(state: ClusterState, problem: Problem) -> Clause:
    """Return what is left to do about a missed run, after the fault that caused it."""
    text, plural = _late_start_forecast(state, problem), ""
    if text == NO_LATE_START:
        text, plural = "still needs a run", "still need a run"
    return Clause(Urgency.AFTERMATH, text, problem.job, plural, _runs_per_month(state, problem))


# Jobs.


def _describe_job(state: ClusterState, notification: Notification) -> Clause:
    problem, resolution = notification.alert.problem, notification.alert.resolution
    fault = JOB_FAULTS.get(problem.kind, "failed")
    if problem.kind == ProblemKind.LATE_START:
        return Clause(Urgency.RESOLVED, "missed a run, but started it late")
    if resolution is None and problem.kind == ProblemKind.MISSED:
        return _describe_miss(state, problem)
    if resolution is None:
        # A job's message has only its outcome and its node.
        return Clause(Urgency.NEEDS_A_PERSON, problem.message.removeprefix(f"{problem.job} "), plural=fault)
    text, plural = JOB_ENDINGS[resolution]
    if resolution is AlertResolution.RECOVERED and problem.kind == ProblemKind.STUCK:
        text, plural = "is no longer stuck", "are no longer stuck"
    if not notification.reports_problem:
        return Clause(Urgency.RESOLVED, text, plural=plural)
    # Nothing has made up for the run of a removed job, and this is the first message about it.
    if resolution is AlertResolution.REMOVED:
        urgency = Urgency.NEEDS_A_PERSON
    else:
        urgency = Urgency.RESOLVED if notification.is_final else Urgency.HEALS_ITSELF
    if problem.kind != ProblemKind.STUCK and resolution is AlertResolution.RECOVERED:
        text, plural = "has succeeded since", "have succeeded since"
    return Clause(urgency, f"{fault}, and {text}", plural=f"{fault}, and {plural}")


def _describe_miss(state: ClusterState, problem: Problem) -> Clause:
    # A run by hand could be the second one.
    if FALSE_ALARM in problem.message:
        return Clause(Urgency.NEEDS_A_PERSON, "may have missed a run, or a clock is wrong")
    line = state.lines.get((problem.job, problem.election))
    if line and any(node.unloaded_path(line) for node in state.live_inventories):
        return Clause(Urgency.NEEDS_A_PERSON, "missed a run, but may run at an old time instead")
    forecast = _late_start_forecast(state, problem)
    urgency = Urgency.HEALS_ITSELF if forecast == LATE_START else Urgency.NEEDS_A_PERSON
    return Clause(urgency, f"missed a run and {forecast}")


def _late_start_forecast(state: ClusterState, problem: Problem) -> str:
    forecast, line = forecast_of(state, problem), state.lines.get((problem.job, problem.election))
    if forecast is None:
        # This node's catch-up feature may be down, while the leader's works.
        return "may start late" if line and line.catch_up_ms else NO_LATE_START
    certain: dict[str, str] = {LateRunOutcome.STARTS: LATE_START, LateRunOutcome.STAYS_MISSED: NO_LATE_START}
    return certain.get(forecast.outcome, "may start late")


def _describe_uncertain_runs(state: ClusterState, problem: Problem) -> Clause:
    """Name an `is-leader` job by its line, since its name is generated."""
    lines = UNCERTAIN_LINE.findall(problem.message.partition(" may not have run")[0])
    frequencies = ((_runs_per_month(state, problem, job), location) for job, location, _ in lines)
    runs_per_month, location = min(frequencies, default=(0, "an is-leader job"))
    count = max(1, sum(1 + int(more or 0) for *_, more in lines))
    return Clause(Urgency.NEEDS_A_PERSON, "may have missed a run", location, "", runs_per_month, count)


def _runs_per_month(state: ClusterState, problem: Problem, job: str = "") -> int:
    """Estimate how often a job runs. One that is in no crontab may never run again."""
    line = state.lines.get((job or problem.job, problem.election))
    if line is None:
        return 0
    days = min(line.schedule.days_of_month.bit_count(), 4 * line.schedule.days_of_week.bit_count())
    return days * line.schedule.hours.bit_count() * line.schedule.minutes.bit_count()


# The cluster and its nodes.


def _stops_jobs(problem: Problem) -> bool:
    return problem.kind in STOPPING_KINDS or problem.detail in JOB_CONDITIONS


def _describe_alarm(state: ClusterState, problem: Problem) -> str:
    match problem.kind:
        case ProblemKind.NO_MAJORITY:
            return _describe_lost_majority(state, problem.node)
        case ProblemKind.LEADER_NOT_READY:
            faults = (f for f in state.cron_faults if f.blocker and f.election == problem.election)
            cause = next((f.state.describe(f.node, f.election) for f in faults), "the leader's cron fails")
            return f"{_fill('{jobs} have stopped', state, problem)}: {cause}"
        case ProblemKind.SERVER_DOWN:
            nodes = _nodes_down(problem)
            lost = f"{list_names(nodes)} {'are' if nodes[1:] else 'is'}" if nodes else "a Redis server is"
            return f"{lost} down; {_describe_jobs_status(state)}"
        case ProblemKind.STORAGE if problem.message.startswith(SYNC_FAILED_MESSAGE):
            return f"{problem.node} cannot report failed jobs: its sync with Redis fails"
        case ProblemKind.CRONTAB | ProblemKind.USER_REFUSED:
            return describe_crontab_consequence(state, problem)
    # A newer release may have stored a kind that this one does not know.
    return _fill(ALARMS.get(problem.kind, "{fault}"), state, problem)


def _describe_recovery(state: ClusterState, problem: Problem, *, had_outage: bool) -> Clause:
    urgency = Urgency.JOBS_RESUMED if _stops_jobs(problem) else Urgency.RESOLVED
    match problem.kind:
        case ProblemKind.NO_MAJORITY if had_outage and _leaders_with_working_cron(state):
            return Clause(urgency, "jobs run again")
        case ProblemKind.NO_MAJORITY:
            text = f"can reach the Redis servers again; {_describe_jobs_status(state)}"
            return Clause(urgency, text, problem.node)
        case ProblemKind.STORAGE:
            return Clause(urgency, "can store job results again", problem.node)
        case ProblemKind.SERVER_DOWN:
            return Clause(urgency, _describe_returned_server(state, problem))
    return Clause(urgency, _fill(RECOVERIES.get(problem.kind, "{fault}"), state, problem))


def _describe_returned_server(state: ClusterState, problem: Problem) -> str:
    nodes = _nodes_down(problem)
    # A server can return without the agent on its machine.
    if nodes and all(node in state.alive for node in nodes):
        return f"{list_names(nodes)} {'are' if nodes[1:] else 'is'} back"
    return f"a Redis server is back, so {_count_voters(state)} of {len(state.view.instances)} respond"


def _fill(template: str, state: ClusterState, problem: Problem) -> str:
    of_election = f" of {problem.election}" if len(state.view.elections) > 1 else ""
    return template.format(
        node=problem.node,
        subject=problem.subject,
        job=f"job{of_election}",
        jobs=f"jobs{of_election}",
        jobs_status=_describe_jobs_status(state),
        file=problem.subject.partition(" ")[2],
        drifted=problem.message.partition(" differ")[0],
        cause=problem.fault.partition(": ")[2],
        fault=problem.fault,
    )


def _describe_lost_majority(state: ClusterState, node: str) -> str:
    # The alert may be delivered only after the outage, or by another node.
    if node != state.view.node or state.view.tolerates >= 0:
        return f"{node} could not start jobs: it lost the majority of the Redis servers"
    reached, total = _count_voters(state), len(state.view.instances)
    servers = f"only {reached} of {total} Redis servers" if reached else "no Redis server"
    return f"{node} cannot start jobs: it reaches {servers}"


def _describe_removal(state: ClusterState, problem: Problem) -> str:
    if problem.kind == ProblemKind.NO_SPARE:
        return "the stopped nodes are no longer expected back"
    if problem.kind == ProblemKind.SERVICE_DOWN:
        return f"service {problem.subject} is no longer monitored: no node has it"
    if not problem.node:
        return f"no node takes part in the election {problem.election} any more"
    if problem.node in state.alive:
        return f"the incomplete crontab scan of {problem.node} now counts as intended"
    return f"{problem.node} has left the cluster"


def _describe_jobs_status(state: ClusterState) -> str:
    leaders = _leaders_with_working_cron(state)
    return f"jobs continue on {list_names(leaders)}" if leaders else "some jobs cannot start"


def _leaders_with_working_cron(state: ClusterState) -> list[str]:
    """Return the leaders, or nothing unless every election has one that can start its jobs."""
    leaders = {entry.leader for entry in state.view.elections}
    return [] if "" in leaders or any(fault.blocker for fault in state.cron_faults) else sorted(leaders)


def _nodes_down(problem: Problem) -> list[str]:
    """Return the nodes that the message of a lost server names."""
    match = re.match(r"([\w., -]+) (?:is|are) down, and ", problem.message)
    return match[1].split(", ") if match else []


def _count_voters(state: ClusterState) -> int:
    return sum(server.votes for server in state.view.instances)
