"""What happens to the jobs of `chain_workload.py`. `test_accident_chains.py` plays each row.

A row is a generator that gets the cluster and its leader. After each step, it yields the seconds to wait.
"""

import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from tests.virtual.accidents.calls import guards
from tests.virtual.accidents.chain_checker import ChainLimit
from tests.virtual.accidents.chain_workload import DURATIONS_S, WORKLOAD, ChainWorkload

STRIKE_TIMES = {
    "before": "01:55:50",  # no job has been due yet
    "holding": "01:57:45",  # `dump` runs, and the next leader claims `index`: the lock must work across nodes
    "queued": "01:58:10",  # `index` waits on the node of `dump`
    "releasing": "01:58:40.9",  # `dump` is about to succeed
    "uploading": "01:58:45",  # `upload` runs, which has no lock
}
SHORT_S, MEDIUM_S, LONG_S = 22, 100, 210
"""An outage that moves the leadership, one that also interrupts the runs, and one that allows a rerun."""
LOST_S = 690
"""An outage that also frees the lock, and allows the rerun of its holder."""
HANG_S = 380
NOT_REPEATED = ("notify", "billing")
CHAIN = ("dump", "upload", "notify")
LATER_CHILDREN = WORKLOAD.with_times(upload="02:00", notify="02:00")
LATE_JOBS = {f"export{minute}": f"02:{minute:02}" for minute in range(12)}


@dataclass(frozen=True)
class ChainRow:
    """A row of the table, and its outcome."""

    play: Callable[..., Iterator[float]]
    timings: tuple[str, ...]
    dump_s: float = DURATIONS_S["dump"]
    dump_exit_code: int = 0
    """This and the duration do not apply to a start after the strike."""
    lost: tuple[str, ...] = ()
    """The daily jobs that never succeed. All others must."""
    cancelled: tuple[str, ...] = ()
    """The jobs that an operator disables or stops."""
    limits: tuple[ChainLimit, ...] = ()
    """The exceptions that it demonstrates. It may need no other."""
    max_notifications: int = 0
    workload: ChainWorkload = WORKLOAD


CHAIN_ROWS: dict[str, ChainRow] = {}


def chain_row(*timings: str, **fields):
    """Add a row to the table."""
    return lambda play: CHAIN_ROWS.setdefault(play.__name__, ChainRow(play, timings, **fields))


# Machines that go down.


@chain_row("holding", "queued", lost=NOT_REPEATED, max_notifications=6)
def killed_leader(_cluster, leader):
    """It stays off until the jobs have come to rest. `index` is slow while it waits for the lock."""
    leader.power_off()
    yield LOST_S


@chain_row("holding", "queued", lost=NOT_REPEATED, max_notifications=2)
def rebooted_leader(cluster, leader):
    """Nobody drains it, so its guards get SIGTERM."""
    for guard in guards(cluster, WORKLOAD.jobs):
        if guard in leader.processes:
            guard.signal(signal.SIGTERM)
    yield 1
    leader.shut_down()
    yield SHORT_S
    leader.boot()


@chain_row("holding", "queued", lost=NOT_REPEATED, max_notifications=5)
def powered_off_leader(cluster, leader):
    """Its agent stops before its commands die. The lock and the rerun must not wait for it."""
    leader.shut_down()
    yield LONG_S
    assert len(cluster.job("dump").starts) == 3  # with yesterday's


@chain_row("releasing", workload=WORKLOAD.with_times(**LATE_JOBS), max_notifications=7)
def many_late_runs(cluster, _leader):
    """Most Redis servers are down while twelve jobs are due.

    The lost majority takes four notifications, the miss of `index` one, and all late runs two.
    """
    yield 60
    for server in cluster.servers[1:]:
        server.kill()
    yield 13 * 60
    for server in cluster.servers[1:]:
        server.start()
    yield 22 * 60
    recoveries = (sent for sent in cluster.alerts.received if sent.summary.startswith("test: resolved"))
    assert [sent for sent in recoveries if " late on " in sent.text] == cluster.alerts.received[-1:]


@chain_row("holding", lost=(*CHAIN, "billing"), max_notifications=2)
def crash_during_the_rerun(cluster, leader):
    """The dump takes down each machine that runs it. The first alert may be sent before the second crash."""
    leader.power_off()
    yield SHORT_S
    leader.boot()
    yield 0
    (rerun,) = cluster.wait_for(lambda: cluster.job("dump").starts[2:], within_s=LONG_S)
    yield 5
    rerun.process.machine.power_off()
    yield SHORT_S
    rerun.process.machine.boot()
    yield MEDIUM_S


@chain_row("holding", "queued", lost=NOT_REPEATED, max_notifications=2)
def power_cut(cluster, _leader):
    """All machines go down, and the Redis servers lose their data."""
    for machine in cluster.machines:
        machine.power_off()
    yield SHORT_S
    for machine in cluster.machines:
        machine.boot()
    yield MEDIUM_S


@chain_row("queued", max_notifications=1)
def killed_guard(cluster, _leader):
    """The kernel kills the dump and its guard for lack of memory. `upload` must wait for the rerun."""
    for guard in guards(cluster, ["dump"]):
        guard.kill_tree()
    yield 0


# Leaders that fall silent while their commands live on.


def _partition(machine, seconds: float) -> Iterator[float]:
    machine.cut_links()
    yield seconds
    machine.repair_links()


def _freeze(processes, seconds: float) -> Iterator[float]:
    for process in processes:
        process.freeze()
    yield seconds
    for process in processes:
        process.resume()


@chain_row("holding", "releasing")
def short_partition(_cluster, leader):
    """It keeps its lock."""
    return _partition(leader, SHORT_S)


@chain_row("holding", dump_s=260, max_notifications=6)
def medium_partition(_cluster, leader):
    """Its dump is reported as interrupted, but keeps the lock."""
    return _partition(leader, MEDIUM_S)


@chain_row("holding", "queued", dump_s=300, max_notifications=6)
def long_partition(_cluster, leader):
    """The dump keeps its lock, and is not repeated. The runs that were only waiting must not start twice."""
    return _partition(leader, LONG_S)


@chain_row("uploading", max_notifications=6)
def medium_partition_without_a_lock(_cluster, leader):
    """The result of `upload` arrives in time to prevent its rerun."""
    return _partition(leader, MEDIUM_S)


@chain_row("uploading", limits=(ChainLimit.SECOND_COPY,), max_notifications=6)
def long_partition_without_a_lock(_cluster, leader):
    """`upload` gets a second copy."""
    return _partition(leader, LONG_S)


@chain_row("queued", dump_s=850, limits=tuple(ChainLimit), max_notifications=7)
def return_of_a_lost_holder(_cluster, leader):
    """The others end its tickets after ten minutes. Its dump outlasts that, and must regain the lock."""
    return _partition(leader, LOST_S)


@chain_row("holding", "releasing")
def briefly_frozen_agent(_cluster, leader):
    """The requests of the waiting guards time out, and reach the agent afterwards."""
    return _freeze([leader.agent], SHORT_S)


@chain_row("queued", max_notifications=4)
def frozen_leader(_cluster, leader):
    """Its agent, guards and commands all stand still. Cron is restarted, as the manual says."""
    leader.cron.stop()
    yield from _freeze(leader.processes, LONG_S)
    leader.cron.start()


@chain_row("queued", "releasing")
def crashed_agent(_cluster, leader):
    """The service manager restarts it."""
    leader.agent.kill()
    yield 2
    leader.start_agent()


# Routine work.


@chain_row("holding", "releasing")
def restarted_agents(cluster, leader):
    """As after an upgrade of Python."""
    for machine in (leader, *cluster.followers()):
        machine.restart_agent()
        yield 10


@chain_row("holding", "queued", dump_s=400, max_notifications=7)
def stopped_holder(_cluster, leader):
    """Its agent is stopped for longer than the lock and the rerun of a machine that was shut down wait.

    Its return ends the alerts of `billing` and of the chain, in two messages if a check falls between them.
    """
    leader.stop_agent()
    yield LONG_S
    leader.start_agent()


@chain_row("holding", "queued")
def hand_over(_cluster, leader):
    """The claimed runs stay on the old leader."""
    leader.output_of("leader step-down")
    yield 0


@chain_row("holding", "queued")
def drained_reboot(_cluster, leader):
    """The drain waits for the whole chain."""
    leader.output_of("leader pause --drain")
    leader.shut_down()
    yield SHORT_S
    leader.boot()
    leader.resume()


# Redis servers. A hand-over first puts the lock's holder and its rival on different nodes.


@chain_row("holding", dump_s=260, max_notifications=5)
def redis_outage(cluster, leader):
    """All nodes are silent for over two minutes, and the holder's node is the last to reconnect."""
    leader.output_of("leader step-down")
    yield 20
    for machine in cluster.machines:
        machine.cut_links()
    yield 130
    for machine in cluster.machines:
        if machine is not leader:
            machine.repair_links()
    yield 12
    leader.repair_links()


@chain_row("holding", "queued")
def redis_data_loss(cluster, leader):
    """All servers restart empty."""
    leader.output_of("leader step-down")
    yield 20
    for server in cluster.servers:
        server.start()


# Jobs.


@chain_row(
    "holding", workload=WORKLOAD.with_times(billing="01:58").with_parents(notify=("upload", "billing"))
)
def staggered_parent(_cluster, leader):
    """`billing` is due a minute after its child. It is still running, on another node, when `upload` ends."""
    leader.output_of("leader step-down")
    yield MEDIUM_S


@chain_row("queued", "releasing", workload=LATER_CHILDREN)
def moved_parent(cluster, _leader):
    """A deploy moves the dump to a later time, which has passed too."""
    cluster.write_crontab(LATER_CHILDREN.with_times(dump="01:58").crontab)
    yield LONG_S


@chain_row("holding", dump_exit_code=3, lost=CHAIN, max_notifications=1)
def failed_parent(_cluster, _leader):
    """A failure is not repeated."""
    yield MEDIUM_S


@chain_row("holding", dump_s=86_400, lost=CHAIN, max_notifications=3, cancelled=("dump",))
def hung_parent(_cluster, leader):
    """The next leader has to report the waits. Then an operator stops the dump."""
    leader.output_of("leader step-down")
    yield HANG_S
    leader.output_of("leader job stop dump")


@chain_row("before", max_notifications=5)
def hung_holder(cluster, _leader):
    """`index` hangs with the lock before the chain is due, until an operator ends its process."""
    cluster.job("index").duration_s = 86_400
    yield 60
    cluster.job("index").duration_s = DURATIONS_S["index"]
    yield HANG_S
    cluster.job("index").starts[0].process.kill()


@chain_row("before", lost=CHAIN, cancelled=("dump",), max_notifications=1)
def disabled_parent(_cluster, leader):
    """Its last result is a success, which must not count."""
    leader.output_of("leader job disable dump")
    yield MEDIUM_S


@chain_row("queued", lost=("upload", "notify"), cancelled=("upload",), max_notifications=1)
def disabled_waiting_job(cluster, _leader):
    """Enabling it again does not bring the cancelled run back."""
    follower = cluster.followers()[0]
    follower.output_of("leader job disable upload")
    yield 10
    follower.output_of("leader job enable upload")
