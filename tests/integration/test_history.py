"""Real agents record who led when and why it ended, and agree on it."""

import json
import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.faults.proxy import Fault
from tests.faults.wall import wall
from tests.support.agents import LEASE_S, Cluster, Node, Settings, quorum_of, short_directory, term_of
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = pytest.mark.xdist_group("history")


@contextmanager
def running_cluster(quorum: LocalRedisServers, names: str = "ab") -> Iterator[Cluster]:
    """Run a new cluster, and yield it once it has settled."""
    with short_directory() as directory, Cluster(directory, Settings(quorum.urls), names, quorum) as cluster:
        cluster.settle()
        yield cluster


def leaderships(node: Node, since: int = 0) -> list[dict[str, Any]]:
    """Return the entries of `leader history` from term `since` on, newest first."""
    document = json.loads(node.run("history", "default", "--json").output)
    check(document, "history")
    found: list[dict[str, Any]] = document["leaderships"]
    return [one for one in found if one["term"] >= since]


def cause_of(node: Node, term: int) -> str:
    """Return the end cause of a term in this node's history."""
    history: Any = node.client(5.0).history()
    found = [one for one in history["leaderships"] if one["term"] == term]
    return str(found[0]["cause"]) if found else "unknown"


def wait_for_cause(cluster: Cluster, term: int, cause: str) -> None:
    """Wait until every running node has recorded this end cause."""
    running = [node for node in cluster.nodes.values() if node.runs]
    until(
        lambda: all(cause_of(node, term) == cause for node in running),
        f"{', '.join(map(str, running))} say that term {term} ended by {cause}",
    )


def test_history_distinguishes_stop_from_crash_and_survives_a_restart(quorum: LocalRedisServers) -> None:
    """A stop is "released" and a crash is "expired". The gap is the time without a leader."""
    with running_cluster(quorum) as cluster:
        first = cluster.wait_for_leader()
        second = cluster.others(first)[0]
        stopped = term_of(first)
        first.stop()
        cluster.wait_for_leader(other_than=first)
        wait_for_cause(cluster, stopped, "released")
        first.start()
        cluster.settle()
        killed = term_of(second)
        file = second.state / "history.jsonl"
        until(
            lambda: file.exists() and str(killed) in file.read_text(),
            "the leadership is saved in the history file",
        )
        second.kill()
        cluster.wait_for_leader(other_than=second)
        wait_for_cause(cluster, killed, "expired")
        second.start()
        until(
            lambda: len(leaderships(second, stopped)) == 3,
            "the restarted node remembers, and sees the new one",
        )
        newest, crashed, oldest = leaderships(first, stopped)
        assert (newest["node"], newest["ended"]) == (str(first), "")
        assert (crashed["node"], crashed["term"]) == (str(second), killed)
        assert crashed["gap_ms"] > LEASE_S * 500
        assert (oldest["node"], oldest["cause"]) == (str(first), "released")
        shown = first.run("history").output.splitlines()
        assert shown[0].split() == [
            "ELECTION",
            "NODE",
            "BEGAN",
            "LASTED",
            "ENDED",
            "BY",
            "GAP",
            "TERM",
            "REASON",
        ]
        assert len(shown) >= 4
        assert first.run("history", "--limit", "1").output.count("default") == 1
        assert "leader-changed" not in first.log()
        first.wait_for_log(f"{second} leads")


def test_frozen_leader_reports_its_stall_to_all_nodes(quorum: LocalRedisServers) -> None:
    """The other node first records an expiry, and then adopts the leader's more precise cause."""
    with running_cluster(quorum) as cluster:
        leader = cluster.wait_for_leader()
        other = cluster.others(leader)[0]
        term = term_of(leader)
        with leader.paused():
            cluster.wait_for_leader(other_than=leader)
            agree_there = until(lambda: cause_of(other, term) == "expired", "the other saw it expire")
            assert agree_there
        wait_for_cause(cluster, term, "frozen")
        incident = until(lambda: leader.client().history()["incidents"], "the incident is kept")
        assert "stalled for" in incident[0]["sentence"]
        assert re.search(r"stalled for \d+\.\d s", leaderships(other, term)[1]["reason"])
        leader.wait_for_log("this agent stalled for")
        assert "INCIDENT" in leader.run("history").output


def test_lost_majority_is_recorded_as_quorum_lost(tmp_path: Path) -> None:
    """The same node leads again afterwards, in a new term."""
    with (
        LocalRedisServers(tmp_path / "q", 3) as quorum,
        running_cluster(quorum, "a") as cluster,
    ):
        node = cluster.nodes["a"]
        term = term_of(node)
        for index in (0, 1):
            quorum.hang(index)
        until(node.denies_leadership, "the node no longer leads")
        for index in (0, 1):
            quorum.resume(index)
        cluster.wait_for_leader()
        wait_for_cause(cluster, term, "quorum-lost")


def test_follower_outage_does_not_end_the_leadership_in_its_history() -> None:
    """The leadership is "unseen" during a partition, and "expired" only after the leader really dies."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        wall(quorum.urls, directory) as proxies,
        Cluster(directory / "n", Settings(proxies.urls), "ab") as cluster,
    ):
        leader = cluster.settle()
        other = cluster.others(leader)[0]
        term = term_of(leader)
        until(lambda: cause_of(other, term) == "", "the other has seen it begin")
        proxies.misbehave(Fault.SWALLOW_ALL, 0, 1, 2, pid=other.pid)
        until(lambda: cause_of(other, term) == "unseen", "the follower has lost contact")
        proxies.mend()
        until(lambda: cause_of(other, term) == "", "the other sees it go on")
        assert [one["ended"] for one in leaderships(other, term)] == [""]
        other.stop()
        other.start()
        until(lambda: other.leadership() and cluster.settle() is leader, "the other sees it again")
        assert term_of(leader) == term
        until(lambda: [one["cause"] for one in leaderships(other, term)] == [""], "the leadership is open")
        leader.kill()
        until(other.leads, "the other takes over")
        until(lambda: cause_of(other, term) == "expired", "the expiry is recorded")
        assert leaderships(other, term)[1]["gap_ms"] > LEASE_S * 500


def test_resumed_leadership_is_one_history_entry(quorum: LocalRedisServers) -> None:
    """A reload neither ends it nor begins another."""
    with running_cluster(quorum, "a") as cluster:
        node = cluster.nodes["a"]
        term = term_of(node)
        node.signal(signal.SIGHUP)
        until(lambda: "resumed the leadership" in node.log() and node.leads(), "the leadership is resumed")
        until(lambda: [one["cause"] for one in leaderships(node, term)] == [""], "the leadership is open")


def test_history_rejects_unknown_election_and_invalid_limit(quorum: LocalRedisServers) -> None:
    """Each exits with 2 and one error line."""
    with running_cluster(quorum, "a") as cluster:
        node = cluster.nodes["a"]
        unknown = node.run("history", "reprots")
        assert (unknown.code, unknown.stderr) == (
            2,
            "leader: there is no election 'reprots'; there is: default\n",
        )
        for mistaken in ("-1", "many"):
            refused = node.run("history", "--limit", mistaken)
            said = f"leader: --limit is '{mistaken}': use a number of lines, or 0 for all\n"
            assert (refused.code, refused.stderr) == (2, said)
