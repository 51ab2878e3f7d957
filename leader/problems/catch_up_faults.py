"""The faults of the candidates' crontabs that keep a missed run from starting late.

The crontabs of every candidate count, not only the leader's, because a leader erases the catch-up lines that
it lacks (rule R12 in DESIGN.md). If node b lacks the backup's line and leads for only a moment after an
outage, the missed backup never starts late, even once a node with that line leads again.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from leader.base.durations import MINUTE_MS
from leader.base.plurals import list_names
from leader.model.cluster_state import ClusterState
from leader.model.inventory import GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, group_by_inventory
from leader.model.schedule import EVERY_MINUTE, Schedule
from leader.problems.kinds import DOCTOR
from leader.problems.safeguards import SafeguardReason, reason_on

LAUNCHER_REMEDY = "add to root's crontab there: * * * * * leader job catch-up"
SINGLE_GUARD_REMEDY = "put the whole line under one guard, on a fixed schedule that is longer than the gap"
SHORT_DELAY_REMEDY = (
    "raise LEADER_CATCH_UP or LEADER_RERUN to the longest delay at which the run is still wanted, such as 6h"
)
EVERY_MINUTE_REMEDY = (
    "remove LEADER_CATCH_UP or LEADER_RERUN from the line, since its next run always comes first"
)
NO_CRONTAB_REMEDY = (
    "install the crontab there, or if it should never lead, as with `leader setup --join --observer`, "
    "run there: leader config set node.observer true"
)
OTHER_CRONTAB_REMEDY = "install the same crontab on all candidates, in the same time zone"

type Fault = tuple[str, str]
"""A message and its remedy."""


def catch_up_faults(state: ClusterState, elections: Iterable[str]) -> Iterator[SafeguardReason]:
    """Yield a reason for each fault in these elections, with the nodes that have it."""
    groups_by_fault: dict[Fault, list[list[str]]] = {}
    for election in elections:
        # The faults depend only on the inventory, which nodes with the same crontabs share.
        groups = group_by_inventory(state.candidates(election))
        names = {group[0].node: [node.node for node in group] for group in groups}
        for first, fault in _election_faults(state, election, [group[0] for group in groups]):
            groups_by_fault.setdefault(fault, []).append(names[first])
    for fault, affected in groups_by_fault.items():
        yield reason_on(sorted(set().union(*affected)), *fault)


def _election_faults(
    state: ClusterState, election: str, candidates: Sequence[NodeCronSnapshot]
) -> Iterator[tuple[str, Fault]]:
    """Yield each fault of these candidates in an election, after the name of its node.

    A catch-up line is one whose missed runs may start late. A node can lack the launcher, which is the cron
    line that starts them. It can also have a catch-up line that cannot start late, or lack one that another
    candidate has. Lines are compared by their fingerprints.
    """
    shown, fingerprint = state.job_names.shown, state.line_fingerprint
    catch_up_lines = [[line for line in node.lines(election) if line.catch_up_ms] for node in candidates]
    jobs_by_node = [{fingerprint(line): shown(line.job) for line in lines} for lines in catch_up_lines]
    all_jobs = {**jobs for jobs in jobs_by_node}
    for node, lines, own_jobs in zip(candidates, catch_up_lines, jobs_by_node, strict=True):
        faults = [
            None if all(line.has_launcher for line in lines) else ("cron runs no launcher", LAUNCHER_REMEDY),
            *(_late_start_fault(line, shown(line.job), node) for line in lines),
            _erasure_fault(node, own_jobs, all_jobs),
        ]
        yield from ((node.node, fault) for fault in faults if fault)


def _erasure_fault(
    node: NodeCronSnapshot, own_jobs: Mapping[str, str], all_jobs: Mapping[str, str]
) -> Fault | None:
    """Return why a node would erase catch-up lines as leader. The mappings have job names by fingerprint."""
    if node.inventory is None or not all_jobs:
        return None
    if not node.inventory.are_lines_reliable:
        return "the crontab scan is unreliable", f"run there: {DOCTOR}"
    if not node.inventory.elections:
        return "late runs can be cancelled, because the crontab is missing", NO_CRONTAB_REMEDY
    if lacking := sorted({all_jobs[fingerprint] for fingerprint in all_jobs.keys() - own_jobs.keys()}):
        return f"the catch-up line of {list_names(lacking)} is missing or differs", OTHER_CRONTAB_REMEDY
    return None


def _late_start_fault(line: GuardedCrontabLine, job: str, node: NodeCronSnapshot) -> Fault | None:
    """Return why a line's `LEADER_CATCH_UP` or `LEADER_RERUN` cannot act, or None if it can."""
    if path := node.unloaded_path(line):
        return f"cron may not have reloaded {path}", "restart cron there"
    name = f"{job} ({line.location})"
    # A run starts at least a minute late, and only until the next one is due.
    if _is_due_every_minute(line.schedule):
        return f"{name} is due every minute, so it cannot start late", EVERY_MINUTE_REMEDY
    if line.catch_up_ms <= MINUTE_MS:
        return f"{name} allows a delay of at most a minute, so it cannot start late", SHORT_DELAY_REMEDY
    return None if line.can_start_late else (f"{name} cannot start late", SINGLE_GUARD_REMEDY)


def _is_due_every_minute(schedule: Schedule) -> bool:
    every = EVERY_MINUTE
    days = schedule.days_of_month == every.days_of_month, schedule.days_of_week == every.days_of_week
    is_daily = schedule.months == every.months and (any(days) if schedule.matches_either_day else all(days))
    return is_daily and (schedule.minutes, schedule.hours) == (every.minutes, every.hours)
