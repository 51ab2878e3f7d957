"""The minimal Redis ACL is sufficient for everything, and each of its rules is necessary.

The tests read the servers' ACL log, which lists each denied command.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Iterator
from typing import Any

import pytest
import redis

from leader.admin.reconfigure.purge import purge_server
from leader.agent.subscription import subscribe_to_cluster
from leader.cli.main import main
from leader.election.rules.calls import ObserveLease, TakeLease
from leader.errors import Refused
from leader.jobs.claims.redis_calls import call_jobs
from leader.jobs.claims.runs import CLAIM_TABLE_LIMIT, ClaimScheduledRun, JobRunsRedisRequest, ReadRuns
from leader.membership.client import forget_on_server
from leader.model.runs import RunRecord, RunState
from leader.records.redis_calls import read_record_stamps
from leader.redis_client import pubsub
from leader.redis_client.endpoint import RedisCredentials
from leader.redis_client.error_replies import MINIMAL_ACL
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError
from tests.integration.instances_on_servers import (
    CONFIGURATION,
    TIMEOUT_NS,
    LeaseTestClient,
    admin,
    holder,
    lease_client,
    missing_permissions,
    servers,
)
from tests.support.agents import CLUSTER, Cluster, Node, Settings, short_directory
from tests.support.inventories import CrontabTree
from tests.support.job_api import operate, run_job, status_of
from tests.support.polling import WAIT_TIMEOUT_S, eventually, until
from tests.support.redis_servers import RedisServers
from tests.support.servers import PROGRAMS, servers_here

pytestmark = pytest.mark.stage("timing")

each_server = pytest.mark.parametrize("program", PROGRAMS)

RULES = MINIMAL_ACL.format(cluster=CLUSTER).split()
RIGHTS = [rule for rule in RULES if rule[0] in "~&+"]
PASSWORD = "pw"
AGENT = RedisCredentials("agent", PASSWORD)


def set_acl(quorum: RedisServers, *rules: str) -> None:
    """Give the agent's user exactly these rules, and reset the ACL log."""
    admin(quorum, "ACL", "SETUSER", "agent", "reset", "on", f">{PASSWORD}", *rules)
    admin(quorum, "ACL", "LOG", "RESET")


def denied(quorum: RedisServers) -> list[str]:
    """Return the commands, keys and channels in the server's ACL log."""
    return [str(entry["object"]) for entry in admin(quorum, "ACL", "LOG")]


def second_database(quorum: RedisServers) -> str:
    """Return the server's URL with a database that requires SELECT."""
    return f"{quorum.urls[0]}?db=1"


def test_minimal_acl_suffices_for_agents_and_commands(capsys: pytest.CaptureFixture[str]) -> None:
    """On each kind of server: two agents, a job, a hand-over, `doctor`, `quorum` and `quorum --purge`."""
    with one_server_of_each_kind() as quorums, short_directory() as directory:
        for quorum in quorums:
            set_acl(quorum, *RULES)
        urls = [second_database(quorum).replace("://", f"://agent:{PASSWORD}@") for quorum in quorums]
        with Cluster(directory, Settings(urls), "ab") as cluster:
            leader = cluster.settle(len(urls))
            (other,) = cluster.others(leader)
            with leader.client(10).once("report") as tick:
                assert tick is not None
            until(lambda: try_step_down(leader), "the step-down is accepted")
            cluster.wait_for_leader(other_than=leader)
            found = json.loads(
                run_in_process(capsys, leader, "doctor", "--json", "--socket", str(leader.socket))
            )
            assert not {"instance-rights", "instance-no-permission"} & {
                one["code"] for one in found["findings"]
            }
            assert run_in_process(capsys, other, "quorum").count("stores settings version 1 (lease") == len(
                urls
            )
            assert "report" in str(other.client(WAIT_TIMEOUT_S).jobs())
            for node in (leader, other):
                until(lambda node=node: not any(node.problems().values()), "all servers respond")
                assert node.stop() == 0
            assert run_in_process(capsys, other, "quorum", "--purge").count(" removed") == len(urls)
        for quorum in quorums:
            with redis.Redis.from_url(second_database(quorum)) as client:
                assert client.dbsize() == 0
            assert set(denied(quorum)) <= {"pubsub", "pubsub|channels"}, (
                "a lone node tries PUBSUB to find other clusters, which is optional"
            )


def test_minimal_acl_suffices_for_shared_records_and_inventories() -> None:
    """Each kind of server stores them and deletes an invalid record, and a new node reads them."""
    with one_server_of_each_kind() as quorums, short_directory() as directory:
        for quorum in quorums:
            set_acl(quorum, *RULES)
            admin(quorum, "HSET", f"leader:{CLUSTER}:record-stamps", "history/invalid", "x")

        def all_store(key: str, text: str) -> bool:
            return all(text in str(admin(q, "HGETALL", f"leader:{CLUSTER}:{key}")) for q in quorums)

        urls = [quorum.urls[0].replace("://", f"://agent:{PASSWORD}@") for quorum in quorums]
        with Cluster(directory, Settings(urls, more="[jobs]\nkeep_output = true"), "") as cluster:
            node, tree = cluster.add("a"), CrontabTree(directory / "root")
            tree.write(f"LEADER_SOCKET={node.socket}\n@yearly root leader once backup -- true\n")
            node.environment["LEADER_CRON_ROOT"] = str(tree.root)
            node.start()
            assert run_job(cluster.wait_for_leader(), "backup", 3, b"disk full", gap_ms=45_000) == "yours"
            until(
                lambda: all_store("records", "failed") and all_store("inventories", "backup"),
                "all servers store the record and the inventory",
            )
            reader = cluster.add("b")
            reader.start()
            until(
                lambda: all(map(status_of(reader, "backup").get, ("lines", "has_output"))),
                "the new node has read the record and the inventory",
            )
            assert operate(reader, "backup", "logs")["text"] == "disk full"
        for quorum in quorums:
            assert not admin(quorum, "HEXISTS", f"leader:{CLUSTER}:record-stamps", "history/invalid")
            assert set(denied(quorum)) <= {"pubsub", "pubsub|channels"}


@contextlib.contextmanager
def one_server_of_each_kind() -> Iterator[list[RedisServers]]:
    """Run one server of each installed kind."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(servers(program)) for program in servers_here()]


def try_step_down(node: Node) -> bool:
    """Request a step-down, and return whether it was accepted."""
    try:
        node.client(10).step_down()
    except Refused:
        return False
    return True


def run_in_process(capsys: pytest.CaptureFixture[str], node: Node, *words: str) -> str:
    """Run a command in this process to save startup time, expect success, and return its output."""
    code = main([*words, "--config", str(node.config)])
    said = capsys.readouterr()
    assert code == 0 or words[0] == "doctor", said.out + said.err
    return said.out


@each_server
async def test_every_rule_of_the_minimal_acl_is_needed(program: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """With all rules nothing is denied; without any single one, something is."""
    monkeypatch.setattr(pubsub, "_KEEPALIVE_S", 0.02)
    with servers(program) as quorum:
        set_acl(quorum, *RULES)
        await send_all_request_kinds(quorum)
        assert denied(quorum) == []
        for right in RIGHTS:
            set_acl(quorum, *(rule for rule in RULES if rule != right))
            await send_all_request_kinds(quorum)
            assert denied(quorum), f"nothing needs {right}"


@each_server
async def test_doctor_reports_each_missing_acl_rule(program: str) -> None:
    """It reports exactly the rule that is missing, except HSCAN, which ACLs of earlier releases lack."""
    with servers(program) as quorum:
        for right in RIGHTS:
            set_acl(quorum, *(rule for rule in RULES if rule != right))
            missing = await missing_permissions(quorum.urls[0], PASSWORD, CLUSTER)
            assert missing == ("" if right == "+hscan" else right)


@each_server
async def test_minimal_acl_denies_other_clusters_and_admin_commands(program: str) -> None:
    """Other clusters' keys and channels are also denied from within a script."""
    with servers(program) as quorum:
        admin(quorum, "HSET", "leader:other:nodes", "a", "1")
        set_acl(quorum, *RULES)
        with redis.Redis(
            unix_socket_path=quorum.urls[0].removeprefix("unix://"), username="agent", password=PASSWORD
        ) as client:
            script = client.execute_command(
                "SCRIPT", "LOAD", "return redis.call('HGETALL', 'leader:other:nodes')"
            )
            for command in (
                *(("HGETALL", key) for key in ("leader:other:nodes", f"leader:{CLUSTER}x:nodes", "mine")),
                *(("DEL", "leader:other:nodes"), ("HSET", "leader:other:nodes", "a", "2")),
                *(("PUBLISH", "leader:other:0", ""), ("PUBLISH", "news", "")),
                *(("EVALSHA", script, "0"), ("EVAL", "return 1", "0")),
                *(("FLUSHALL",), ("KEYS", "*"), ("CONFIG", "GET", "*"), ("ACL", "LIST"), ("CLIENT", "LIST")),
                *(("SHUTDOWN", "NOSAVE"), ("REPLICAOF", "NO", "ONE"), ("SCRIPT", "FLUSH"), ("MONITOR",)),
            ):
                with pytest.raises(redis.ResponseError, match=r"(?i)permission|can't access|ACL failure"):
                    client.execute_command(*command)
        assert admin(quorum, "HGETALL", "leader:other:nodes") == {"a": "1"}


async def send_all_request_kinds(quorum: RedisServers) -> None:
    """Send every kind of request that agents and commands use, ignoring refusals."""
    prepare(quorum)
    async with lease_client(second_database(quorum), credentials=AGENT) as hand:
        listening = asyncio.create_task(subscribe_to_cluster(hand.instance, lambda _notice: None))
        await ignore_refusal(hand.send(registration="me"))
        await ignore_refusal(hand.registry())
        await ignore_refusal(take_lease(hand))
        run = RunRecord("report", "nonce", RunState.RUNNING, "n1", "default", 5, 0)
        for call in (
            JobRunsRedisRequest("report", ClaimScheduledRun(holder(5), run, 45_000)),
            JobRunsRedisRequest("report", ReadRuns()),
        ):
            await ignore_refusal(call_jobs(hand.instance, [call], timeout_ns=TIMEOUT_NS))
        await ignore_refusal(read_record_stamps(hand.instance))
        await ignore_refusal(forget_on_server(hand.instance, "nobody", TIMEOUT_NS))
        await eventually(lambda: bool(denied(quorum)) or has_received_ping(quorum))
        listening.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await listening
        await ignore_refusal(purge_server(hand.instance, ["default"], TIMEOUT_NS))


def prepare(quorum: RedisServers) -> None:
    """Fill the job table so that the next job needs an eviction, and reset scripts and statistics."""
    runs = json.dumps([["old", "done", "n1", "default", "5", "0", "0", "0", "0"]])
    with redis.Redis.from_url(second_database(quorum)) as client:
        client.hset(
            f"leader:{CLUSTER}:jobs",
            mapping={f"job{number}": runs for number in range(CLAIM_TABLE_LIMIT.max_jobs)},
        )
        client.script_flush()
        client.config_resetstat()


def has_received_ping(quorum: RedisServers) -> bool:
    """Return whether an idle subscription has sent its keepalive PING."""
    return "cmdstat_ping" in admin(quorum, "INFO", "commandstats")


async def take_lease(hand: LeaseTestClient) -> None:
    """Take the lease, which publishes a notification."""
    seen = await hand.ask(ObserveLease())
    await hand.ask(TakeLease(seen.record.version, holder(5), CONFIGURATION.lease_ms))


async def ignore_refusal(doing: Awaitable[Any]) -> None:
    """Await a request, ignoring a refusal or a missing reply."""
    with contextlib.suppress(RedisRefusalError, RedisNoReplyError):
        await doing
