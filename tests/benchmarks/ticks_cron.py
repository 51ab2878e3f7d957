"""The clusters of `ticks.py`, with real cron daemons and real crontabs.

Every run is a real minute with a fault of its own, so several clusters run side by side, their minutes
staggered. The faults of one kind are spread evenly over their period.

Each minute has its own job under each guard. A warning names only the job, and lasts an hour. So with one
job for all minutes, the warning about 6:01 would also pass for a report of a run lost at 6:02.
"""

import json
import shutil
import threading
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import permutations

from leader.api.transport import send_request
from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS
from leader.problems.verdict import NagiosCheckSeverity
from tests.benchmarks.rows import print_progress
from tests.benchmarks.ticks_faults import FINAL_FAULTS, LOCK_SERVER, NO_FAULT, CronFault, FaultTarget
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster
from tests.support.inventories import inventory_of

ONCE, IS_LEADER, LOCK = GUARDS = ("once", "is-leader", "set-nx")
LOCK_COMMAND = "{redis_cli} -s {socket} SET cron:{job} 1 NX PX 30000 | grep -q OK"
LONG_JOB_LINE = "0 0 29 2 * root leader once backup -- sleep 45"
"""The drain's job. It is listed because a leader that ran unlisted jobs stays when its cron fails."""
SKEWS_S = list(permutations((-1, 0, 1)))
STARTING = threading.Semaphore(3)
"""Limits the load, most of which is the start of the agents."""
SPARE_MINUTES = 12
"""The crontab has lines for so many more minutes than faults. Lines for a whole hour would slow the scans."""
REPORTS_AT_S = 40
"""When the reports are read, in seconds after the last minute. A failover and its report take up to 30 s."""


@dataclass(frozen=True, slots=True)
class RunOutcome:
    """What became of one scheduled run under one guard."""

    fault: CronFault
    guard: str
    starts: int
    is_reported: bool
    """Whether its job was among the problems of `leader health` on every node."""


def measure(clusters: int, faults: Sequence[CronFault]) -> list[RunOutcome]:
    """Apply every fault in each of several clusters."""
    with ThreadPoolExecutor(clusters) as pool:
        results = pool.map(partial(_run_cluster, faults, clusters), range(clusters))
        return [outcome for outcomes in results for outcome in outcomes]


def _run_cluster(faults: Sequence[CronFault], clusters: int, index: int) -> list[RunOutcome]:
    with ExitStack() as stack:
        with STARTING:
            cluster = stack.enter_context(cron_cluster(lease="10s"))
            scheduled = range(cluster.next_minute(), cluster.next_minute() + len(faults) + SPARE_MINUTES)
            for node in cluster.nodes.values():
                node.write_crontab(_crontab(scheduled, cluster.settings.urls[LOCK_SERVER]))
            skews_s = dict(zip(cluster.nodes, SKEWS_S[index % len(SKEWS_S)], strict=True))
            cluster.start((index * MINUTE_S / clusters - cluster.time()) % MINUTE_S, skews_s)
            for node in cluster.nodes.values():
                node.wait_for_log("crontabs scanned")
        reordered = deque(fault for fault in faults if fault not in FINAL_FAULTS)
        reordered.rotate(index)
        faults_by_minute = {}
        for fault in (*reordered, *(fault for fault in faults if fault in FINAL_FAULTS)):
            first_s, last_s = fault.period_s
            offset_s = first_s + (index + 0.5) / clusters * (last_s - first_s)
            minute = _apply_fault(cluster, fault, offset_s, index)
            faults_by_minute[minute] = fault
            print_progress(f"cluster {index}, minute {_cron_minute(minute)} {offset_s:+.1f} s: {fault.name}")
        minutes = range(min(faults_by_minute), max(faults_by_minute) + 2)
        assert minutes[-1] in scheduled, "the faults took more minutes than the crontab has lines for"
        cluster.sleep_until(minutes[-1], REPORTS_AT_S)
        outcomes = _read_outcomes(cluster, {at: faults_by_minute.get(at, NO_FAULT) for at in minutes}, index)
        if any(map(_is_unexpected, outcomes)):
            print_progress(f"cluster {index}, skews {skews_s}:\n{cluster.logs()}")
        return outcomes


def _crontab(scheduled: range, lock_url: str) -> str:
    """Return a crontab with one line for each guard and each of these minutes since the epoch."""
    socket = lock_url.removeprefix("unix://")
    lock = partial(LOCK_COMMAND.format, redis_cli=shutil.which("redis-cli"), socket=socket)
    minutes = list(map(_cron_minute, scheduled))
    lines = [
        *(f"{at} * * * * root leader is-leader && record {IS_LEADER}-{at}" for at in minutes),
        *(f"{at} * * * * root {lock(job=at)} && record {LOCK}-{at}" for at in minutes),
        LONG_JOB_LINE,
        "SHELL=/usr/bin/leader-once",
        *(f"{at} * * * * root LEADER_JOB={ONCE}-{at} record {ONCE}-{at}" for at in minutes),
    ]
    return "\n".join([*lines, ""])


def _cron_minute(minute: int) -> int:
    """Convert a minute since the epoch to the first field of a crontab line."""
    return time.localtime(minute * MINUTE_S).tm_min


def _apply_fault(cluster: CronCluster, fault: CronFault, offset_s: float, index: int) -> int:
    """Apply a fault at this offset from the next possible minute, and return that minute."""
    assert cluster.quorum is not None
    cluster.settle()
    minute = int((cluster.time() - offset_s) // MINUTE_S) + 1
    cluster.sleep_until(minute, offset_s)
    leader = cluster.nodes[cluster.wait_for_leader().name]
    fault.apply(FaultTarget(cluster, cluster.quorum, leader, index % len(cluster.quorum.urls), minute))
    cluster.sleep_until(minute, 10)  # an early repair must not let the next fault hit the same minute
    return minute


def _read_outcomes(cluster: CronCluster, faults: dict[int, CronFault], index: int) -> list[RunOutcome]:
    """Return the outcome of each guard in each of these minutes, and print the unusual ones."""
    nodes = list(cluster.nodes.values())
    reported = set.intersection(*map(_reported_jobs, nodes))
    lines = inventory_of(nodes[0])["lines"]
    jobs = {(line["guard"] == IS_LEADER, line["schedule"]): line["job"] for line in lines}
    outcomes = []
    for minute, fault in faults.items():
        at = _cron_minute(minute)
        for guard in GUARDS:
            starts = [run.node for run in cluster.runs(f"{guard}-{at}")]
            is_reported = guard != LOCK and jobs[guard == IS_LEADER, f"{at} * * * *"] in reported
            outcomes.append(RunOutcome(fault, guard, len(starts), is_reported))
            if len(starts) != 1 or is_reported:
                result = f"started on {starts}, {'reported' if is_reported else 'not reported'}"
                print_progress(f"cluster {index}, minute {at}, {fault.name}: {guard} {result}")
    return outcomes


def _reported_jobs(node: CronNode) -> set[str]:
    """Return the jobs that `leader health` warns about. Its line names only three, so ask for its list."""
    health = node.query("health")
    _, body = send_request(str(node.socket), "/v1/problems", now_ns() + MINUTE_NS)
    jobs = {problem["job"] for problem in json.loads(body)["problems"] if problem["job"]}
    if jobs:
        assert health.code == NagiosCheckSeverity.WARNING, health
        assert any(job in health.output for job in jobs), health
    return jobs


def _is_unexpected(outcome: RunOutcome) -> bool:
    """Return whether an outcome needs an explanation from the agents' logs."""
    if outcome.guard == LOCK or outcome.starts == 1:
        return False
    is_avoidable = outcome.fault.keeps_majority if outcome.guard == ONCE else outcome.fault.is_planned
    return is_avoidable or not outcome.is_reported
