"""The accident test's checkers detect bugs whose alerts or run logs resemble correct ones."""

import pytest

from tests.virtual.accidents.checker import PromiseChecker
from tests.virtual.accidents.play import TIMINGS, play_accidents, play_service_row
from tests.virtual.accidents.service_tables import SERVICE_ROWS, SERVICE_SETUPS
from tests.virtual.accidents.tables import Target
from tests.virtual.accidents.violations import Rule, Violation
from tests.virtual.accidents.workload import CRONTAB
from tests.virtual.harness.mutants import matches_source, mutated

pytestmark = pytest.mark.timeout(900)

MUTANTS = {
    "recovery_names_another_node": (
        {Rule.NO_RECOVERY, Rule.EXTRA_RECOVERY},
        "cron is not running on",
        "stopped_cron:follower:long",
        "leader/alerts/messages.py",
        "FaultText(problem.fault, ",
        "FaultText(problem.fault.replace(problem.node, 'web2' if problem.node == 'web1' else 'web1'), ",
    ),
    "miss_is_logged_as_interrupted": (
        {Rule.WRONG_RUN_LOG},
        "lists a run that never started",
        "stopped_cron:all:short",
        "leader/jobs/run_log/logged_run.py",
        "state=str(run.state),",
        "state=str(run.state).replace('missed', 'interrupted'),",
    ),
    "gap_outlasts_the_full_disks": (
        {Rule.WRONG_RUN_LOG},
        "has a gap",
        "full_disk:all:long",
        "leader/jobs/run_log/recorder.py",
        "asyncio.sleep(RETRY_DELAY_S)",
        "asyncio.sleep(15 * MINUTE_S)",
    ),
}
"""The broken rules, words of a violation, an accident, and the bug."""


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("name", MUTANTS)
def test_mutant_breaks_exactly_the_expected_rules(cluster, name):
    """No other rule would detect it."""
    rules, words, case, *mutant = MUTANTS[name]
    accident, target, timing = case.split(":")
    with mutated(*mutant):
        violations = play_accidents(cluster, {accident: Target(target)}, TIMINGS[timing])
    assert {it.rule for it in violations} == rules, violations
    assert any(words in it.subject for it in violations), violations


EXIT_CODE_1_IS_IGNORED = (
    "leader/problems/job_problems.py",
    "return run.is_failure and ",
    "return run.is_failure and run.code != 1 and ",
)


@pytest.mark.stage("mutants")
def test_later_alarm_does_not_excuse_a_mutant_that_hides_a_failure(cluster):
    """The job fails at 01:56, succeeds three times, and fails again with another exit code."""
    cluster.start(CRONTAB, ["web1"])
    checker = PromiseChecker(cluster)
    with mutated(*EXIT_CODE_1_IS_IGNORED):
        for exit_code in (1, 0, 0, 0, 3, 0, 0, 0):
            cluster.job("sync").exit_code = exit_code
            cluster.wait(minutes=1)
    assert "sync failed on web1 with exit code 3" in cluster.alerts.received[0].text
    assert list(checker.outstanding()) == [Violation(Rule.UNREPORTED, "sync", "01:56")]


SERVICE_PROBLEMS = "leader/problems/service_problems.py"
SERVICE_MUTANTS = {
    "wrong_target": (SERVICE_PROBLEMS, "moved to {service.leader:node}", "moved to {node}"),
    "wrong_failed_node": (SERVICE_PROBLEMS, "it failed on {node:node}", "it failed on {service.leader}"),
    "down_while_it_runs": (
        SERVICE_PROBLEMS,
        "and own.is_down]",
        "and service.nodes_in_state(ServiceState.FAILING)]",
    ),
}


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("name", SERVICE_MUTANTS)
def test_service_failure_does_not_excuse_a_mutant_with_a_false_alarm(cluster, name):
    """The service really fails on the leader, and then runs on the next one."""
    row = SERVICE_ROWS["fails_on_the_leader"]
    with mutated(*SERVICE_MUTANTS[name]):
        (fault,) = play_service_row(cluster, row, SERVICE_SETUPS["plain"], TIMINGS["short"])
    assert fault.startswith("a false alarm: service worker")


def test_every_mutation_still_matches_the_source():
    """They must follow a rename."""
    mutants = [*(row[3:] for row in MUTANTS.values()), EXIT_CODE_1_IS_IGNORED, *SERVICE_MUTANTS.values()]
    assert [mutant for mutant in mutants if not matches_source(*mutant)] == []
