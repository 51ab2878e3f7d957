"""Benchmark peers are processes of which one announces that it leads. These tests use `flock`."""

import os
import signal
from pathlib import Path

from tests.benchmarks.peers import Peers
from tests.benchmarks.precedence import REALTIME_POLICY, describe_priority, realtime_priority
from tests.support.polling import until


def command(lock: Path, then: str) -> list[str]:
    """Return a command that takes a lock, prints "leads" and runs `then`. Its exit frees the lock."""
    return ["flock", "--no-fork", str(lock), "sh", "-c", f"echo leads; {then}"]


def test_killed_peer_leader_fails_over_and_is_replaced(tmp_path: Path) -> None:
    """The time is measured until the next leader announces itself. The peer count stays the same."""
    with Peers(command(tmp_path / "lock", "exec sleep 60"), 3) as peers:
        first, *others = peers.pids
        assert peers.replaced(signal.SIGKILL, 0) > 0
        leader, *_ = peers.pids
        assert leader in others
        assert first not in peers.pids
        assert len(peers.pids) == 3


def test_peer_leader_that_exits_while_idle_is_replaced(tmp_path: Path) -> None:
    """The first leader exits immediately, and the signal still finds a leader."""
    once = f"test -e {tmp_path}/ended && exec sleep 60; touch {tmp_path}/ended"
    with Peers(command(tmp_path / "lock", once), 2) as peers:
        until((tmp_path / "ended").exists, "the first leader reaches its last command")
        assert peers.replaced(signal.SIGKILL, 0.1) > 0
        assert len(peers.pids) == 2


def test_late_announcement_of_exited_peer_does_not_hide_leader(tmp_path: Path) -> None:
    """The output of two peers is not always read in the order in which it was written."""
    first, second = tmp_path / "first", tmp_path / "second"
    late = f"until test -e {second}; do sleep 0.01; done; echo leads"
    command = f"mkdir {first} 2>&- && {{ {late}; exit; }}; echo leads; touch {second}; exec sleep 60"
    with Peers(["sh", "-c", command], 2) as peers:
        until(second.exists, "the other one is let go")
        assert peers.replaced(signal.SIGKILL, 0.5) > 0


def test_realtime_priority_applies_only_inside_context() -> None:
    """Without permission the priority is unchanged, and the result row says so."""
    usual = os.sched_getscheduler(0)
    with realtime_priority() as may:
        assert os.sched_getscheduler(0) == (REALTIME_POLICY if may else usual)
    assert os.sched_getscheduler(0) == usual
    assert describe_priority() == (
        "observed at real-time priority" if may else "observed at the same priority"
    )


def test_replacement_peer_does_not_inherit_realtime_priority(tmp_path: Path) -> None:
    """This holds even if it starts while its group is being observed."""
    once = f"test -e {tmp_path}/ended && exec sleep 60; touch {tmp_path}/ended"
    usual = os.sched_getscheduler(0)
    with Peers(command(tmp_path / "lock", once), 2) as peers:
        with realtime_priority():
            peers.replaced(signal.SIGKILL, 0.1)
        assert {os.sched_getscheduler(pid) for pid in peers.pids} == {usual}
