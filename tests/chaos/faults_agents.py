"""Agent faults: signals, step-downs, file descriptors, disk, CPU, DNS and wall clock."""

import math
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence

from leader.api.transport import send_request
from leader.base.clock import now_ns
from tests.chaos.history import NS_PER_S, SET_CLOCK
from tests.chaos.kinds import FaultTarget, TargetType, kind
from tests.support.polling import until

BUSY = "import sys, time\nend = time.monotonic() + float(sys.argv[1])\nwhile time.monotonic() < end: pass"
LOOPS = 3
"""Number of busy loops; more than the spare CPUs expected on this machine."""
MAX_LOOP_S = 4
IDLE_NICE = 19
STEP_DOWN_WITHIN_S = 2.0
CLOCK_STEPS_LEASES = (0.15, 0.5, 5.0)
"""No larger: `leader once` and `leader quorum` assume that clocks differ by a few seconds at most."""
CLOCK_NUDGES_LEASES = (0.01, 0.04)
"""Small enough that two between clock checks still do not count as a step."""


@kind("agent killed", TargetType.AGENT, spares_one=True)
def killed(target: FaultTarget) -> Iterator[None]:
    """Send SIGKILL and restart the agent later, as a service manager does."""
    target.node.kill()
    yield
    target.node.start(wait=False)


@kind("agent ended", TargetType.AGENT, spares_one=True)
def ended(target: FaultTarget) -> Iterator[None]:
    """Send SIGTERM, which causes a handover, and restart the agent later."""
    target.node.signal(signal.SIGTERM)
    yield
    target.node.wait()
    target.node.start(wait=False)


@kind("agent reloaded", TargetType.AGENT, longest_leases=0.5, spares_one=True)
def reloaded(target: FaultTarget) -> Iterator[None]:
    """Send SIGHUP if the agent has started, so that it re-executes and resumes its leases."""
    if target.node.answers():
        target.node.signal(signal.SIGHUP)
    yield


@kind("agent stopped", TargetType.AGENT)
def stopped(target: FaultTarget) -> Iterator[None]:
    """Suspend the agent with SIGSTOP, for less or more than a lease."""
    target.node.signal(signal.SIGSTOP)
    yield
    target.node.signal(signal.SIGCONT)


@kind("stepped down", TargetType.AGENT, longest_leases=0.5)
def stepped_down(target: FaultTarget) -> Iterator[None]:
    """Request a step-down, which takes effect if the agent is the leader."""
    deadline_ns = now_ns() + int(STEP_DOWN_WITHIN_S * NS_PER_S)
    try:
        send_request(str(target.node.socket), "/v1/elections/default/step-down", deadline_ns, b"{}")
    except OSError:
        target.lab.timeline.log(f"stepped down: {target.node} does not answer")
    yield


@kind("agent out of descriptors", TargetType.AGENT)
def out_of_descriptors(target: FaultTarget) -> Iterator[None]:
    """Limit the agent's file descriptors to the number already open."""
    pid = target.node.pid
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (target.node.descriptors, hard))
    yield
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))


@kind("agent's disk full", TargetType.AGENT)
def disk_full(target: FaultTarget) -> Iterator[None]:
    """Fill the agent's state disk."""
    target.node.fill_disk()
    yield
    target.node.free_disk()


@kind("agent starved", TargetType.AGENT, longest_leases=2.0)
def starved(target: FaultTarget) -> Iterator[None]:
    """Give the agent the lowest CPU priority and start competing busy loops."""
    pid, nice = target.node.pid, os.getpriority(os.PRIO_PROCESS, target.node.pid)
    os.setpriority(os.PRIO_PROCESS, pid, IDLE_NICE)
    loops = [subprocess.Popen([sys.executable, "-c", BUSY, str(MAX_LOOP_S)]) for _ in range(LOOPS)]
    yield
    for loop in loops:
        loop.kill()
        loop.wait()
    os.setpriority(os.PRIO_PROCESS, pid, nice)


@kind("names hang", TargetType.AGENT)
def names_hang(target: FaultTarget) -> Iterator[None]:
    """Drop the agent's DNS queries and close its connections to force new lookups."""
    target.node.order(names_hang=True, cut=True, at=[server.number for server in target.lab.servers])
    yield
    target.node.order(names_hang=False)


@kind(SET_CLOCK, TargetType.AGENT, least_leases=1.0, needs_clock=True)
def clock_set(target: FaultTarget) -> Iterator[None]:
    """Step a running agent's wall clock by more than a tenth of the lease."""
    step_clock(target, CLOCK_STEPS_LEASES)
    yield


@kind("agent's clock nudged", TargetType.AGENT, least_leases=1.0, needs_clock=True)
def clock_nudged(target: FaultTarget) -> Iterator[None]:
    """Step the agent's wall clock by less than a tenth of the lease, which it must tolerate."""
    step_clock(target, CLOCK_NUDGES_LEASES)
    yield


def step_clock(target: FaultTarget, leases: Sequence[float]) -> None:
    """Step the clock toward true time by one of `leases`, once the agent has started and can notice."""
    until(target.node.is_settled, "the agent has started")
    ahead_s = target.node.clock.ahead_s
    sign = -math.copysign(1, ahead_s) if ahead_s else target.random.choice((-1, 1))
    step_s = target.random.choice(leases) * sign * target.lab.shape.lease_ms / 1000
    target.lab.timeline.log(f"the wall clock of {target.node} moves by {step_s:g} s")
    target.node.clock.step(step_s)
