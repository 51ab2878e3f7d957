"""Service faults: crashes of the daemon, restarts and deploys of `leader run`, and drains.

Most of them target the service and not the agent, so they coincide with the agent's faults.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress

from tests.chaos.history import DAEMON_BROKEN, DAEMON_CRASHED
from tests.chaos.kinds import FaultTarget, TargetType, kind
from tests.support.polling import WAIT_TIMEOUT_S, until

DRAIN_TIMEOUTS = ("1s", "10s", "10s")
"""The first one ends while the daemon is still stopping."""


@kind(DAEMON_CRASHED, TargetType.SERVICE, longest_leases=0.5, leader_share=1.0)
def crashed(target: FaultTarget) -> Iterator[None]:
    """Kill the daemon's main process."""
    target.service.crash_daemon()
    yield


@kind(DAEMON_BROKEN, TargetType.SERVICE, least_leases=7.0, leader_share=1.0)
def broken(target: FaultTarget) -> Iterator[None]:
    """Crash the daemon, and make its starts fail for long enough that the leadership may move."""
    target.service.broken_file.touch()
    target.service.crash_daemon()
    yield
    target.service.broken_file.unlink()


@kind("service restarted", TargetType.SERVICE)
def restarted(target: FaultTarget) -> Iterator[None]:
    """Send `leader run` SIGTERM, wait for its slow stop, and start it again later."""
    target.service.stop()
    yield
    target.service.start()


@kind("service killed", TargetType.SERVICE)
def killed(target: FaultTarget) -> Iterator[None]:
    """Send `leader run` SIGKILL, and start it again later."""
    target.service.stop(signal.SIGKILL)
    yield
    target.service.start()


@kind("supervisor killed", TargetType.SERVICE, longest_leases=0.5, leader_share=1.0)
def supervisor_killed(target: FaultTarget) -> Iterator[None]:
    """Kill the process between `leader run` and the daemon."""
    for pid in target.service.supervisor_pids():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    yield


@kind("service overlapped", TargetType.SERVICE, leader_share=0.8)
def overlapped(target: FaultTarget) -> Iterator[None]:
    """Start a second `leader run` and then stop the first, as an overlapping deploy does."""
    previous = target.service.process
    assert previous is not None
    target.service.start()
    yield
    previous.send_signal(signal.SIGTERM)
    previous.wait(WAIT_TIMEOUT_S)


@kind("drained", TargetType.SERVICE, longest_leases=0.5, leader_share=1.0)
def drained(target: FaultTarget) -> Iterator[None]:
    """Run `leader step-down --drain`."""
    run_drain(target, "step-down")
    yield


@kind("drained and paused", TargetType.SERVICE, leader_share=0.8)
def paused(target: FaultTarget) -> Iterator[None]:
    """Run `leader pause --drain`, and resume later."""
    run_drain(target, "pause")
    yield
    # Another fault may have stopped the agent, or filled its disk.
    until(lambda: target.node.run("resume").code == 0, f"{target.node} resumes")


@kind("agent stopped in a drain", TargetType.AGENT, least_leases=2.0, leader_share=1.0, needs_service=True)
def stopped_in_drain(target: FaultTarget) -> Iterator[None]:
    """Suspend the agent once the daemon has begun its slow stop, so that the lease ends first."""
    drain = target.node.begin("step-down", "--drain", "--timeout", DRAIN_TIMEOUTS[-1])
    until(lambda: target.service.is_stopping() or drain.poll() is not None, "the drain begins or fails")
    with target.node.paused():
        yield
    drain.wait(WAIT_TIMEOUT_S)


def run_drain(target: FaultTarget, command: str) -> None:
    """Run a command with `--drain`, and log its result. Its timeout or another fault may fail it."""
    ended = target.node.run(command, "--drain", "--timeout", target.random.choice(DRAIN_TIMEOUTS))
    message = " ".join((ended.output + ended.stderr).split())
    target.lab.timeline.log(f"leader {command} --drain on {target.node} exits with {ended.code}: {message}")
