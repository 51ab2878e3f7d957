"""A provider promotes a copy of the only Redis server, and restarts the replicas with its URL."""

import re
from urllib.parse import urlsplit

import pytest
import redis

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.support.agents import quorum_of
from tests.support.polling import until
from tests.support.replicas import replica_group

pytestmark = [
    pytest.mark.stage("cron"),
    pytest.mark.needs("root", "unshare", "nsenter", "setpriv", "gcc"),
    pytest.mark.timeout(900),
]
LEASE_S = 10
REMEDY = re.compile(r"stop every node that has the old one, then run `(DEL \S+)` on the server")


def test_printed_remedy_elects_a_leader_within_two_leases_and_keeps_the_history():
    """Until then the new replicas do not lead, so the old one, which still runs, is the only leader."""
    with (
        replica_group(1) as group,
        quorum_of(1, transport="tcp") as copy,
        redis.from_url(copy.urls[0]) as server,
    ):
        server.replicaof("127.0.0.1", urlsplit(group.servers.urls[0]).port)
        group.environment["LEADER_LEASE"] = f"{LEASE_S}s"
        old = group.start("0 3 * * * LEADER_JOB=report true\n", count=1)
        daily = ("once", "report", "--gap=24h", "--", "echo", "ran")
        assert old.run(*daily).stdout == "ran\n"
        old_term = old.query("status")["elections"][0]["term"]
        until(lambda: b"done" in (server.hget("leader:test:jobs", "report") or b""), "the run is copied")
        server.replicaof("no", "one")

        group.environment["LEADER_QUORUM"] = copy.urls[0]
        new = [group.add(), group.add()]
        alerts = until(lambda: "\n".join(group.lines("alerts")), "an alert arrives", 420, poll_s=1)
        texts = [alerts, new[0].agent_log, new[0].run("status").stdout, new[1].run("doctor", "--json").stdout]
        (command,) = {REMEDY.search(text)[1] for text in texts}
        assert not [text for text in texts if "--ssh" in text]
        assert [each for each in group.running if each.leads()] == [old]

        old.signal()
        old.wait()
        assert server.execute_command(command) == 1
        deleted_ns = now_ns()
        leader = group.leader()
        assert now_ns() - deleted_ns < 2 * LEASE_S * SECOND_NS
        assert leader.query("status")["elections"][0]["term"] > old_term
        for replica in new:
            assert re.search(rf"report .*done.* {old.name}", replica.run("jobs").stdout)
        assert leader.run(*daily).stdout == ""
        until(lambda: leader.run("health").returncode == 0, "the cluster is healthy", poll_s=1)
