"""What happens to a service, and the clusters in which `test_accidents.py` plays it.

A row is a function of the cluster and the time of the repair. It concerns the service `worker`.
"""

from collections.abc import Callable
from dataclasses import dataclass

from tests.virtual.accidents.tables import SPACING_S, Target, rolling_reboot, rolling_reload
from tests.virtual.service_helpers import begin_long_job, break_services, states


@dataclass(frozen=True)
class ServiceSetup:
    """A cluster. With `preempt`, web1 has the highest priority."""

    preempt: bool
    other_services: tuple[str, ...]


SERVICE_SETUPS = {
    "plain": ServiceSetup(preempt=False, other_services=()),
    "preempt": ServiceSetup(preempt=True, other_services=()),
    "two": ServiceSetup(preempt=False, other_services=("mailer",)),
    "preempt+two": ServiceSetup(preempt=True, other_services=("mailer",)),
}


@dataclass(frozen=True)
class ServiceRow:
    """A row of the table. `setup` applies if it is played only once."""

    play: Callable
    setup: str
    handovers: int
    """The most that it may cause. With `preempt`, one more returns the leadership to web1."""
    messages: tuple[str, ...] = ()
    """The beginning of each summary, in order. It may send no further notification."""
    is_installed: bool = True
    """Whether every node has the service beforehand."""


SERVICE_ROWS: dict[str, ServiceRow] = {}


def service_row(setup: str, handovers: int, *messages: str, is_installed: bool = True):
    """Add a row to the table."""
    return lambda play: SERVICE_ROWS.setdefault(
        play.__name__, ServiceRow(play, setup, handovers, messages, is_installed)
    )


def _in_turn(cluster, machines, action, spacing_s: float = SPACING_S) -> None:
    for machine in machines:
        action(machine)
        cluster.wait(seconds=spacing_s)


@service_row("two", 1, "service worker moved to")
def fails_on_the_leader(cluster, repair):
    """A deploy breaks it there, and a later one repairs it."""
    leader = cluster.leader()
    cluster.daemon().broken_on = {leader}
    cluster.wait_until(repair)
    cluster.daemon().broken_on = set()
    leader.restart_service()


@service_row("preempt", 2, "service worker is down", "resolved: service worker runs again")
def fails_everywhere(cluster, repair):
    """Its database is gone. It recovers without a deploy."""
    cluster.daemon().broken_on = set(cluster.machines)
    cluster.wait_until(repair)
    cluster.daemon().broken_on = set()


@service_row(
    "plain", 3, "service worker is down", "resolved: service worker runs again", "service worker moved to"
)
def database_restarted(cluster, _repair):
    """The outage lasts until all nodes are marked. A later deploy breaks the service on the leader only."""
    break_services(cluster, cluster.machines)
    cluster.wait_for(lambda: set(states(cluster.machines[0]).values()) == {"failing"})
    cluster.wait(seconds=10)
    break_services(cluster, ())
    cluster.wait(minutes=5)
    cluster.daemon().broken_on = {cluster.leader()}


@service_row("plain", 0)
def recycles(cluster, _repair):
    """It exits with 0 after each batch, and stands still for only a second."""
    worker = cluster.daemon()
    worker.batch_s = 10
    cluster.wait(seconds=220)
    worker.batch_s = None
    assert len(worker.starts) > 20


@service_row("plain", 0, is_installed=False)
def rolled_out(cluster, _repair):
    """The followers get it minutes apart, and the leader soon after the last of them."""
    leader, first, second = Target.ALL.machines(cluster)
    _in_turn(cluster, [first], lambda it: it.start_service(), spacing_s=240)
    _in_turn(cluster, [second, leader], lambda it: it.start_service(), spacing_s=45)


@service_row("preempt", 1, is_installed=False)
def rolled_out_slowly(cluster, _repair):
    """The leader gets it last, and so late that another node takes over."""
    _in_turn(cluster, Target.ALL.machines(cluster)[::-1], lambda it: it.start_service(), spacing_s=150)


@service_row("two", 0)
def restarted_on_all_nodes(cluster, _repair):
    """A deploy stops it everywhere, migrates the database for 40 s, and starts it again."""
    _in_turn(cluster, cluster.machines, lambda it: it.stop_service(), spacing_s=0)
    cluster.wait(seconds=40)
    _in_turn(cluster, Target.ALL.machines(cluster)[::-1], lambda it: it.start_service(), spacing_s=2)


@service_row("preempt+two", 2)
def removed(cluster, _repair):
    """The leader loses it first, and the others minutes later. It runs as long as any node has it."""
    _in_turn(cluster, Target.ALL.machines(cluster), lambda it: it.stop_service(), spacing_s=120)


@service_row("two", 0)
def agents_reloaded(cluster, _repair):
    """The service must not notice."""
    starts = len(cluster.daemon().starts)
    rolling_reload(cluster)
    assert len(cluster.daemon().starts) == starts


@service_row("two", 4)
def nodes_rebooted(cluster, _repair):
    """The service needs 30 s to stop, which a drain gives it."""
    worker = cluster.daemon()
    worker.stop_s, first_copy = 30, worker.copies[-1]
    rolling_reboot(cluster)
    assert first_copy.result == 0


@service_row("two", 1)
def long_drain(cluster, _repair):
    """While a drain waits eight minutes for a job, the service crashes and a new run needs a retry."""
    leader, worker = cluster.leader(), cluster.daemon()
    archive = begin_long_job(leader, seconds=480)
    drain = leader.begin("leader pause --drain --timeout 2h")
    cluster.wait(minutes=1)
    worker.copies[-1].kill()
    cluster.job("flaky").exit_code = 3
    flaky = leader.begin("leader once flaky --retries 1 -c flaky")
    cluster.wait(seconds=5)
    cluster.job("flaky").exit_code = 0
    assert worker.node == leader.name
    assert (cluster.wait_for_process(drain).result, archive.result, flaky.result) == (0, 0, 0)
    leader.output_of("leader resume")


@service_row("plain", 2)
def two_drains_at_once(cluster, _repair):
    """A former leader still has a long job. The step-down is one hand-over, and the drains cause one more."""
    former = cluster.leader()
    begin_long_job(former, seconds=240)
    former.output_of("leader step-down")
    slow_drain = former.begin("leader pause --drain")
    cluster.wait(seconds=15)
    leader = cluster.leader()
    leader.output_of("leader pause --drain")
    while slow_drain.is_running:
        cluster.wait(seconds=5)
        assert cluster.daemon().node
    assert slow_drain.result == 0
    for machine in (former, leader):
        machine.output_of("leader resume")
