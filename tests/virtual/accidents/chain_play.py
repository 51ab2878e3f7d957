"""Play a row of `chain_tables.py` on a cluster, while both checkers watch."""

from itertools import chain

from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.calls import guards
from tests.virtual.accidents.chain_checker import ChainChecker
from tests.virtual.accidents.chain_reports import ChainReportChecker
from tests.virtual.accidents.chain_tables import STRIKE_TIMES, ChainRow
from tests.virtual.accidents.chain_workload import (
    DEFAULT_DURATION_S,
    DURATIONS_S,
)
from tests.virtual.accidents.checker import remaining_problems
from tests.virtual.accidents.play import end_lasting_warnings
from tests.virtual.accidents.violations import Violation

INSPECTION_SECOND = 45
"""At this second, a run of `index` that did not have to wait is over."""
MAX_INSPECTION_MS = 2 * SECOND_MS
MAX_AFTERMATH_MINUTES = 8
MAX_RECOVERY_MINUTES = 5


def play_chain_row(cluster, row: ChainRow, timing: str) -> tuple[ChainChecker, ChainReportChecker]:
    """Play a row, and wait until the jobs have come to rest."""
    cluster.start(row.workload.crontab, launcher=True)
    for parent in chain(*row.workload.parents.values()):  # these successes stand for yesterday's
        cluster.leader().output_of(f"leader job run {parent}")
    for job in row.workload.jobs:
        cluster.job(job).duration_s = DURATIONS_S.get(job, DEFAULT_DURATION_S)
    checker = ChainChecker(cluster, row.workload)
    reports = ChainReportChecker(cluster, row.workload, row.cancelled)
    dump = cluster.job("dump")
    dump.duration_s, dump.exit_code = row.dump_s, row.dump_exit_code
    cluster.wait_until(STRIKE_TIMES[timing])
    dump.duration_s, dump.exit_code = 30, 0
    for seconds in row.play(cluster, cluster.leader()):
        checker.observe()
        reports.faults.observe()
        until_ms = cluster.wall_ms() + seconds * SECOND_MS
        while _next_inspection_ms(cluster) + MAX_INSPECTION_MS < until_ms:
            _wait_and_inspect(cluster, reports)
        cluster.wait(seconds=(until_ms - cluster.wall_ms()) / SECOND_MS)
    checker.observe()
    reports.faults.observe()
    _wait_for_rest(cluster, row, reports)
    return checker, reports


def repair_and_judge_reports(cluster, row: ChainRow, reports: ChainReportChecker) -> list[Violation]:
    """Boot any machine that is still off, wait for the recoveries, and apply rules 3 to 8."""
    for machine in cluster.machines:
        if not machine.is_on:
            machine.boot()
            reports.faults.observe()
    for _ in range(MAX_RECOVERY_MINUTES):
        if reports.missing_recoveries():
            _wait_and_inspect(cluster, reports)
    violations = list(reports.violations(row.max_notifications))
    end_lasting_warnings(cluster, reports.jobs_with_lost_runs(), reports.faults)
    return [*violations, *remaining_problems(cluster)]


def _wait_for_rest(cluster, row: ChainRow, reports: ChainReportChecker) -> None:
    """Wait until no daily job was active for 100 s, which is time for a further late start or an alert."""
    repaired_ms = cluster.wall_ms()
    for _ in range(MAX_AFTERMATH_MINUTES):
        _wait_and_inspect(cluster, reports)
        active_ms = max(repaired_ms, *(guard.ended_ms for guard in guards(cluster, row.workload.times)))
        if cluster.wall_ms() - active_ms > 100 * SECOND_MS:
            return


def _next_inspection_ms(cluster) -> int:
    return cluster.wall_ms() + MINUTE_MS - (cluster.wall_ms() - INSPECTION_SECOND * SECOND_MS) % MINUTE_MS


def _wait_and_inspect(cluster, reports: ChainReportChecker) -> None:
    cluster.wait(seconds=(_next_inspection_ms(cluster) - cluster.wall_ms()) / SECOND_MS)
    reports.inspect_displays()
