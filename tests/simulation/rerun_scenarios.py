"""Scripted reruns. Without the consent of both run and guard there is one start, and with it at most two."""

from leader.model.node_cron import NodeCronStatus
from tests.simulation.catch_up_claim_scenarios import (
    CHECKS,
    COORDINATOR,
    EVIDENCE,
    SERVICE,
    STORE,
    TICK_CLAIM,
)
from tests.simulation.catch_up_scenarios import CATCH_UP_S, Scenario
from tests.simulation.scenario_mutants import CAUGHT_UP, LATE, ONCE, collect_scenarios, kills


def _interrupt_scheduled_run(*, has_rerun: bool = True) -> Scenario:
    """Start the run on A, and turn A off while it runs. All later calls ask for a rerun."""
    cluster = Scenario()
    cluster.has_rerun = has_rerun
    cluster.call(cluster.a)
    cluster.run_for(1.5)
    cluster.a.reboot()
    assert cluster.starts[0].was_killed
    cluster.has_rerun = True
    return cluster


def _lose_data_after_recording_the_interruption() -> Scenario:
    """Leave the interrupted run only on the nodes' disks."""
    cluster = _interrupt_scheduled_run()
    cluster.start("A")
    cluster.record_miss_without_launchers()
    cluster.power_failure()
    cluster.run_for(2)
    cluster.start("ABC")
    return cluster


@kills("a rerun does not wait for a silent node", LATE, SERVICE, " < RERUN_SILENCE_NS", " < 0")
def interrupted_node_stays_down() -> None:
    """The next leader repeats the run, but not within two minutes."""
    cluster = _interrupt_scheduled_run()
    cluster.late_start_ban = "the run's node has been silent for less than two minutes"
    cluster.run_for(119)
    cluster.late_start_ban = ""
    cluster.finish(2, seconds=60)


@kills(
    "the run's consent is ignored", ONCE, STORE, "if self.tickets.get(key, run).rerun_ms else", "if True else"
)
def only_the_guard_asks_for_a_rerun() -> None:
    """The line got its setting after the run had started."""
    _interrupt_scheduled_run(has_rerun=False).finish(1, seconds=180)


@kills("the guard's consent is ignored", ONCE, TICK_CLAIM, "self.has_rerun and ")
def only_the_run_asks_for_a_rerun() -> None:
    """The line now has only `LEADER_CATCH_UP`, or the run's ticket is forged."""
    cluster = _interrupt_scheduled_run()
    cluster.has_rerun = False
    cluster.finish(1, seconds=180)


@kills("any late call may use a rerun's check", ONCE, CHECKS, "not request.repeats(run.nonce)", "False")
def only_the_run_asks_for_a_rerun_after_a_data_loss() -> None:
    """No server shows the start, and the check passes over its report. So the history must veto the call."""
    cluster = _lose_data_after_recording_the_interruption()
    cluster.has_rerun = False
    cluster.finish(1)


@kills("the first start's report forbids a rerun", CAUGHT_UP, SERVICE, "=bool(repeated)", "=False")
def data_is_lost_before_the_rerun() -> None:
    """Every node reports that it has made no rerun."""
    _lose_data_after_recording_the_interruption().finish(2)


@kills(
    "a rerun is saved as a first start", ONCE, COORDINATOR, "if request.repeated_nonce else", "if False else"
)
@kills(
    "a reported rerun is passed over",
    ONCE,
    EVIDENCE,
    "rerun_start_ms(tick_ms) - 1",
    "rerun_start_ms(tick_ms)",
)
def data_is_lost_at_the_rerun() -> None:
    """Every history still ends with the interrupted run. Only one start record shows the rerun."""
    cluster = _interrupt_scheduled_run()
    cluster.start("A")
    cluster.record_miss_without_launchers()
    cluster.has_launchers = True
    cluster.lose_power_at_next_start()
    assert len(cluster.starts) == 2
    cluster.start("ABC")
    cluster.finish(2)


@kills("every late call is checked as a rerun", ONCE, SERVICE, "=bool(repeated)", "=True")
def data_is_lost_at_a_start_without_consent() -> None:
    """No history has the run, so it looks missed. Its report counts, although the guard asks for a rerun."""
    cluster = Scenario()
    cluster.call(cluster.a)
    cluster.lose_power_at_next_start()
    cluster.has_rerun = True
    cluster.start("ABC")
    cluster.finish(1)


def _lose_power_during_next_run(cluster: Scenario) -> None:
    cluster.run_until_start(2 * CATCH_UP_S)
    cluster.run_for(1.5)
    assert cluster.starts[-1].is_running
    cluster.power_failure(servers="")
    cluster.start("ABC")


@kills("a late run is repeated", ONCE, STORE, " or run.is_late or ", " or ")
def late_run_is_interrupted() -> None:
    """The run was missed, so its first start is already late.

    The veto of cron's own repetitions would stop a rerun too, but not if a scan begins before the claim.
    """
    cluster = Scenario()
    cluster.has_rerun = True
    _lose_power_during_next_run(cluster)
    cluster.record_miss_without_launchers()
    leader = cluster.leader()
    leader.agent.claim_delay_s = 2
    cluster.call_late(leader)
    cluster.run_for(1)
    leader.agent.cron_status = NodeCronStatus(is_stale=True)
    cluster.finish(1, seconds=10)


def rerun_is_interrupted() -> None:
    """A job that crashes its machine gets no third start."""
    cluster = _interrupt_scheduled_run()
    _lose_power_during_next_run(cluster)
    cluster.finish(2)


SCENARIOS, MUTANTS, broken_promise = collect_scenarios(globals())
