"""The faults of `ticks.py`. Each strikes around the start of a minute, and repairs itself."""

import os
import re
import select
import signal
import socket
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from tests.support.agents import term_of
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode
from tests.support.polling import until
from tests.support.redis_servers import RedisServers

ONCE, IS_LEADER, LOCK = GUARDS = ("once", "is-leader", "set-nx")
LOCK_SERVER = 0
"""The index of the Redis server that also holds the lock."""
CRON_REPAIR_AT_S = 28
"""When a fault of cron ends, in seconds after the minute."""
HUNG_CRON_REPAIR_AT_S = 50
"""A hung cron outlasts every wait of that minute, including the hand-over at second 45."""
CLAIM_TIMEOUT_AT_S = 20
"""When a fault stops waiting for the claim that it is aimed at, in seconds after the minute."""
START_WAIT_S = 1
"""A caller that has its yes starts the job within this time."""


@dataclass(frozen=True, slots=True)
class FaultTarget:
    """What a fault acts on. `server` differs between clusters, so that each server is hit equally often."""

    cluster: CronCluster
    servers: RedisServers
    leader: CronNode
    server: int
    minute: int
    jobs: Mapping[str, str]
    """The name under which each guard claims the run of this minute."""


@dataclass(frozen=True, slots=True)
class CronFault:
    """A fault that begins within `period_s` around the minute. `apply` returns after the repair.

    If the fault is aimed at a claim, `apply` returns whether it has hit that claim.
    """

    name: str
    apply: Callable[[FaultTarget], bool | None]
    period_s: tuple[float, float] = (-4, 4)
    allows_every_run: bool = True
    """Whether the design lets `leader-once` and `is-leader` start every run despite this fault."""
    aimed_at: str = ""
    """The guard whose claim the fault interrupts, if any. `apply` must then begin before the minute."""
    guards: tuple[str, ...] = GUARDS
    """The guards that have a line for its minute."""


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


def kill_agent_in_claim(target: FaultTarget, *, guard: str, for_s: float) -> bool:
    """Kill the leader's agent in the middle of a guard's claim, and start it again later."""
    pid = target.leader.pid
    is_hit = _strike_in_claim(target, guard, lambda _: os.kill(pid, signal.SIGKILL))
    kill_agent(target, for_s=for_s - START_WAIT_S)
    return is_hit


def freeze_agent_in_claim(target: FaultTarget, *, guard: str, for_s: float) -> bool:
    """Suspend the leader's agent in the middle of a guard's claim."""
    pid = target.leader.pid
    is_hit = _strike_in_claim(target, guard, lambda _: os.kill(pid, signal.SIGSTOP))
    freeze_agent(target, for_s=for_s - START_WAIT_S)
    return is_hit


def kill_machine_in_claim(target: FaultTarget, *, guard: str, for_s: float) -> bool:
    """Cut the power of the machine that is claiming a guard's run, and boot it again later."""
    victims: list[CronNode] = []

    def cut_power(node: CronNode) -> None:
        node.cut_power()
        victims.append(node)

    is_hit = _strike_in_claim(target, guard, cut_power)
    time.sleep(for_s - START_WAIT_S)
    victims[0].reboot()
    return is_hit


def _strike_in_claim(target: FaultTarget, guard: str, strike: Callable[[CronNode], None]) -> bool:
    """Strike the node that claims a guard's run, as soon as the first server has stored that claim.

    From then until the caller has its answer, the other nodes count the run as taken, although it has not
    started. That lasts only milliseconds, so a fault at a fixed time would hardly ever hit it. Instead this
    waits, at real-time priority, for the notice that a server publishes with the claim. The lock's claim is
    the first `SET`, which `MONITOR` shows with the name of its node.

    Return after `START_WAIT_S`, and say whether the fault came in time: the job has then not started.
    """
    at = time.localtime(target.minute * MINUTE_S).tm_min
    if guard == LOCK:
        urls, command = [target.servers.urls[LOCK_SERVER]], b"MONITOR"
        claim = re.compile(rf'"SET" "cron:{at}" "(\w+)"')
    else:
        urls, command = target.servers.urls, b"PSUBSCRIBE leader:*:jobs"
        claim = re.compile(f'"{target.jobs[guard]}"')
    deadline, found = target.minute * MINUTE_S + CLAIM_TIMEOUT_AT_S, None
    with ExitStack() as stack:
        subscribers = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in urls]
        for subscriber, url in zip(subscribers, urls, strict=True):
            subscriber.connect(url.removeprefix("unix://"))
            subscriber.sendall(command + b"\r\n")
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))  # only this thread
        stack.callback(os.sched_setscheduler, 0, os.SCHED_OTHER, os.sched_param(0))
        while not found and (timeout_s := deadline - target.cluster.time()) > 0:
            readable, _, _ = select.select(subscribers, [], [], timeout_s)
            found = claim.search("".join(each.recv(65536).decode(errors="replace") for each in readable))
        strike(target.cluster.nodes[found[1]] if found and guard == LOCK else target.leader)
    time.sleep(START_WAIT_S)
    return bool(found) and not target.cluster.runs(f"{guard}-{at}")


def hang_cron(target: FaultTarget) -> None:
    """Suspend the leader's cron daemon, and later replace it. A resumed one would start the jobs late."""
    target.leader.signal_cron(signal.SIGSTOP)
    target.cluster.sleep_until(target.minute, HUNG_CRON_REPAIR_AT_S)
    target.leader.stop_cron()
    target.leader.start_cron()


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


NO_FAULT = CronFault("none", lambda _: None)
"""Stands for every minute between and after the faults."""
CLAIM_FAULTS = tuple(
    CronFault(name, partial(apply, guard=guard, for_s=for_s), (-3, -3), aimed_at=guard)
    for name, apply, for_s in (
        ("leader's agent killed in mid-claim for 1 s", kill_agent_in_claim, 1),
        ("leader's agent killed in mid-claim for 20 s", kill_agent_in_claim, 20),
        ("leader's agent frozen in mid-claim for 20 s", freeze_agent_in_claim, 20),
    )
    for guard in (ONCE, IS_LEADER)
)
"""Each is aimed once at either guard. Both minutes count for both, under the same name."""
MACHINE_FAULTS = tuple(
    CronFault(
        "whole machine killed in mid-claim for 20 s",
        partial(kill_machine_in_claim, guard=guard, for_s=20),
        (-3, -3),
        allows_every_run=False,
        aimed_at=guard,
    )
    for guard in GUARDS
)
"""The caller dies too, so nobody can finish the claim. This is also aimed at the lock, which has no agent."""
FIRST_FAULT = CronFault(
    "leader's cron hung, no `leader-once` line due",
    hang_cron,
    (-5, -2),
    guards=(IS_LEADER, LOCK),
)
"""A waiting call of `leader-once` exposes a hung cron sooner than one of `is-leader` does.

This fault comes first, because the crontab must lack that line from the start. The other hung cron comes
late, because there is at most one hand-over for a hung cron in ten minutes.
"""
REORDERED_FAULTS = (
    CronFault("`step-down --drain` during a 45 s job", drain_long_job, (-10, -5)),
    CronFault("leader's agent terminated", stop_agent),
    CronFault("`step-down --force`", partial(step_down, force=True)),
    CronFault("leader's agent killed for 1 s", partial(kill_agent, for_s=1)),
    CronFault("leader's agent killed for 20 s", partial(kill_agent, for_s=20)),
    CronFault("leader's agent frozen for 5 s", partial(freeze_agent, for_s=5)),
    CronFault("leader's agent frozen for 20 s", partial(freeze_agent, for_s=20)),
    *CLAIM_FAULTS,
    *MACHINE_FAULTS,
    CronFault("one server killed for 4 s, data kept", partial(kill_server, for_s=4, keep_data=True)),
    CronFault("one server killed for 1 s, data lost", partial(kill_server, for_s=1, keep_data=False)),
    CronFault("one server frozen for 4 s", freeze_server),
    CronFault("the lock's server down for 30 s", kill_lock_server, (-15, -10)),
)
"""Each cluster begins with another of these, since simultaneous restarts would overload the machine."""
FINAL_FAULTS = (
    CronFault("leader's cron hung, all lines due", hang_cron, (-5, -2)),
    CronFault("`step-down`", step_down),
    CronFault("leader's cron killed up to 30 s before", kill_cron, (-30, 0)),
    CronFault("leader's crontab removed up to 30 s before", remove_crontab, (-30, 0)),
    CronFault("two of three servers down for 50 s", kill_majority, (-15, -10), allows_every_run=False),
)
"""In this order, each is repaired before the next one's period begins, so that no minute is spent waiting."""
FAULTS = (*REORDERED_FAULTS, FIRST_FAULT, *FINAL_FAULTS)
