"""One real agent on real servers, in a cluster whose other nodes are emulated.

An emulated node is only an entry in the registry: a copy of the agent's own, as a candidate with the same
crontab. That is all that the agent and the screens know of a follower, and it costs almost no CPU time.
"""

import json
import shutil
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from threading import Event

from redis import Redis

from leader.base.clock import wall_ms
from leader.election.wire import registration_digest
from leader.redis_client.keyspace import ClusterRedisKeyspace
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_document, inventory_of
from tests.support.job_api import run_job
from tests.support.polling import until
from tests.support.processes import running

LEASE_S = 10
REGISTRATION_INTERVAL_S = LEASE_S / 3
START_TIMEOUT_S = 12 * LEASE_S


def host_name(number: int) -> str:
    """Return a name like those of AWS. Their length matters, since some responses repeat them."""
    return f"ip-10-0-{1 + number // 200}-{10 + number % 200}.eu-west-1.compute.internal"


def plain_lines(count: int) -> str:
    """Return crontab lines with `leader is-leader`, which are not due during a benchmark."""
    programs = "python manage.py task-{}", "php /srv/bin/console app:task-{}", "/srv/bin/task-{}"
    return "".join(
        f"0 1 29 2 * root leader is-leader && {programs[number % len(programs)].format(number)}\n"
        for number in range(count)
    )


@contextmanager
def emulated_cluster(
    program: tuple[str, ...], nodes: int, crontab: str, *, servers: int = 3, elections: int = 1
) -> Iterator[Node]:
    """Yield the leader of a cluster of this size, once each job has a run and all nodes are known."""
    names = ["default", *(f"queue-{number}" for number in range(1, elections))]
    with ExitStack() as stack:
        quorum, directory = stack.enter_context(quorum_of(servers)), stack.enter_context(short_directory())
        settings = Settings(quorum.urls, f"{LEASE_S}s", dict.fromkeys(names, 100), node=host_name(0))
        node = stack.enter_context(Cluster(directory, settings, "")).add("agent")
        node.name, node.program = host_name(0), program
        node.environment["LEADER_CONFIG"] = str(node.config)
        install_crontab(node, crontab)
        # The agent recognizes a cron daemon by its name. Without one, no node would be healthy.
        (directory / "cron").symlink_to(str(shutil.which("sleep")))
        stack.enter_context(running([directory / "cron", "1h"]))
        node.start()
        until(lambda: all(map(node.leads, names)), "the agent leads", START_TIMEOUT_S, poll_s=0.5)
        for line in inventory_of(node)["lines"]:
            assert run_job(node, line["job"]) == "yours"
        stack.enter_context(emulated_followers(node, [host_name(number) for number in range(1, nodes)]))
        until(
            lambda: sum(bool(each["inventory"]) for each in inventory_document(node)["nodes"]) == nodes,
            "the agent knows the crontabs of all nodes",
            START_TIMEOUT_S,
            poll_s=1,
        )
        yield node


@contextmanager
def emulated_followers(leader: Node, names: Sequence[str]) -> Iterator[None]:
    """Keep these nodes registered on all servers during the block."""
    stopped = Event()

    def register_until_stopped() -> None:
        with ExitStack() as stack:
            urls = leader.settings.urls
            servers = [stack.enter_context(Redis.from_url(url, decode_responses=True)) for url in urls]
            while not stopped.is_set():
                for server in servers:
                    register_followers(server, leader.name, names)
                stopped.wait(REGISTRATION_INTERVAL_S)

    with ThreadPoolExecutor(1) as pool:
        registering = pool.submit(register_until_stopped)
        try:
            yield
        finally:
            stopped.set()
        registering.result()  # the figures are invalid if the followers have fallen silent


def register_followers(server: Redis, leader: str, names: Sequence[str]) -> None:
    """Write what one heartbeat of each follower would write into a server's registry."""
    keyspace = ClusterRedisKeyspace(CLUSTER, leader, 0)
    entry = json.loads(server.hget(keyspace.about_key, leader))
    entry["roles"] = dict.fromkeys(entry["roles"], "candidate")
    texts = {name: json.dumps(entry | {"incarnation": f"{number:016x}"}) for number, name in enumerate(names)}
    stamps = {name: f"{wall_ms()}:{registration_digest(text)}" for name, text in texts.items()}
    server.pipeline().hset(keyspace.about_key, mapping=texts).hset(
        keyspace.nodes_key, mapping=stamps
    ).execute()
