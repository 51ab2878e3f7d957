"""Accidents break no promise of chains, locks and reruns.

`accidents/chain_checker.py` states the promises, and `chain_tables.py` lists what is played.
"""

import pytest

from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.chain_checker import ChainChecker, ChainRule
from tests.virtual.accidents.chain_tables import CHAIN_ROWS, STRIKE_TIMES, ChainRow
from tests.virtual.accidents.chain_workload import CRONTAB, DAILY_JOBS, DURATIONS_S, PARENTS, guards
from tests.virtual.accidents.summaries import misleading_summaries
from tests.virtual.harness.mutants import mutated

pytestmark = pytest.mark.timeout(900)

QUICK_CASES = (
    "killed_leader:queued",
    "rebooted_leader:holding",
    "short_partition:holding",
    "failed_parent:holding",
    "hung_parent:holding",
)
MAX_AFTERMATH_MINUTES = 8


def play(cluster, row: ChainRow, timing: str) -> ChainChecker:
    """Play a row, and wait until the jobs have come to rest."""
    cluster.start(CRONTAB, launcher=True)
    for parent in PARENTS.values():  # these successes stand for yesterday's
        cluster.leader().output_of(f"leader job run {parent}")
    for job, duration_s in DURATIONS_S.items():
        cluster.job(job).duration_s = duration_s
    checker, dump = ChainChecker(cluster), cluster.job("dump")
    dump.duration_s, dump.exit_code = row.dump_s, row.dump_exit_code
    cluster.wait_until(STRIKE_TIMES[timing])
    dump.duration_s, dump.exit_code = 30, 0
    for seconds in row.play(cluster, cluster.leader()):
        checker.observe()
        cluster.wait(seconds=seconds)
    checker.observe()
    _wait_for_rest(cluster)
    return checker


def _wait_for_rest(cluster) -> None:
    """Wait until no daily job was active for 100 s, which is time for a further late start or an alert."""
    repaired_ms = cluster.wall_ms()
    for _ in range(MAX_AFTERMATH_MINUTES):
        # At this second, a run of `index` that did not have to wait is over.
        cluster.wait(seconds=(MINUTE_MS - (cluster.wall_ms() - 45 * SECOND_MS) % MINUTE_MS) / SECOND_MS)
        active_ms = max(repaired_ms, *(guard.ended_ms for guard in guards(cluster, DAILY_JOBS)))
        if cluster.wall_ms() - active_ms > 100 * SECOND_MS:
            return


def cases():
    """Yield each row at each of its timings."""
    for name, row in CHAIN_ROWS.items():
        for timing in row.timings:
            case = f"{name}:{timing}"
            yield pytest.param(row, timing, id=case, marks=[pytest.mark.slow] * (case not in QUICK_CASES))


@pytest.mark.parametrize(("row", "timing"), list(cases()))
def test_accident_breaks_no_promise_of_chains_and_locks(cluster, row, timing):
    """Afterwards no run waits, and the lock can be taken."""
    checker = play(cluster, row, timing)
    findings = checker.findings(row.disabled)
    assert {finding.kind for finding in findings} == set(row.limits), findings
    assert {job for job in DAILY_JOBS if not checker.successes(job)} == set(row.lost)
    assert [guard.argv for guard in guards(cluster) if guard.is_running] == []
    assert cluster.wall_ms() - checker.successes("index")[-1].at_ms < 2 * MINUTE_MS
    assert list(misleading_summaries(cluster.alerts.received)) == []
    if row.is_quiet:
        cluster.alerts.expect()


WAITING = "leader/job_history/waiting"
MUTANTS = {
    "lock_is_local_to_a_node": (
        ChainRule.LOCK_OVERLAP,
        "hand_over:holding",
        f"{WAITING}/service.py",
        "if rival := self._find_rival(ticket):",
        "if (rival := self._find_rival(ticket)) and rival.node == run.node:",
    ),
    "lock_is_lost_after_one_lease": (
        ChainRule.LOCK_OVERLAP,
        "short_partition:holding",
        f"{WAITING}/service.py",
        "return not self._is_silent(entry.node)",
        "return entry.node in self._cluster.alive()",
    ),
    "redis_outage_counts_as_silence": (
        ChainRule.LOCK_OVERLAP,
        "redis_outage:holding",
        f"{WAITING}/service.py",
        " and self._silent_for_ns(node) >= self._max_absence_ns",
        "",
    ),
    "earlier_success_counts": (
        ChainRule.EARLY_START,
        "disabled_parent:before",
        f"{WAITING}/parents.py",
        "scheduled_parent_state(parent, self._due_ms[key])",
        "scheduled_parent_state(parent, 0)",
    ),
    "failure_counts_as_success": (
        ChainRule.EARLY_START,
        "failed_parent:holding",
        f"{WAITING}/rules.py",
        "if RunState.DONE in states:",
        "if RunState.DONE in states or RunState.FAILED in states:",
    ),
    "waiting_run_is_never_slow": (
        ChainRule.UNREPORTED_WAIT,
        "hung_parent:holding",
        "leader/problems/slow_runs.py",
        "if run.state != RunState.RUNNING or ",
        "if run.state != RunState.RUNNING or ticket.is_waiting or ",
    ),
    "failed_parent_cancels_quietly": (
        ChainRule.UNREPORTED_LOSS,
        "failed_parent:holding",
        f"{WAITING}/parents.py",
        "Obstacle(reason, StopCause.DEPENDENCY, name)",
        "Obstacle(reason, StopCause.CANCELLED, name)",
    ),
    "catch_up_implies_rerun": (
        ChainRule.REPEATED,
        "rebooted_leader:holding",
        "leader/api/job_settings.py",
        "JOB_SETTINGS})",
        "JOB_SETTINGS} | {RERUN: RERUN.from_options(values) or CATCH_UP.from_options(values)})",
    ),
    "failure_is_repeated": (
        ChainRule.REPEATED,
        "failed_parent:holding",
        "leader/jobs/claimed_run.py",
        "attempt.got_sigterm and attempt.exit_code",
        "attempt.exit_code",
    ),
    "rerun_does_not_wait_for_a_silent_node": (
        ChainRule.REPEATED,
        "medium_partition:holding",
        "leader/catch_up/service.py",
        "< RERUN_SILENCE_NS",
        "< 0",
    ),
}
"""A rule, an accident, and a bug that breaks the rule in that accident."""


@pytest.mark.slow
@pytest.mark.parametrize("name", MUTANTS)
def test_chain_checker_detects_a_mutant(cluster, name):
    """No exception covers it up."""
    rule, case, *mutant = MUTANTS[name]
    row_name, timing = case.split(":")
    row = CHAIN_ROWS[row_name]
    with mutated(*mutant):
        findings = play(cluster, row, timing).findings(row.disabled)
    assert rule in {finding.kind for finding in findings}
