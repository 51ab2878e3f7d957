"""With only `is-leader` lines, `leader health` shows every lost run, and planned work causes no warning.

`accidents/is_leader_play.py` states the promise. The lines are root's, or an unpermitted user's.
"""

import pytest

from tests.support.processes import PROJECT
from tests.support.variants import VARIANT
from tests.virtual.accidents.is_leader_play import (
    HUNG_CRON_LIMIT,
    PERIOD_MINUTES,
    IsLeaderCluster,
    play_is_leader_accident,
)
from tests.virtual.accidents.play import TIMINGS
from tests.virtual.accidents.tables import ACCIDENTS, Target
from tests.virtual.accidents.violations import Rule
from tests.virtual.harness.mutants import matches_source, mutated

pytestmark = pytest.mark.timeout(900)

USERS = ("root", "nobody")
INAPPLICABLE = ("second_shell", "failing_alert_command")
"""The cluster has neither `leader-once` nor an alert command."""
ALSO_ON_THE_LEADER = ("stopped_cron", "crontab_typo", "power_cut")


def cases():
    """Yield each accident. The stage `variants` has those with an unusual target or timing."""
    for name, accident in ACCIDENTS.items():
        targets = dict.fromkeys((accident.target, Target.LEADER, Target.FOLLOWER, Target.ALL))
        for target in targets if name not in INAPPLICABLE else ():
            is_usual = target == accident.target or (target == Target.LEADER and name in ALSO_ON_THE_LEADER)
            for timing in TIMINGS:
                if is_usual and timing == accident.timing:
                    yield from (
                        pytest.param(name, target, timing, it, marks=pytest.mark.slow) for it in USERS
                    )
                else:
                    yield pytest.param(name, target, timing, "nobody", marks=VARIANT)


@pytest.mark.parametrize(("name", "target", "timing", "user"), list(cases()))
def test_every_lost_run_shows_in_health_on_every_node(cluster, name, target, timing, user):
    """No run starts twice either."""
    assert play_is_leader_accident(cluster, user, {name: target}, TIMINGS[timing]) == []


def reboot(machine) -> None:
    """Follow "Rebooting a node" in the manual."""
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


@pytest.mark.slow
@pytest.mark.parametrize("role", [Target.LEADER, Target.FOLLOWER])
@pytest.mark.parametrize("work", PLANNED_WORK)
def test_planned_work_around_the_due_second_costs_no_run_and_raises_no_warning(cluster, work, role):
    """The clocks are 1.8 s apart. Each turn waits for `leader health`, as the manual says."""
    observed = IsLeaderCluster(cluster, "nobody")
    for machine, skew_s in zip(cluster.machines, (-0.9, 0, 0.9), strict=True):
        machine.step_clock(skew_s)
    cluster.job("poll").duration_s = 3
    for turn, offset_s in enumerate(OFFSETS_S):
        (machine,) = role.machines(cluster)
        cluster.wait_until(f"02:{2 * turn}:{offset_s}")
        PLANNED_WORK[work](machine)
        cluster.wait_for(
            lambda: all(it.run("leader health").result == 0 for it in cluster.machines), step_s=5
        )
    cluster.wait(minutes=1)
    assert {count for program in PERIOD_MINUTES for count in observed.starts_by_run(program).values()} == {1}
    assert [machine.problems() for machine in cluster.machines] == [[], [], []]


MUTANTS = [
    (
        Rule.OK_WITHOUT_JOBS,
        "stopped_cron:leader:short",
        "leader/model/inventory.py",
        "return self.may_claim or (self.guard",
        "return self.may_claim or (False and self.guard",
    ),
    (
        Rule.UNREPORTED,
        "crontab_typo:all:short",
        "leader/jobs/missed_runs/service.py",
        "        self._report_ignored_lines(now_ms)\n",
        "",
    ),
    (
        Rule.JOB_SHOWN_FINE,
        "stopped_cron:all:short",
        "leader/jobs/missed_runs/is_leader_results.py",
        "if each.election == election and _covers(each, due_ms)]",
        "if False]",
    ),
    (
        Rule.JOB_SHOWN_FINE,
        "stopped_cron:all:long",
        "leader/jobs/missed_runs/is_leader_results.py",
        "if checkpoint.checked_ms < due_ms:",
        "if False:",
    ),
    (
        Rule.UNREPORTED,
        "crashed_agent:leader:short",
        "leader/jobs/crontab/inventory_lines.py",
        "is_on_time = not SLEEP.search(before)",
        "is_on_time = is_first",
    ),
]
"""A rule, an accident, and a bug that breaks the rule in that accident."""


@pytest.mark.slow
@pytest.mark.parametrize("row", MUTANTS, ids=lambda row: row[1])
def test_checker_detects_a_mutant(cluster, row):
    """A rule that never fires would prove nothing."""
    rule, case_name, *mutant = row
    accident, target, timing = case_name.split(":")
    with mutated(*mutant):
        violations = play_is_leader_accident(cluster, "nobody", {accident: Target(target)}, TIMINGS[timing])
    assert rule in {violation.rule for violation in violations}


def test_every_mutation_still_matches_the_source():
    """They must follow a rename."""
    assert [row for row in MUTANTS if not matches_source(*row[2:])] == []


def test_exception_for_a_hung_cron_quotes_the_manual():
    """A limit that is removed there must not go on excusing failures here."""
    assert HUNG_CRON_LIMIT in " ".join((PROJECT / "leader/manual/guide/rare-cases.md").read_text().split())
