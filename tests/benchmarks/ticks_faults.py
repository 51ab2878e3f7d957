"""The faults of `ticks.py`. Each strikes around the start of a minute, and repairs itself."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from tests.support.agents import term_of
from tests.support.cron_cluster import CronCluster, CronNode
from tests.support.polling import until
from tests.support.redis_servers import RedisServers

LOCK_SERVER = 0
"""The index of the Redis server that also holds the lock."""
CRON_REPAIR_AT_S = 28
"""When a fault of cron ends, in seconds after the minute."""


@dataclass(frozen=True, slots=True)
class FaultTarget:
    """What a fault acts on. `server` differs between clusters, so that each server is hit equally often."""

    cluster: CronCluster
    servers: RedisServers
    leader: CronNode
    server: int
    minute: int


@dataclass(frozen=True, slots=True)
class CronFault:
    """A fault that begins within `period_s` around the minute. `apply` returns after the repair."""

    name: str
    apply: Callable[[FaultTarget], None]
    period_s: tuple[float, float] = (-4, 4)
    is_planned: bool = False
    keeps_majority: bool = True


def stop_agent(target: FaultTarget) -> None:
    """Stop the leader's agent, and start it again once it has exited."""
    term = term_of(target.leader)
    assert target.leader.stop() == 0
    target.leader.start()
    _assert_handed_over(target, term)


def step_down(target: FaultTarget, *, force: bool = False, drain: bool = False) -> None:
    """Make the leader step down."""
    term = term_of(target.leader)
    target.leader.client().step_down(force=force, drain=drain)
    _assert_handed_over(target, term)


def drain_long_job(target: FaultTarget) -> None:
    """Drain during a job that lasts until after the waiting callers of `leader-once` would have given up."""
    job = target.leader.begin("once", "backup", "--", "sleep", "45")
    until(lambda: "job backup" in target.leader.client().work(), "the long job runs")
    step_down(target, drain=True)
    assert job.wait() == 0


def _assert_handed_over(target: FaultTarget, term: int) -> None:
    assert term_of(target.cluster.wait_for_leader()) > term, "the hand-over did not happen"


def kill_agent(target: FaultTarget, *, for_s: float) -> None:
    """Kill the leader's agent, and start it again later."""
    target.leader.kill()
    time.sleep(for_s)
    target.leader.start()


def freeze_agent(target: FaultTarget, *, for_s: float) -> None:
    """Suspend the leader's agent."""
    with target.leader.paused():
        time.sleep(for_s)


def kill_cron(target: FaultTarget) -> None:
    """Kill the leader's cron daemon."""
    target.leader.stop_cron()
    target.cluster.sleep_until(target.minute, CRON_REPAIR_AT_S)
    target.leader.start_cron()


def remove_crontab(target: FaultTarget) -> None:
    """Remove the leader's crontab."""
    text = target.leader.shell("cat /etc/cron.d/jobs").output
    target.leader.remove_crontab()
    target.cluster.sleep_until(target.minute, CRON_REPAIR_AT_S)
    target.leader.write_crontab(text)


def freeze_server(target: FaultTarget) -> None:
    """Suspend one server for 4 s."""
    target.servers.hang(target.server)
    time.sleep(4)
    target.servers.resume(target.server)


def kill_server(target: FaultTarget, *, for_s: float, keep_data: bool) -> None:
    """Kill one server, and start it again later."""
    _kill_servers(target.servers, [target.server], for_s, keep_data=keep_data)


def kill_lock_server(target: FaultTarget) -> None:
    """Kill the lock's server for 30 s."""
    _kill_servers(target.servers, [LOCK_SERVER], 30)


def kill_majority(target: FaultTarget) -> None:
    """Kill all servers but one for 50 s, which outlasts the wait of `leader-once`."""
    others = [index for index in range(len(target.servers.urls)) if index != target.server]
    _kill_servers(target.servers, others, 50)


def _kill_servers(servers: RedisServers, indexes: list[int], for_s: float, *, keep_data: bool = True) -> None:
    for index in indexes:
        servers.save_now(index)
        servers.kill(index)
    time.sleep(for_s)
    for index in indexes:
        servers.restart(index, keep_data=keep_data)


NO_FAULT = CronFault("none", lambda _: None, is_planned=True)
"""Stands for every minute between and after the faults."""
REORDERED_FAULTS = (
    CronFault("`step-down --drain` during a 45 s job", drain_long_job, (-10, -5), is_planned=True),
    CronFault("leader's agent terminated", stop_agent, is_planned=True),
    CronFault("`step-down --force`", partial(step_down, force=True)),
    CronFault("leader's agent killed for 1 s", partial(kill_agent, for_s=1)),
    CronFault("leader's agent killed for 20 s", partial(kill_agent, for_s=20)),
    CronFault("leader's agent frozen for 5 s", partial(freeze_agent, for_s=5)),
    CronFault("leader's agent frozen for 20 s", partial(freeze_agent, for_s=20)),
    CronFault("one server killed for 4 s, data kept", partial(kill_server, for_s=4, keep_data=True)),
    CronFault("one server killed for 1 s, data lost", partial(kill_server, for_s=1, keep_data=False)),
    CronFault("one server frozen for 4 s", freeze_server),
    CronFault("the lock's server down for 30 s", kill_lock_server, (-15, -10)),
)
"""Each cluster begins with another of these, since simultaneous restarts would overload the machine."""
FINAL_FAULTS = (
    CronFault("`step-down`", step_down, is_planned=True),
    CronFault("leader's cron killed up to 30 s before", kill_cron, (-30, 0)),
    CronFault("leader's crontab removed up to 30 s before", remove_crontab, (-30, 0)),
    CronFault("two of three servers down for 50 s", kill_majority, (-15, -10), keeps_majority=False),
)
"""In this order, each is repaired before the next one's period begins, so that no minute is spent waiting."""
FAULTS = (*REORDERED_FAULTS, *FINAL_FAULTS)
