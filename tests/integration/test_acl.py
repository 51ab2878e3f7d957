"""The rights that an agent's user needs: just these are enough for everything, and none of them is too many.

Servers note each command that they deny: what is asked here is that there is such a note, or none.
"""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Iterator
from typing import Any

import pytest
import redis

from leader.claims.runs import (
    MAX_JOBS,
    ClaimScheduledRun,
    JobRunsRedisRequest,
    ReadRuns,
    RunRecord,
    RunState,
)
from leader.cli.main import main
from leader.demo.local_servers import LocalRedisServers
from leader.doctor.probe import MissingAclPermissions, find_missing_permissions
from leader.election.rules.calls import ObserveLease, TakeLease
from leader.election.wire import ClusterRedisKeyspace
from leader.errors import Refused
from leader.redis_client import pubsub
from leader.redis_client.connection import RedisConnection
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
from leader.redis_client.error_replies import MINIMAL_ACL
from leader.redis_client.problems import RedisNoReplyError, RedisRefusalError
from leader.redis_client.resolver import CachingDnsResolver
from tests.integration.instances_on_servers import (
    CONFIGURATION,
    PROGRAMS,
    TIMEOUT_NS,
    LeaseTestClient,
    admin,
    holder,
    lease_client,
    servers,
)
from tests.support.agents import CLUSTER, Cluster, Node, Settings, short_directory
from tests.support.inventories import CrontabTree
from tests.support.job_api import operate, run_job, status_of
from tests.support.polling import WAIT_TIMEOUT_S, eventually, until
from tests.support.servers import servers_here

each_server = pytest.mark.parametrize("program", PROGRAMS)

RULES = MINIMAL_ACL.format(cluster=CLUSTER).split()
RIGHTS = [rule for rule in RULES if rule[0] in "~&+"]
PASSWORD = "pw"
AGENT = RedisCredentials("agent", PASSWORD)


def allow(quorum: LocalRedisServers, *rules: str) -> None:
    """Let the agent's user have these rights and no others, and the server's notes be empty."""
    admin(quorum, "ACL", "SETUSER", "agent", "reset", "on", f">{PASSWORD}", *rules)
    admin(quorum, "ACL", "LOG", "RESET")


def denied(quorum: LocalRedisServers) -> list[str]:
    """What the server has denied since: commands, keys and channels."""
    return [str(entry["object"]) for entry in admin(quorum, "ACL", "LOG")]


def second_database(quorum: LocalRedisServers) -> str:
    """The server's URL, with a database that has to be selected."""
    return f"{quorum.urls[0]}?db=1"


def test_agents_and_commands_need_no_right_beyond_the_line(capsys: pytest.CaptureFixture[str]) -> None:
    """On a server of each kind: two agents, a job, a hand-over, the doctor, the quorum's look, its purge."""
    with one_of_each() as quorums, short_directory() as directory:
        for quorum in quorums:
            allow(quorum, *RULES)
        urls = [second_database(quorum).replace("://", f"://agent:{PASSWORD}@") for quorum in quorums]
        with Cluster(directory, Settings(urls), "ab") as cluster:
            leader = cluster.settle(len(urls))
            (other,) = cluster.others(leader)
            with leader.client(10).once("report") as tick:
                assert tick is not None
            until(lambda: has_stepped_down(leader), "the other one is able to follow")
            cluster.wait_for_leader(other_than=leader)
            found = json.loads(command(capsys, leader, "doctor", "--json", "--socket", str(leader.socket)))
            assert not {"instance-rights", "instance-no-permission"} & {
                one["code"] for one in found["findings"]
            }
            assert command(capsys, other, "quorum").count("keeps generation 1 (lease") == len(urls)
            assert "report" in str(other.client(WAIT_TIMEOUT_S).jobs())
            for node in (leader, other):
                until(lambda node=node: not any(node.problems().values()), "all servers respond")
                assert node.stop() == 0
            assert command(capsys, other, "quorum", "--purge").count(" keys removed") == len(urls)
        for quorum in quorums:
            with redis.Redis.from_url(second_database(quorum)) as client:
                assert client.dbsize() == 0
            assert set(denied(quorum)) <= {"pubsub", "pubsub|channels"}, (
                "a node alone looks for others, if it may"
            )


def test_records_and_inventories_need_no_further_right() -> None:
    """Each kind of server stores them and deletes an invalid record, and a new node reads them."""
    with one_of_each() as quorums, short_directory() as directory:
        for quorum in quorums:
            allow(quorum, *RULES)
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
            until(lambda: all_store("records", "failed") and all_store("inventories", "backup"), "all store")
            reader = cluster.add("b")
            reader.start()
            until(lambda: all(map(status_of(reader, "backup").get, ("lines", "has_output"))), "both are read")
            assert operate(reader, "backup", "logs")["text"] == "disk full"
        for quorum in quorums:
            assert not admin(quorum, "HEXISTS", f"leader:{CLUSTER}:record-stamps", "history/invalid")
            assert set(denied(quorum)) <= {"pubsub", "pubsub|channels"}


@contextlib.contextmanager
def one_of_each() -> Iterator[list[LocalRedisServers]]:
    """A server of each kind, all at once."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(servers(program)) for program in servers_here()]


def has_stepped_down(node: Node) -> bool:
    """Whether it has handed over, now that it was asked to."""
    try:
        node.client(10).step_down()
    except Refused:
        return False
    return True


def command(capsys: pytest.CaptureFixture[str], node: Node, *words: str) -> str:
    """What a command says, run in this process, which saves its start; it must have found nothing wrong."""
    code = main([*words, "--config", str(node.config)])
    said = capsys.readouterr()
    assert code == 0 or words[0] == "doctor", said.out + said.err
    return said.out


@each_server
async def test_each_right_of_the_line_is_used(program: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """With all of them nothing is denied; without any single one, something is."""
    monkeypatch.setattr(pubsub, "_KEEPALIVE_S", 0.02)
    with servers(program) as quorum:
        allow(quorum, *RULES)
        await do_everything(quorum)
        assert denied(quorum) == []
        for right in RIGHTS:
            allow(quorum, *(rule for rule in RULES if rule != right))
            await do_everything(quorum)
            assert denied(quorum), f"nothing needs {right}"


@each_server
async def test_the_doctor_misses_each_right_of_the_line(program: str) -> None:
    """Just the one that is not there, as the rule that grants it."""
    with servers(program) as quorum:
        for right in RIGHTS:
            allow(quorum, *(rule for rule in RULES if rule != right))
            assert (await missing(quorum)).rules == right


@each_server
async def test_what_is_not_the_clusters_is_out_of_reach(program: str) -> None:
    """Other clusters' keys and channels, also from within a script, and commands that rule a server."""
    with servers(program) as quorum:
        admin(quorum, "HSET", "leader:other:nodes", "a", "1")
        allow(quorum, *RULES)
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


async def do_everything(quorum: LocalRedisServers) -> None:
    """All that agents and commands do at an instance, each whether or not the one before was allowed."""
    prepare(quorum)
    async with lease_client(second_database(quorum), credentials=AGENT) as hand:
        listening = asyncio.create_task(hand.instance.listen(lambda _notice: None))
        await tried(hand.send(registration="me"))
        await tried(hand.registry())
        await tried(take(hand))
        run = RunRecord("report", "nonce", RunState.RUNNING, "n1", "default", 5, 0)
        for call in (
            JobRunsRedisRequest("report", ClaimScheduledRun(holder(5), run, 45_000)),
            JobRunsRedisRequest("", ReadRuns()),
        ):
            await tried(hand.instance.call_jobs([call], timeout_ns=TIMEOUT_NS))
        await tried(hand.instance.forget("nobody", TIMEOUT_NS))
        await eventually(lambda: bool(denied(quorum)) or has_been_probed(quorum))
        listening.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await listening
        await tried(hand.instance.purge(["default"], TIMEOUT_NS))


def prepare(quorum: LocalRedisServers) -> None:
    """So many jobs that the next one has to look for room, no script, and no connection that was probed."""
    runs = json.dumps([["old", "done", "n1", "default", "5", "0", "0", "0", "0"]])
    with redis.Redis.from_url(second_database(quorum)) as client:
        client.hset(f"leader:{CLUSTER}:jobs", mapping={f"job{number}": runs for number in range(MAX_JOBS)})
        client.script_flush()
        client.config_resetstat()


def has_been_probed(quorum: LocalRedisServers) -> bool:
    """Whether a connection that listens was found quiet, and asked."""
    return "cmdstat_ping" in admin(quorum, "INFO", "commandstats")


async def take(hand: LeaseTestClient) -> None:
    """Win an election there, which is published."""
    seen = await hand.ask(ObserveLease())
    await hand.ask(TakeLease(seen.record.version, holder(5), CONFIGURATION.lease_ms))


async def tried(doing: Awaitable[Any]) -> None:
    """Wait for it, whether or not it is allowed."""
    with contextlib.suppress(RedisRefusalError, RedisNoReplyError):
        await doing


async def missing(quorum: LocalRedisServers) -> MissingAclPermissions:
    """What the agent's user lacks there, as the doctor finds out."""
    link = RedisConnection(RedisEndpoint.from_url(quorum.urls[0], AGENT), CachingDnsResolver("", 0), 1.0)
    await link.open()
    try:
        return await find_missing_permissions(
            link, ClusterRedisKeyspace(CLUSTER, "a", 0, CONFIGURATION), ["default"]
        )
    finally:
        link.abort()
