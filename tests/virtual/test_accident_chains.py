"""Accidents break no promise of chains, locks and reruns.

`accidents/chain_checker.py` states the promises, and `chain_tables.py` lists what is played.
"""

import pytest

from leader.base.durations import MINUTE_MS
from tests.virtual.accidents.calls import guards
from tests.virtual.accidents.chain_checker import ChainChecker, ChainRule
from tests.virtual.accidents.chain_play import play_chain_row, repair_and_judge_reports
from tests.virtual.accidents.chain_tables import CHAIN_ROWS
from tests.virtual.accidents.chain_workload import WORKLOAD
from tests.virtual.accidents.summaries import misleading_summaries
from tests.virtual.accidents.violations import Rule
from tests.virtual.harness.mutants import matches_source, mutated

pytestmark = pytest.mark.timeout(900)

QUICK_CASES = (
    "killed_leader:queued",
    "rebooted_leader:holding",
    "short_partition:holding",
    "failed_parent:holding",
    "hung_parent:holding",
)


def cases():
    """Yield each row at each of its timings."""
    for name, row in CHAIN_ROWS.items():
        for timing in row.timings:
            case = f"{name}:{timing}"
            yield pytest.param(
                row, timing, id=case, marks=[pytest.mark.stage("accident")] * (case not in QUICK_CASES)
            )


@pytest.mark.parametrize(("row", "timing"), list(cases()))
def test_accident_breaks_no_promise_of_chains_and_locks(cluster, row, timing):
    """Afterwards no run waits, and the lock can be taken."""
    checker, reports = play_chain_row(cluster, row, timing)
    findings = checker.findings(row.cancelled)
    assert {finding.kind for finding in findings} == set(row.limits), findings
    assert {job for job in row.workload.times if not checker.successes(job)} == set(row.lost)
    assert [guard.argv for guard in guards(cluster, row.workload.jobs) if guard.is_running] == []
    assert cluster.wall_ms() - checker.successes("index")[-1].at_ms < 2 * MINUTE_MS
    assert repair_and_judge_reports(cluster, row, reports) == []
    assert list(misleading_summaries(cluster.alerts.received)) == []


WAITING = "leader/jobs/waiting"
ALARM_READS_AS_RECOVERY = (
    "leader/alerts/messages.py",
    "        return outcome\n",
    "        return f'{problem.job} has recovered'\n",
)
MUTANTS = {
    "lock_is_local_to_a_node": (
        ChainRule.LOCK_OVERLAP,
        "hand_over:holding",
        f"{WAITING}/service.py",
        "if rival := self._find_rival(ticket):",
        "if (rival := self._find_rival(ticket)) and rival.node == run.node:",
    ),
    "lock_is_lost_after_three_leases": (
        ChainRule.LOCK_OVERLAP,
        "medium_partition:holding",
        f"{WAITING}/service.py",
        "if entry.ticket.holds_named_lock and ",
        "if False and ",
    ),
    "lock_is_lost_after_two_minutes": (
        ChainRule.LOCK_OVERLAP,
        "long_partition:holding",
        "leader/jobs/history/maintenance.py",
        "> LOST_NODE_TIMEOUT_NS",
        "> 2 * MINUTE_NS",
    ),
    "stopped_agent_loses_its_lock": (
        ChainRule.LOCK_OVERLAP,
        "stopped_holder:holding",
        f"{WAITING}/service.py",
        "entry.ticket.is_held(clock.wall_ms())",
        "False",
    ),
    "rerun_does_not_wait_for_a_stopped_agent": (
        ChainRule.REPEATED,
        "stopped_holder:holding",
        "leader/model/run_details.py",
        "now_ms < self.held_until_ms",
        "False",
    ),
    "parents_next_run_is_ignored": (
        ChainRule.EARLY_START,
        "staggered_parent:holding",
        f"{WAITING}/parents.py",
        "if not obstacles and (",
        "if False and (",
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
    "lost_run_is_reported_only_as_slow": (
        ChainRule.UNREPORTED_LOSS,
        "hung_parent:holding",
        "leader/problems/job_problems.py",
        "return run.is_failure and ",
        "return run.is_failure and run.state != RunState.STOPPED and ",
    ),
    "loss_reads_as_recovery": (ChainRule.UNREPORTED_LOSS, "failed_parent:holding", *ALARM_READS_AS_RECOVERY),
    "wait_reads_as_recovery": (ChainRule.UNREPORTED_WAIT, "hung_parent:holding", *ALARM_READS_AS_RECOVERY),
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
        "leader/guards/claimed_run.py",
        "attempt.got_sigterm and attempt.exit_code",
        "attempt.exit_code",
    ),
    "rerun_does_not_wait_for_a_silent_node": (
        ChainRule.REPEATED,
        "medium_partition_without_a_lock:uploading",
        "leader/jobs/catch_up/service.py",
        "< RERUN_SILENCE_NS",
        "< 0",
    ),
}
"""A rule, an accident, and a bug that breaks the rule in that accident."""


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("name", MUTANTS)
def test_chain_checker_detects_a_mutant(cluster, name):
    """No exception covers it up."""
    rule, case, *mutant = MUTANTS[name]
    row_name, timing = case.split(":")
    row = CHAIN_ROWS[row_name]
    with mutated(*mutant):
        checker, _ = play_chain_row(cluster, row, timing)
    assert rule in {finding.kind for finding in checker.findings(row.cancelled)}


@pytest.mark.stage("mutants")
def test_earlier_silence_does_not_excuse_a_mutant_that_repeats_a_run_too_soon(cluster):
    """The node is silent for 130 s before the dump begins, and for only 100 s while it runs."""
    _, _, *mutant = MUTANTS["rerun_does_not_wait_for_a_silent_node"]
    cluster.job("dump").duration_s = 200
    # With a lock, the rerun would wait for that.
    crontab = WORKLOAD.crontab.replace("57 1 ", "59 1 ").replace("LEADER_LOCK=db", "")
    cluster.start(crontab, launcher=True)
    checker, node = ChainChecker(cluster, WORKLOAD), cluster.followers()[0]

    def partition(seconds: int) -> None:
        node.cut_links()
        checker.observe()
        cluster.wait(seconds=seconds)
        node.repair_links()
        checker.observe()

    with mutated(*mutant):
        partition(130)
        cluster.wait_until("01:58:30")
        cluster.leader().output_of(f"leader step-down --to {node}")
        cluster.wait_until("01:59:45")
        partition(100)
    (repetition,) = (it.details for it in checker.findings() if it.kind is ChainRule.REPEATED)
    assert repetition.startswith(f"dump at 01:59:01 on {node}, dump at ")


NO_RECOVERIES = (
    "leader/alerts/notification_policy.py",
    "return None if last.is_final else",
    "return None if last else",
)
REPORT_MUTANTS = {
    "verdict_ignores_jobs": (
        (Rule.OK_WITHOUT_JOBS, "web1"),
        "failed_parent:holding",
        "leader/agent/routes.py",
        "report = _problems(agent, (yield from _job_problems(agent)))",
        "report = _problems(agent, [])",
    ),
    "rerun_gets_no_recovery": ((Rule.NO_RECOVERY, "upload"), "killed_leader:queued", *NO_RECOVERIES),
    "slow_run_gets_no_recovery": ((Rule.NO_RECOVERY, "dump is slow"), "hung_holder:before", *NO_RECOVERIES),
    "run_is_slow_too_soon": (
        (Rule.FALSE_ALARM, "dump is slow"),
        "failed_parent:holding",
        "leader/problems/slow_runs.py",
        "return ticket.slow_after_ms or ",
        "return ticket.slow_after_ms // 3 or ",
    ),
    "slow_run_is_reported_as_ended": (
        (Rule.EARLY_RECOVERY, "dump has ended its slow run"),
        "hung_parent:holding",
        "leader/problems/slow_runs.py",
        "if waited_ms else text",
        'if waited_ms else f"{text}, and has ended its slow run"',
    ),
    "alarm_is_sent_at_every_check": (
        (Rule.TOO_MANY_NOTIFICATIONS, "instead of 1"),
        "failed_parent:holding",
        "leader/alerts/notification_policy.py",
        " and last.run != alert.problem.run and has_elapsed(REPEAT_MINUTES, last.at_ms, now_ms):",
        ":",
    ),
    "warning_outlasts_a_clear": (
        (Rule.NOT_OK_AFTER_REPAIR, "dump"),
        "killed_guard:queued",
        "leader/model/job_history.py",
        " if run.ended_ms > self.cleared_ms or self._outlasts_stop(run))",
        ")",
    ),
    "unstarted_run_is_logged_as_done": (
        (Rule.WRONG_RUN_LOG, "upload lists a run that never started"),
        "failed_parent:holding",
        "leader/jobs/run_log/logged_run.py",
        "state=str(run.state),",
        "state=str(run.state).replace('stopped', 'done'),",
    ),
}
"""A rule of `checker.py` with words of its violation, an accident, and a bug that causes that violation."""


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("name", REPORT_MUTANTS)
def test_chain_report_checker_detects_a_mutant(cluster, name):
    """The jobs run as they should, and only what is reported about them is wrong."""
    (rule, words), case, *mutant = REPORT_MUTANTS[name]
    row_name, timing = case.split(":")
    row = CHAIN_ROWS[row_name]
    with mutated(*mutant):
        _, reports = play_chain_row(cluster, row, timing)
        violations = repair_and_judge_reports(cluster, row, reports)
    assert any(it.rule is rule and words in it.subject for it in violations), violations


def test_every_mutation_still_matches_the_source():
    """They must follow a rename."""
    assert [name for name, row in (MUTANTS | REPORT_MUTANTS).items() if not matches_source(*row[2:])] == []
