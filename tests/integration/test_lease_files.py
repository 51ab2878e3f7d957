"""The shell's `is-leader`, which reads real agents' lease files, confirms only a valid leadership."""

import subprocess
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from tests.e2e.shells import SHELLS, Script
from tests.integration.long_leases import long_lease_cluster
from tests.support.agents import Cluster, Node
from tests.support.polling import always, until

LEASE_S = 10
"""Outlasts a stall, and is shorter than `LONG_LEASE_S` because some of these tests wait for it to expire."""


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run two new agents with two elections."""
    with long_lease_cluster("ab", LEASE_S, elections={"default": 100, "reports": 100}) as cluster:
        yield cluster


@pytest.fixture
def leader(cluster: Cluster) -> Node:
    """Return the leader."""
    return cluster.wait_for_leader()


@pytest.fixture
def script(tmp_path: Path) -> Script:
    """Provide the shell script, with a stub in place of Python."""
    return Script(tmp_path)


def is_confirmed(
    script: Script, node: Node, election: str = "default", shell: tuple[str, ...] = SHELLS[0]
) -> bool:
    """Return whether the shell script confirms from the lease file that this node leads."""
    return script("is-leader", election, by=shell, LEADER_SOCKET=str(node.socket)).said_yes


def lease_directory(node: Node) -> Path:
    """Return the directory of the node's lease files."""
    return node.directory / "leader.sock.leases"


def read_lease_file(node: Node) -> tuple[int, int]:
    """Return the term and the deadline, in hundredths of a second, of the default election's file."""

    def read() -> tuple[int, int]:
        (file,) = lease_directory(node).glob("default:*")
        _, term, _, _, deadline, _, _ = file.name.split(":")
        return int(term), int(deadline)

    # A listing that coincides with a rename can show both names, or neither.
    return until(read, "there is exactly one lease file")


def hand_over_to(cluster: Cluster, node: Node) -> None:
    """Hand the leadership over to this node, as soon as it is eligible."""

    def has_handed_over() -> bool:
        return node.leads() or cluster.settle().run("step-down", "--to", node.name).code == 0

    until(has_handed_over, f"{node} is handed the leadership")
    until(node.leads, f"{node} leads")


@pytest.mark.needs("dash", "bash", "busybox")
@pytest.mark.parametrize("shell", SHELLS, ids=lambda shell: shell[0])
def test_lease_file_confirms_only_the_leader(
    cluster: Cluster, leader: Node, script: Script, shell: tuple[str, ...]
) -> None:
    """This holds in each shell. An unknown election is never confirmed."""
    until(lambda: is_confirmed(script, leader, shell=shell), "the lease file confirms the leader")
    for other in cluster.others(leader):
        assert not is_confirmed(script, other, shell=shell)
    assert not is_confirmed(script, leader, "nope", shell=shell)


def test_lease_file_deadline_advances_with_each_renewal(leader: Node, script: Script) -> None:
    """The file is observed for longer than one lease."""
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    seen = [read_lease_file(leader)]

    def is_later() -> bool:
        """Return whether the deadline has not moved back."""
        seen.append(read_lease_file(leader))
        return seen[-1] >= seen[-2]

    always(is_later, "the deadline never moves back", 1.2 * LEASE_S)
    until(lambda: read_lease_file(leader) > seen[-1] > seen[0], "the deadline advances again")


def test_frozen_leader_is_confirmed_only_until_its_deadline(
    cluster: Cluster, leader: Node, script: Script
) -> None:
    """No other node can lead before then (R3). Afterwards the agent is asked, and times out."""
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    (other,) = cluster.others(leader)
    with leader.paused():
        _, ends = read_lease_file(leader)
        assert is_confirmed(script, leader)
        until(other.leads, "the other one leads")
        assert now_ns() // 10_000_000 > ends
        assert not is_confirmed(script, leader)
        assert leader.run("is-leader", "--timeout", "100ms").code == 3


def test_killed_leader_is_not_confirmed(leader: Node, script: Script) -> None:
    """Its lease file still exists."""
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    leader.kill()
    assert read_lease_file(leader)
    assert not is_confirmed(script, leader)


def test_paused_leader_is_not_confirmed(leader: Node, script: Script) -> None:
    """This holds for all elections as soon as `leader pause` returns."""
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    assert leader.run("pause").code == 0
    assert not is_confirmed(script, leader)
    assert not is_confirmed(script, leader, "reports")


def test_stopped_agent_removes_its_lease_files(leader: Node, script: Script) -> None:
    """Their directory is removed too."""
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    leader.stop()
    assert not lease_directory(leader).exists()


def test_leader_is_confirmed_with_the_same_term_after_a_reload(
    cluster: Cluster, leader: Node, script: Script
) -> None:
    """The new process writes a file for the lease that it has resumed."""
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    term, _ = read_lease_file(leader)
    with cluster.alone(leader):
        leader.reload()
        until(lambda: is_confirmed(script, leader), "the lease file confirms the leader again")
    assert read_lease_file(leader)[0] == term


def test_old_leader_is_never_confirmed_after_its_successor_leads(cluster: Cluster, script: Script) -> None:
    """The old leader's lease file is checked continuously during five planned hand-overs."""
    for _ in range(5):
        leader = cluster.settle()
        until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")  # noqa: B023 - it is called at once
        (other,) = cluster.others(leader)
        led_since: list[int] = []
        watcher = threading.Thread(target=record_takeover, args=(other, led_since))
        watcher.start()
        order = threading.Thread(target=hand_over_to, args=(cluster, other))
        order.start()
        late, asked_late = 0, 0
        while asked_late < 20:
            began = now_ns()
            answer = is_confirmed(script, leader)
            if led_since and began > led_since[0]:
                asked_late += 1
                late += answer
        order.join()
        watcher.join()
        assert not late


def record_takeover(node: Node, led_since: list[int]) -> None:
    """Record when this node is first seen to lead."""
    until(node.leads, f"{node} leads")
    led_since.append(now_ns())


@pytest.mark.needs("root", "unshare", "nsenter")
def test_leader_that_cannot_remove_its_lease_file_does_not_release(cluster: Cluster, script: Script) -> None:
    """The file stays valid, so no other node may lead before its deadline."""
    leader = cluster.settle()
    leader.stop()
    leader.command_prefix = ("unshare", "--mount")
    leader.start()
    (other,) = cluster.others(leader)
    hand_over_to(cluster, leader)
    until(lambda: is_confirmed(script, leader), "the lease file confirms the leader")
    place = lease_directory(leader)
    mount = f"mount --bind {place} {place} && mount -o remount,bind,ro {place}"
    subprocess.run(["nsenter", "-t", str(leader.pid), "-m", "sh", "-c", mount], check=True)
    order = threading.Thread(target=leader.run, args=("pause",))  # else it may be the first to lead again
    order.start()
    until(leader.denies_leadership, "the agent no longer reports leadership")
    _, ends = read_lease_file(leader)
    assert is_confirmed(script, leader) or now_ns() // 10_000_000 >= ends
    until(other.leads, "the other one leads")
    assert now_ns() // 10_000_000 > ends
    assert not is_confirmed(script, leader)
    order.join()
    leader.wait_for_log("cannot be removed (Read-only file system): this node's lease expires")
    assert leader.run("resume").code == 0


@pytest.mark.needs("root", "unshare")
def test_agent_with_virtualized_uptime_writes_no_lease_file(
    cluster: Cluster, leader: Node, script: Script
) -> None:
    """In a container with lxcfs, a shell cannot compare a deadline with /proc/uptime."""
    (other,) = cluster.others(leader)
    other.stop()
    uptime = other.directory / "uptime"
    uptime.write_text("100.00 100.00\n")
    change = f'mount --bind {uptime} /proc/uptime; exec "$@"'
    other.command_prefix = ("unshare", "--mount", "sh", "-ec", change, "sh")
    other.start()
    hand_over_to(cluster, other)
    assert not list(lease_directory(other).iterdir())
    assert not is_confirmed(script, other)


def test_restricted_socket_mode_disables_lease_files(cluster: Cluster, leader: Node) -> None:
    """The files would inform users whom `[api] socket_mode` excludes."""
    leader.configure(replace(leader.settings, more='[api]\nsocket_mode = "0660"'))
    with cluster.alone(leader):
        leader.reload()
        until(leader.leads, "the node leads")
    assert not list(lease_directory(leader).iterdir())
