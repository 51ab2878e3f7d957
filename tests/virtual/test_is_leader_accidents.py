"""A cluster with only plain `leader is-leader && JOB` lines keeps the promises of `leader-once`.

The accidents, the routine work and the checker are those of `test_accidents.py`. The lines are root's,
www-data's in /etc/cron.d, or in a personal crontab.
"""

import pytest

from tests.stages import in_stage
from tests.virtual.accidents.play import (
    TIMINGS,
    play_accidents,
    play_routine,
    start_workload,
    traces_of_routine_work,
    wait_for_inspection,
)
from tests.virtual.accidents.summaries import misleading_summaries
from tests.virtual.accidents.tables import ACCIDENTS, ROUTINES, Target
from tests.virtual.accidents.violations import Rule
from tests.virtual.accidents.workload import PLAIN_WORKLOADS
from tests.virtual.harness.mutants import matches_source, mutated

pytestmark = pytest.mark.timeout(900)

INAPPLICABLE = ("second_shell",)
"""It needs a `leader-once` line, which loses its guard."""
ONLY_IN_CRON_D = (
    "crontab_typo",
    "crontab_mode",
    "reboot_with_crontab_fault",
    "dated_crontab_copy",
    "stale_cron",
)
"""The command `crontab` rejects a typo, and sets the name, mode and time of a personal crontab itself."""
NEEDS_CANARY = "failing_alert_command"
ALSO_ON_THE_LEADER = ("stopped_cron", "crontab_typo", "power_cut")
QUICK_CASES = {
    ("crashed_agent", "personal"),
    ("hung_cron", "root"),
    ("power_cut", "www-data"),
    ("stalled_cron", "root"),
    ("late_edit", "root"),
    ("forgotten_crontab", "personal"),
    ("missing_program", "root"),
}


def cases():
    """Yield each accident. The stage `variants` has those with an unusual target or timing."""
    for name, accident in ACCIDENTS.items():
        for kind, workload in PLAIN_WORKLOADS.items():
            if name in INAPPLICABLE or (workload.owner and name in (*ONLY_IN_CRON_D, NEEDS_CANARY)):
                continue
            for target in dict.fromkeys((accident.target, Target.LEADER, Target.FOLLOWER, Target.ALL)):
                is_usual = target == accident.target or (
                    target == Target.LEADER and name in ALSO_ON_THE_LEADER
                )
                is_quick = target == accident.target and (name, kind) in QUICK_CASES
                for timing in TIMINGS:
                    usual_marks = [] if is_quick else [pytest.mark.stage("accident")]
                    marks = (
                        usual_marks
                        if is_usual and timing == accident.timing
                        else pytest.mark.stage("variants")
                    )
                    yield pytest.param(name, target, timing, kind, marks=marks)


@pytest.mark.parametrize(("name", "target", "timing", "kind"), list(cases()))
def test_accident_breaks_no_promise(cluster, name, target, timing, kind):
    """Its notifications can also be understood from their first words."""
    assert play_accidents(cluster, {name: target}, TIMINGS[timing], workload=PLAIN_WORKLOADS[kind]) == []
    assert list(misleading_summaries(cluster.alerts.received)) == []


@pytest.mark.stage("accident")
@pytest.mark.parametrize("timing", ["short", *in_stage("variants", ["long"])])
@pytest.mark.parametrize("kind", ["root", "personal", *in_stage("variants", ["www-data"])])
@pytest.mark.parametrize("routine", ROUTINES)
def test_routine_work_loses_and_repeats_no_run_and_sends_nothing(cluster, routine, kind, timing):
    """It begins just before the jobs are due, or while one is running."""
    assert play_routine(cluster, ROUTINES[routine], TIMINGS[timing], PLAIN_WORKLOADS[kind]) == []


def reboot(machine) -> None:
    """Follow "Patch day" in the manual."""
    machine.output_of("leader pause --drain")
    machine.shut_down()
    machine.cluster.wait(seconds=20)
    machine.boot()
    machine.output_of("leader resume")


def restart_server(machine) -> None:
    """Restart the machine's Redis server, which loses its data."""
    machine.server.kill()
    machine.cluster.wait(seconds=1)
    machine.server.start()


def pause_and_resume(machine) -> None:
    """Pause without a drain."""
    machine.pause()
    machine.cluster.wait(seconds=5)
    machine.resume()


PLANNED_WORK = {
    "reboot": reboot,
    "restart": lambda machine: machine.restart_agent(),
    "reload": lambda machine: machine.reload_agent(),
    "server": restart_server,
    "pause": pause_and_resume,
}
OFFSETS_S = (-12, -4, -2.5, -0.5, 0, 1.05, 2, 9, 11)
"""When the work begins, after the due time. Cron calls the lines a second into the minute."""


@pytest.mark.stage("accident")
@pytest.mark.parametrize("kind", ["www-data", *in_stage("variants", ["root", "personal"])])
@pytest.mark.parametrize("role", [Target.LEADER, Target.FOLLOWER])
@pytest.mark.parametrize("work", PLANNED_WORK)
def test_planned_work_around_the_due_second_costs_no_run_and_raises_no_warning(cluster, work, role, kind):
    """The clocks are 1.8 s apart. Each turn waits for `leader health`, as the manual says."""
    checker = start_workload(cluster, PLAIN_WORKLOADS[kind])
    for machine, skew_s in zip(cluster.machines, (-0.9, 0, 0.9), strict=True):
        machine.step_clock(skew_s)
    cluster.job("sync").duration_s = 3
    for turn, offset_s in enumerate(OFFSETS_S):
        (machine,) = role.machines(cluster)
        cluster.wait_until(f"02:{2 * turn}:{offset_s}")
        PLANNED_WORK[work](machine)
        cluster.wait_for(
            lambda: all(it.run("leader health").result == 0 for it in cluster.machines), step_s=5
        )
    cluster.wait(minutes=1)
    wait_for_inspection(cluster)
    assert traces_of_routine_work(cluster, checker) == []
    assert [machine.problems() for machine in cluster.machines] == [[], [], []]


MUTANTS = [
    (
        Rule.NOT_STARTED,
        "crashed_agent:leader:short:www-data",
        "leader/guards/line_claim.py",
        "    if job:",
        "    if False:",
    ),
    (
        Rule.NOT_STARTED,
        "stopped_cron:leader:short:personal",
        "leader/jobs/cron_failover/personal_lines.py",
        "CronReadiness.NO_DAEMON",
        "CronReadiness.UNKNOWN",
    ),
    (
        Rule.UNREPORTED,
        "stopped_cron:all:short:www-data",
        "leader/jobs/missed_runs/schedule_check.py",
        "or _may_have_asked(run, sources, history)",
        "or any(line.is_claiming for line in sources.values())",
    ),
    (
        Rule.WRONG_RUN_LOG,
        "refused_configuration:leader:short:root",
        "leader/jobs/line_claims/run_watcher.py",
        "            self._report_end(line_run, code, ended_at)\n",
        "",
    ),
    (
        Rule.UNREPORTED,
        "crashed_agent:follower:short:www-data",
        "leader/jobs/line_claims/results.py",
        "if code is None or rules is None:",
        "if code != 0:",
    ),
]
"""A rule, an accident, and a bug that breaks the rule in that accident."""


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("row", MUTANTS, ids=lambda row: row[1])
def test_checker_detects_a_mutant(cluster, row):
    """A rule that never fires would prove nothing."""
    rule, case_name, *mutant = row
    accident, target, timing, kind = case_name.split(":")
    with mutated(*mutant):
        violations = play_accidents(
            cluster, {accident: Target(target)}, TIMINGS[timing], workload=PLAIN_WORKLOADS[kind]
        )
    assert rule in {violation.rule for violation in violations}


def test_every_mutation_still_matches_the_source():
    """They must follow a rename."""
    assert [row for row in MUTANTS if not matches_source(*row[2:])] == []
