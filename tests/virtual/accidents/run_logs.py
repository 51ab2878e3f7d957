"""Compare each node's `leader job runs` with the commands that really started."""

import json
from collections import Counter
from collections.abc import Iterator

from leader.base.durations import SECOND_MS
from tests.virtual.accidents.workload import JOBS, last_due_ms

RESULT_DELAY_MS = 5 * SECOND_MS
NOT_STARTED_STATES = ("missed", "skipped", "disabled")


def run_log_faults(cluster) -> Iterator[str]:
    """Yield each start that a node does not list, each row without a start, and each wrong result."""
    for machine in (machine for machine in cluster.machines if machine.is_agent_responsive):
        rows = json.loads(machine.output_of("leader job runs --json --limit 0"))["runs"]
        for name in JOBS:
            faults = _compare(cluster, name, [row for row in rows if row["job"] == name])
            yield from (f"the log of {machine}: {name} {fault}" for fault in faults)


def _compare(cluster, name: str, rows: list[dict]) -> Iterator[str]:
    job = cluster.job(name)
    # A line without a guard, or with `is-leader`, has no tick and is not recorded.
    starts = {(start.tick_ms // SECOND_MS, start.node): start for start in job.starts if start.tick_ms}
    started = {last_due_ms(name, start.tick_ms) for start in starts.values()}
    absences = Counter(
        last_due_ms(name, row["tick_ms"]) for row in rows if row["state"] in NOT_STARTED_STATES
    )
    for due_ms, count in absences.items():
        if count > 1 or due_ms in started:
            yield f"has a false or repeated miss or skip at {due_ms}"
    for row in (row for row in rows if row["state"] not in NOT_STARTED_STATES):
        start = starts.pop((row["tick_ms"] // SECOND_MS, row["node"]), None)
        if start is None:
            # "Interrupted" leaves open whether the command has started.
            if row["state"] != "interrupted":
                yield f"lists a run that never started: {row}"
        elif row["state"] == "running":
            if cluster.wall_ms() > start.at_ms + job.duration_s * SECOND_MS + RESULT_DELAY_MS:
                yield f"lists a finished run as running: {row}"
        elif (row["state"], row["code"]) != _result(job, start):
            yield f"lists a wrong result: {row}"
    yield from (f"lacks the run of {start.time} on {start.node}" for start in starts.values())


def _result(job, start) -> tuple[str, int | None]:
    if start not in job.finished:
        return "interrupted", None
    return "failed" if start.exit_code else "done", start.exit_code
