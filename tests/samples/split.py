"""A scenario for the formats of version 0.7 and later: a second start, deleted output and a long drain."""

from contextlib import ExitStack
from functools import partial

import redis

from tests.e2e.released import Release
from tests.samples.maintenance import JOBS_SECTION, read_messages
from tests.samples.outage import STEP_TIMEOUT_S, wait_for_records
from tests.samples.recording import read_consistent_files, read_responses, run
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.gated_jobs import stored_records
from tests.support.polling import until
from tests.support.receivers import WITHOUT_LONG_ALERT_DELAYS
from tests.support.redis_servers import RedisServers
from tests.support.services import wait_for_state

AGENT = f"""
from leader.jobs.service_failover import policy
policy.MAX_DRAINED_NS //= 60
{WITHOUT_LONG_ALERT_DELAYS}"""
"""The released agent with shorter delays, which change no format."""
CRONTAB = "0 3 29 2 * root leader once pay --gap 1h -- true\n"


def record_split(release: Release) -> dict[str, str]:
    """Let two leaders start one run, delete a job's output, drain a, and return the data of a."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(1, transport="tcp"))
        settings = Settings(quorum.urls, "10s", more=JOBS_SECTION)
        cluster = stack.enter_context(Cluster(stack.enter_context(short_directory()), settings, "", quorum))
        a, b = cluster.add("a"), cluster.add("b")
        for node in (a, b):
            node.program = release.python, "-P", "-c", AGENT
            install_crontab(node, CRONTAB)
        start_twice(a, b, quorum)
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        files = delete_output(a, server)
        start_long_drain(a)
        until(
            lambda: '"is_drained":true' in server.hget(f"leader:{CLUSTER}:about", "a"),
            "a reports the stopped service",
            STEP_TIMEOUT_S,
        )
        wait_for_records(a, '"kind":"service-down"')
        read_api = partial(read_responses, a, ["/v1/job-status/pay", "/v1/services"])
        read_files = partial(read_consistent_files, a, server, read_api)
        return files | until(read_files, "the records stop changing", poll_s=1)


def start_twice(a: Node, b: Node, quorum: RedisServers) -> None:
    """Run a job on b, and again on a, after the only server has lost its data while b is down."""

    def start_as_leader(node: Node) -> None:
        node.start()
        until(node.leads, f"{node} leads", STEP_TIMEOUT_S)
        wait_for_records(node, "alert-baseline/")

    start_as_leader(a)  # a node reports nothing from before the time at which its alerts began
    assert a.stop() == 0
    start_as_leader(b)
    run(b, 0, "once", "pay", "--gap=1h", "--", "true")
    assert b.stop() == 0
    quorum.restart(0, keep_data=False)
    start_as_leader(a)
    run(a, 0, "once", "pay", "--gap=1h", "--", "true")
    b.start()
    until(
        lambda: '"deliveries":{"' in str(stored_records(a, "second-starts")),
        "the second start is reported",
        STEP_TIMEOUT_S,
        poll_s=1,
    )


def delete_output(node: Node, server: redis.Redis) -> dict[str, str]:
    """Delete the output of one of two failed jobs, and return the messages that confirm it."""
    for job in ("leaky", "kept"):
        run(node, 3, "once", job, "-c", f"echo output of {job} >&2; exit 3")
        wait_for_records(node, f"output/{job}:")
    with server.pubsub() as subscription:
        subscription.psubscribe(f"leader:{CLUSTER}:*:node:*")
        run(node, 0, "job", "logs", "leaky", "--delete")
        return {"peer-messages.json": read_messages([subscription])}


def start_long_drain(node: Node) -> None:
    """Leave a drain that has stopped one service, and waits for another that ignores SIGTERM."""
    node.begin("run", "--service", "worker", "--", "sleep", "3600")
    wait_for_state(node, "running")
    started = node.directory / "stubborn.started"
    node.begin("run", "--service", "stubborn", "--", "sh", "-c", f'trap "" TERM; : > {started}; sleep 3600')
    until(started.exists, "the second service runs")
    node.begin("pause", "--drain", "--timeout", "1h")
