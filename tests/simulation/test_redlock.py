"""Simulated Redlock is safe where its specification says so, and has two leaders if a key is lost."""

import pytest

from tests.simulation.compare import (
    SEEDS,
    LeaderSimulation,
    RedlockSimulation,
    begin,
    table,
)
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.redlock import DRIFT_NS, TTL_NS, RedlockClient
from tests.simulation.redlock_faults import NODES, ROWS, draw, schedule_faults
from tests.simulation.redlock_instance import (
    NO_CONFIGURATION,
    Command,
    CommandResult,
    LockInstance,
    LockOperation,
)
from tests.simulation.redlock_summary import LeadershipTotals
from tests.simulation.timeline import LEASE_MS, LEASE_NS, Timeline
from tests.support.node import PROJECT

NO_FAULTS = ROWS[0]


def ask(instance: LockInstance, asked: LockOperation, value: str, wall_ms: int) -> bool:
    """Execute an operation at the given wall-clock time, and return whether it succeeded."""
    result = instance.execute(Command(NO_CONFIGURATION, "A", (), asked=asked, value=value), wall_ms)
    assert isinstance(result, CommandResult)
    return result.done


def clients(simulation: RedlockSimulation) -> list[RedlockClient]:
    """Return the running Redlock clients."""
    agents = [simulation.machines[name].agent for name in NODES]
    return [agent for agent in agents if isinstance(agent, RedlockClient)]


def redlock_with_leader() -> tuple[RedlockSimulation, RedlockClient]:
    """Return a simulation without faults, and the client that has just become its leader."""
    simulation = RedlockSimulation(draw(NO_FAULTS, 1))
    begin(simulation, draw(NO_FAULTS, 1))
    simulation.time.run_until(LEASE_NS, lambda: any(client.leads for client in clients(simulation)))
    return simulation, next(client for client in clients(simulation) if client.leads)


# The model of an instance.


def test_lock_is_set_only_if_absent_or_expired() -> None:
    """As with `NX`, a second value is refused until the first has expired."""
    instance = LockInstance("1")
    assert ask(instance, LockOperation.LOCK, "a", 1000)
    assert not ask(instance, LockOperation.LOCK, "b", 1000 + LEASE_MS)
    assert ask(instance, LockOperation.LOCK, "b", 1001 + LEASE_MS)


def test_lock_is_extended_and_deleted_only_with_its_value() -> None:
    """Both scripts compare first."""
    instance = LockInstance("1")
    assert not ask(instance, LockOperation.EXTEND, "a", 1000)
    ask(instance, LockOperation.LOCK, "a", 1000)
    assert not ask(instance, LockOperation.EXTEND, "b", 1000)
    assert not ask(instance, LockOperation.UNLOCK, "b", 1000)
    assert ask(instance, LockOperation.EXTEND, "a", 5000)
    assert not ask(instance, LockOperation.LOCK, "b", 5000 + LEASE_MS)
    assert ask(instance, LockOperation.UNLOCK, "a", 5000)
    assert ask(instance, LockOperation.LOCK, "b", 5000)


def test_lock_survives_only_a_restart_that_keeps_data() -> None:
    """Its expiry time is kept too."""
    instance = LockInstance("1")
    ask(instance, LockOperation.LOCK, "a", 1000)
    instance.restart(instance.snapshot())
    assert not ask(instance, LockOperation.LOCK, "b", 1000 + LEASE_MS)
    instance.restart(EMPTY_SNAPSHOT)
    assert ask(instance, LockOperation.LOCK, "b", 1000 + LEASE_MS)


def test_lock_expires_by_the_servers_wall_clock() -> None:
    """A step forward by an hour expires a key that has just been set."""
    instance = LockInstance("1")
    ask(instance, LockOperation.LOCK, "a", 1000)
    assert ask(instance, LockOperation.LOCK, "b", 3_601_000)


# A client.


def test_client_validity_is_ttl_minus_elapsed_time_and_drift() -> None:
    """A client that is cut off right after winning stops leading before the key can expire."""
    simulation, client = redlock_with_leader()
    began_before = simulation.time.now
    for name in simulation.servers:
        simulation.network.cut(client.place, name)
    simulation.time.run_until(began_before + TTL_NS, lambda: not client.leads)
    lasted = simulation.time.now - began_before
    assert TTL_NS - DRIFT_NS - TTL_NS // 100 < lasted <= TTL_NS - DRIFT_NS


def test_client_frozen_beyond_its_validity_stops_leading() -> None:
    """Leadership is computed at each query."""
    simulation, client = redlock_with_leader()
    client.freeze()
    simulation.time.run_until(simulation.time.now + 2 * LEASE_NS)
    client.thaw()
    assert not client.leads
    assert simulation.account.twice_led_ns == 0


def test_client_keeps_the_lock_without_faults() -> None:
    """The same client leads ten leases later."""
    simulation, client = redlock_with_leader()
    simulation.time.run_until(10 * LEASE_NS)
    assert [each for each in clients(simulation) if each.leads] == [client]


# The comparison.


def test_totals_measure_time_with_a_leader_and_with_two() -> None:
    """Overlap is measured in true time, regardless of the order of reports."""
    time = Timeline(1)
    account = LeadershipTotals(time, begins_at=10)
    account.note("A", 100)
    time.run_until(50)
    account.note("B", 120)
    time.run_until(130)
    account.count()
    assert (account.led_ns, account.twice_led_ns) == (110, 50)


@pytest.mark.parametrize(("system", "twice"), [(RedlockSimulation, True), (LeaderSimulation, False)])
def test_data_loss_on_one_server_gives_only_redlock_two_leaders(
    system: type[RedlockSimulation | LeaderSimulation], *, twice: bool
) -> None:
    """A leader is elected by 1, 2, 3; 4 and 5 come back; 3 restarts empty: 3, 4, 5 are a majority."""
    plan = draw(NO_FAULTS, 1)
    simulation = system(plan)
    for name in "45":
        simulation.servers[name].go_down()
        simulation.time.at(2 * LEASE_NS, simulation.servers[name].restart)
    simulation.time.at(2 * LEASE_NS + LEASE_NS // 2, simulation.servers["3"].restart, EMPTY_SNAPSHOT)
    begin(simulation, plan)
    simulation.time.run_until(5 * LEASE_NS)
    simulation.account.count()
    assert simulation.account.led_ns > 2 * LEASE_NS
    assert (simulation.account.twice_led_ns > 0) is twice


def test_fault_plan_is_determined_by_its_seed() -> None:
    """Both systems get exactly the same faults, and another seed gives different ones."""
    for each in ROWS[1:]:
        assert draw(each, 1) == draw(each, 1)
        assert draw(each, 1) != draw(each, 2)


def test_each_row_injects_all_its_fault_kinds() -> None:
    """Otherwise a row could silently equal the one without faults."""
    for each in ROWS:
        if each.kinds:
            plans = [draw(each, seed) for seed in range(5)]
            assert {fault.kind for plan in plans for fault in plan.faults} == set(each.kinds)
            schedule_faults(RedlockSimulation(plans[0]), plans[0])


def table_of_guide() -> list[str]:
    """The lines of the table for users, header and rule included."""
    lines = (PROJECT / "tests/simulation/REDLOCK.md").read_text().splitlines()
    head = next(table(0))
    start = lines.index(head)
    return lines[start : start + 2 + len(ROWS)]


@pytest.mark.slow
@pytest.mark.timeout(900)  # it needs two to three minutes of CPU time
def test_guide_figures_match_the_simulation() -> None:
    """They are the output of `make compare`, with every row. A violation by `leader` raises an exception."""
    assert list(table(SEEDS)) == table_of_guide()
