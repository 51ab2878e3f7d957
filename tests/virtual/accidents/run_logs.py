"""Compare each node's `leader job runs` with the commands that really started."""

import json
from collections import Counter
from collections.abc import Iterator

from leader.base.clock import utc_iso
from leader.base.durations import MINUTE_MS, SECOND_MS
from leader.model.runs import MAX_STORED_RUNS
from tests.virtual.accidents.calls import GuardCall, claimed_tick_ms, guard_calls, is_from_plain_line
from tests.virtual.accidents.faults import Fault, FaultLog
from tests.virtual.accidents.workload import JOBS, with_program_names

RESULT_DELAY_MS = 5 * SECOND_MS
SETTLED_AGE_MS = 3 * MINUTE_MS
NOT_STARTED_STATES = ("missed", "skipped", "disabled")
STOPPED_CODE, CANCELLED_CODE = 75, 125
FLUSH_INTERVAL_MS, RETRY_DELAY_MS = MINUTE_MS, 10 * SECOND_MS
"""A gap begins at the last write before the disks filled up, and ends at the first one after the repair."""


def run_log_faults(cluster, faults: FaultLog | None = None, jobs=JOBS) -> Iterator[str]:
    """Yield each start that a node does not list, each row without a start, and each wrong result.

    Logging stops on a full disk. If no node could log, runs may be absent, but only within a reported gap.
    """
    faults = faults or FaultLog(cluster)
    settled_ms, complete_logs = cluster.wall_ms() - SETTLED_AGE_MS, []
    for machine in (machine for machine in cluster.machines if machine.is_agent_responsive):
        listing = json.loads(machine.output_of("leader job runs --json --limit 0"))
        rows = [_with_lost_success(row, machine, faults) for row in listing["runs"]]
        gaps = [range(gap["since_ms"], gap["until_ms"]) for gap in listing["gaps"] if gap["since_ms"]]
        if not gaps:
            complete_logs.append([row for row in rows if row["started_ms"] < settled_ms])
            if complete_logs[-1] != complete_logs[0]:
                yield f"the log of {machine} differs from another, although neither has a gap"
        allowed_gaps = [gap for gap in gaps if _were_all_disks_full(faults, gap)]
        for gap in (gap for gap in gaps if gap not in allowed_gaps):
            yield f"the log of {machine} has a gap from {utc_iso(gap.start)} to {utc_iso(gap.stop)}"
        for name in jobs:
            job_rows = [row for row in rows if with_program_names(row["job"]) == name]
            differences = _compare(cluster, faults, name, job_rows, allowed_gaps)
            yield from (f"the log of {machine}: {name} {difference}" for difference in differences)


def _with_lost_success(row: dict, machine, faults: FaultLog) -> dict:
    """Return a row as it would be with the fact that its job has succeeded, if that could not reach the node.

    DESIGN.md has this case: the servers have no connection left for the histories, until ten later runs have
    pushed the run out. A failure needs no history, so the comparison still finds one that is shown as ended.
    """
    period = row["started_ms"] + MINUTE_MS, row["started_ms"] + MAX_STORED_RUNS * MINUTE_MS
    is_foreign = row["state"] == "ended" and row["node"] != machine.name
    is_lost = is_foreign and faults.affects_all_throughout(Fault.NO_SLOTS, *period)
    return row | {"state": "done", "code": 0} if is_lost else row


def _were_all_disks_full(faults: FaultLog, gap: range) -> bool:
    until_ms = gap.stop - RETRY_DELAY_MS
    return faults.affects_all_throughout(Fault.DISK, min(gap.start + FLUSH_INTERVAL_MS, until_ms), until_ms)


def _compare(cluster, faults: FaultLog, name: str, rows: list[dict], gaps: list[range]) -> Iterator[str]:
    job, calls = cluster.job(name), guard_calls(cluster, name)
    # A line without a guard is not recorded.
    starts = {(claimed_tick_ms(it) // SECOND_MS, it.node): it for it in job.starts if claimed_tick_ms(it)}
    started = {claimed_tick_ms(start) // MINUTE_MS for start in starts.values()}
    absences = Counter(row["tick_ms"] // MINUTE_MS for row in rows if row["state"] in NOT_STARTED_STATES)
    for minute, count in absences.items():
        if count > 1 or minute in started:
            yield f"has a false or repeated miss or skip at {utc_iso(minute * MINUTE_MS)}"
    for row in (row for row in rows if row["state"] not in NOT_STARTED_STATES):
        start = starts.pop((row["tick_ms"] // SECOND_MS, row["node"]), None)
        if start is None:
            if call := next((it for it in calls if _explains_row_without_start(it, row, faults)), None):
                calls.remove(call)
            else:
                yield f"lists a run that never started: {row}"
        elif row["state"] == "running":
            if cluster.wall_ms() > start.process.ended_ms + RESULT_DELAY_MS:
                yield f"lists a finished run as running: {row}"
        elif row["state"] == "unknown" and _ended_in_gap(start, gaps):
            continue
        elif (row["state"], row["code"]) != _result(job, start, calls):
            yield f"lists a wrong result: {row}"
    lacking = (start for start in starts.values() if not _ended_in_gap(start, gaps))
    yield from (f"lacks the run of {start.time} on {start.node}" for start in lacking)


def _explains_row_without_start(call: GuardCall, row: dict, faults: FaultLog) -> bool:
    """Return whether a row is that of a call which still waits, or which ended before its command began."""
    guard = call.guard
    if call.start or call.node != row["node"] or abs(guard.started_ms - row["started_ms"]) > RESULT_DELAY_MS:
        return False
    if row["state"] == "interrupted" and faults.interrupts(call.node, guard.started_ms, guard.ended_ms):
        return True
    return row["state"] != "failed" and (row["state"], row["code"]) == _guard_result(call)


def _ended_in_gap(start, gaps: list[range]) -> bool:
    return any(gap.start <= start.process.ended_ms < gap.stop for gap in gaps)


def _ended_without_agent(start) -> bool:
    """Return whether no agent was there to learn the exit code of a plain line."""
    line, processes = start.process.parent, start.process.loop.processes.values()
    agents = (it for it in processes if it.machine is line.machine and it.argv[1:2] == ["agent"])
    return not any(agent.started_ms <= line.ended_ms <= agent.ended_ms for agent in agents)


def _result(job, start, calls: list[GuardCall]) -> tuple[str, int | None]:
    if start in job.finished and is_from_plain_line(start) and _ended_without_agent(start):
        return "ended", None
    if start in job.finished:
        return "failed" if start.exit_code else "done", start.exit_code
    (call,) = (call for call in calls if call.start is start)
    return _guard_result(call)


def _guard_result(call: GuardCall) -> tuple[str, int | None]:
    """Return the state and code of a run whose command has not exited by itself."""
    if call.guard.is_running:
        return "running", None
    if call.was_interrupted:
        return "interrupted", None
    # After a cancelled wait, the guard exits with 0. So does a follower's guard, but at once.
    has_waited = call.waited_until_ms - call.guard.started_ms > RESULT_DELAY_MS
    if has_waited and not call.start and call.guard.result == 0:
        return "stopped", CANCELLED_CODE
    return "stopped" if call.guard.result == STOPPED_CODE else "failed", call.guard.result
