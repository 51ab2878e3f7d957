"""Play an accident or routine work on a cluster, and return what the checker finds."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from tests.virtual.accidents.checker import PromiseChecker, Violation
from tests.virtual.accidents.tables import ACCIDENTS, Target
from tests.virtual.accidents.workload import CANARY, CRONTAB, JOBS, SYNC_DURATION_S

INSPECTION_SECOND = 50
MIN_AFTERMATH_MINUTES, MAX_AFTERMATH_MINUTES = 4, 13
"""How long the test goes on after the repair. During a deploy, a missed run is reported after ten minutes."""


@dataclass(frozen=True)
class Timing:
    """When an accident strikes, and when it is repaired. Most jobs are due at 02:00."""

    strike: str
    repair: str


TIMINGS = {"long": Timing("01:58:30", "02:10:55"), "short": Timing("01:59:58", "02:03:20")}
"""The long one outlasts every documented delay. The short one strikes just before the jobs are due."""


def play_accidents(cluster, strikes: Mapping[str, Target], timing: Timing) -> list[Violation]:
    """Let accidents strike at the same time, repair them, and wait for the last notification."""
    checker = _start(cluster)
    cluster.wait_until(timing.strike)
    checker.inspect_displays()
    plays = [ACCIDENTS[name].play(cluster, target.machines(cluster)) for name, target in strikes.items()]
    for play in plays:
        next(play)
    checker.inspect_displays()
    cluster.job(CANARY).exit_code = 1
    while _next_inspection_ns(cluster) < cluster.wall_ns_at(timing.repair):
        _wait_for_inspection(cluster)
        checker.inspect_displays()
        if cluster.time > "02:01":
            cluster.job(CANARY).exit_code = 0
    cluster.wait_until(timing.repair)
    for play in reversed(plays):
        next(play, None)
    for minute in range(MAX_AFTERMATH_MINUTES + 1):
        _wait_for_inspection(cluster)
        if minute >= MIN_AFTERMATH_MINUTES and not any(checker.outstanding()):
            break
    return checker.violations()


def play_routine(cluster, work: Callable, timing: Timing) -> list[str]:
    """Do routine work, and return the runs that did not start exactly once, and all notifications."""
    checker = _start(cluster)
    cluster.wait_until(timing.strike)
    work(cluster)
    cluster.wait_until("02:13:50")
    wrong_runs = [
        f"{job} started {checker.starts_by_run(job)[due_ms]} times for {due_ms}"
        for job in JOBS
        for due_ms in checker.due_runs(job)
        if checker.starts_by_run(job)[due_ms] != 1
    ]
    return [*wrong_runs, *(notification.text for notification in cluster.alerts.received)]


def _start(cluster) -> PromiseChecker:
    cluster.job("sync").duration_s = SYNC_DURATION_S
    cluster.start(CRONTAB, launcher=True)
    return PromiseChecker(cluster)


def _next_inspection_ns(cluster) -> int:
    now_s = cluster.wall_ns() // 10**9
    return (now_s + (INSPECTION_SECOND - now_s - 1) % 60 + 1) * 10**9


def _wait_for_inspection(cluster) -> None:
    cluster.wait(seconds=(_next_inspection_ns(cluster) - cluster.wall_ns()) / 1e9 + 0.001)
