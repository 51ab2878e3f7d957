"""Faults of a minority of the Redis servers do not affect the leadership."""

from collections.abc import Callable

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.integration.instances_on_servers import admin, back_up, replication_id
from tests.support.agents import HEARTBEAT_S, LEASE_S, Cluster, Node, record_of, term_of
from tests.support.notices import LeaseSubscriber
from tests.support.polling import NS_PER_S, always, until
from tests.support.watch import LeaderMonitor

pytestmark = pytest.mark.xdist_group("agent-instances")
BEATS = 4
BEAT_NS = int(HEARTBEAT_S * NS_PER_S)

FaultInjector = Callable[[LocalRedisServers, int], None]
FAULTS: dict[str, FaultInjector] = {
    "killed": lambda quorum, index: quorum.kill(index),
    "hung": lambda quorum, index: quorum.hang(index),
    "emptied": lambda quorum, index: quorum.flush(index),
    "restarted with its data": lambda quorum, index: _restart(quorum, index, keep_data=True),
    "restarted without data": lambda quorum, index: _restart(quorum, index, keep_data=False),
}


def _restart(quorum: LocalRedisServers, index: int, *, keep_data: bool) -> None:
    quorum.save_now(index)
    quorum.restart(index, keep_data=keep_data)


def heal(quorum: LocalRedisServers, index: int) -> None:
    """Start or resume the server, whatever its fault was."""
    quorum.start()
    quorum.resume(index)


def renewals(subscriber: LeaseSubscriber, since: int) -> list[int]:
    """Return the times of the published renewals, starting at index `since`."""
    return [heard.at for heard in subscriber.all(lambda heard: heard.state == "held")][since:]


def without_timeouts(lines: list[str]) -> list[str]:
    """Drop the log lines about request timeouts and stalls, which a busy machine can cause at any time."""
    return [line for line in lines if "did not answer within" not in line and "stalled for" not in line]


def phase_ns(moments: list[int]) -> int:
    """Return the second smallest offset of these times from the nearest heartbeat.

    Load only delays a renewal, so small offsets are the most accurate. The smallest may belong to a retry.
    """
    return sorted((moment + BEAT_NS // 2) % BEAT_NS - BEAT_NS // 2 for moment in moments)[1]


@pytest.mark.parametrize("inject", FAULTS.values(), ids=FAULTS.keys())
def test_fault_of_one_server_changes_neither_leader_nor_renewal_times(
    cluster: Cluster, quorum: LocalRedisServers, inject: FaultInjector
) -> None:
    """The term stays, and renewals on the other servers are not delayed.

    Source: redlock-py (3.4 s, and both keys leaked), redsync#140, redlock-rb#129: one dead or hung server
    delayed the round, or failed it.
    """
    leader = cluster.settle()
    term = term_of(leader)
    with LeaseSubscriber(quorum.urls[0]) as subscriber, LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: len(renewals(subscriber, 0)) > BEATS, "renewals before")
        before = renewals(subscriber, 1)
        first_after = len(before) + 2
        inject(quorum, 2)
        try:
            until(lambda: len(renewals(subscriber, first_after)) >= BEATS, "renewals afterwards")
        finally:
            heal(quorum, 2)
        after = renewals(subscriber, first_after)
    assert watch.leaders() == [leader.name]
    assert (term_of(leader), cluster.leader()) == (term, leader)
    origin = before[0]
    shift = phase_ns([at - origin for at in after]) - phase_ns([at - origin for at in before])
    assert abs(shift) < BEAT_NS // 10, "the others are renewed at the same moments as before"


def test_simultaneous_backup_of_all_servers_keeps_the_leadership(
    cluster: Cluster, quorum: LocalRedisServers
) -> None:
    """A backup's replica changes each server's replication ID, and so does the expiry of its backlog."""
    leader = cluster.settle()
    term, ids = term_of(leader), set()
    for index in range(3):
        admin(quorum, "CONFIG", "SET", "repl-backlog-ttl", "1", index=index)
        ids.add(replication_id(quorum, index))
    with LeaderMonitor(cluster.nodes.values()) as watch:
        for index in range(3):
            back_up(quorum, index)
            ids.add(replication_id(quorum, index))
        until(lambda: ids.isdisjoint(replication_id(quorum, i) for i in range(3)), "their backlogs are gone")
        always(leader.leads, f"{leader} leads on", for_s=LEASE_S)
    assert len(ids) == 6
    assert (watch.leaders(), term_of(leader)) == ([leader.name], term)


@pytest.mark.parametrize("keep_data", [True, False], ids=["with its data", "without data"])
def test_restarted_server_votes_again(
    cluster: Cluster,
    quorum: LocalRedisServers,
    keep_data: bool,  # noqa: FBT001 - a parameter of the test
) -> None:
    """It counts again one lease after its restart, so the next failure does not end the leadership.

    Source: redsync#147: a restarted server was never voted in again, so the next restart lost the lock.
    """
    leader = cluster.settle()
    term = term_of(leader)
    process = record_of(quorum, 0)["process"]
    _restart(quorum, 0, keep_data=keep_data)

    def has_new_lease() -> bool:
        """Return whether the restarted server holds the lease."""
        record = record_of(quorum, 0)
        return record.get("state") == "held" and record["process"] != process

    until(has_new_lease, "the restarted server holds the lease")
    quorum.kill(1)
    try:
        always(leader.leads, f"{leader} leads", 1.5 * LEASE_S)
        assert term_of(leader) == term
    finally:
        heal(quorum, 1)


def test_server_outage_is_not_logged_at_every_heartbeat(cluster: Cluster, quorum: LocalRedisServers) -> None:
    """The loss is logged with a remedy, and then the recovery."""
    leader = cluster.settle()
    name = quorum.urls[2].removeprefix("unix://")
    before = {node: len(node.log().splitlines()) for node in cluster.nodes.values()}

    def lines(node: Node) -> list[str]:
        """Return the lines about the server, from its first error to its recovery."""
        found = [line for line in without_timeouts(node.log().splitlines()[before[node] :]) if name in line]
        start = next(index for index, line in enumerate(found) if "votes again" not in line)
        end = next(index for index in range(start, len(found)) if "votes again" in found[index])
        return found[start : end + 1]

    with LeaseSubscriber(quorum.urls[0]) as subscriber:
        quorum.kill(2)
        try:
            until(lambda: len(renewals(subscriber, 0)) > 2 * BEATS, "several heartbeats have passed")
        finally:
            heal(quorum, 2)
    for node in cluster.nodes.values():
        until(lambda node=node: lines(node), "the recovery is logged")
        assert len(lines(node)) <= 3, "lost, refused, back"
        assert "start its server" in lines(node)[-2]
    assert "instance=" in lines(leader)[0]
