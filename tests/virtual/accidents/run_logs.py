"""Compare each node's `leader job runs` with the commands that really started."""

import json
from collections import Counter
from collections.abc import Iterator

from leader.base.clock import utc_iso
from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.workload import JOBS

RESULT_DELAY_MS = 5 * SECOND_MS
SETTLED_AGE_MS = 3 * MINUTE_MS
NOT_STARTED_STATES = ("missed", "skipped", "disabled")


def run_log_faults(cluster, *, were_all_disks_full: bool = False) -> Iterator[str]:
    """Yield each start that a node does not list, each row without a start, and each wrong result.

    Logging stops on a full disk. If no node could log, runs may be absent, but only within a reported gap.
    """
    settled_ms, complete_logs = cluster.wall_ms() - SETTLED_AGE_MS, []
    for machine in (machine for machine in cluster.machines if machine.is_agent_responsive):
        listing = json.loads(machine.output_of("leader job runs --json --limit 0"))
        rows = listing["runs"]
        gaps = [range(gap["since_ms"], gap["until_ms"]) for gap in listing["gaps"] if gap["since_ms"]]
        if not gaps:
            complete_logs.append([row for row in rows if row["started_ms"] < settled_ms])
            if complete_logs[-1] != complete_logs[0]:
                yield f"the log of {machine} differs from another, although neither has a gap"
        elif not were_all_disks_full:
            yield f"the log of {machine} has a gap from {utc_iso(gaps[0].start)} to {utc_iso(gaps[0].stop)}"
        for name in JOBS:
            job_rows = [row for row in rows if row["job"] == name]
            faults = _compare(cluster, name, job_rows, gaps if were_all_disks_full else [])
            yield from (f"the log of {machine}: {name} {fault}" for fault in faults)


def _compare(cluster, name: str, rows: list[dict], gaps: list[range]) -> Iterator[str]:
    job = cluster.job(name)
    # A line without a guard, or with `is-leader`, has no tick and is not recorded.
    starts = {(start.tick_ms // SECOND_MS, start.node): start for start in job.starts if start.tick_ms}
    started = {start.tick_ms // MINUTE_MS for start in starts.values()}
    absences = Counter(row["tick_ms"] // MINUTE_MS for row in rows if row["state"] in NOT_STARTED_STATES)
    for minute, count in absences.items():
        if count > 1 or minute in started:
            yield f"has a false or repeated miss or skip at {utc_iso(minute * MINUTE_MS)}"
    for row in (row for row in rows if row["state"] not in NOT_STARTED_STATES):
        start = starts.pop((row["tick_ms"] // SECOND_MS, row["node"]), None)
        if start is None:
            # "Interrupted" leaves open whether the command has started.
            if row["state"] != "interrupted":
                yield f"lists a run that never started: {row}"
        elif row["state"] == "running":
            if cluster.wall_ms() > start.at_ms + job.duration_s * SECOND_MS + RESULT_DELAY_MS:
                yield f"lists a finished run as running: {row}"
        elif row["state"] == "unknown" and _ended_in_gap(job, start, gaps):
            continue
        elif (row["state"], row["code"]) != _result(job, start):
            yield f"lists a wrong result: {row}"
    lacking = (start for start in starts.values() if not _ended_in_gap(job, start, gaps))
    yield from (f"lacks the run of {start.time} on {start.node}" for start in lacking)


def _ended_in_gap(job, start, gaps: list[range]) -> bool:
    return any(int(start.at_ms + job.duration_s * SECOND_MS) in gap for gap in gaps)


def _result(job, start) -> tuple[str, int | None]:
    if start not in job.finished:
        return "interrupted", None
    return "failed" if start.exit_code else "done", start.exit_code
