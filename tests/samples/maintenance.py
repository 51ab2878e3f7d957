"""The scenario that records the formats of version 0.6 and later: logged runs, a new node and a drain."""

import json
from base64 import b64encode
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import redis

from leader.jobs.run_log.peers import compress
from tests.e2e.released import Release
from tests.samples.outage import STEP_TIMEOUT_S, wait_for_records
from tests.samples.recording import read_consistent_files, read_responses, run
from tests.support.agents import CLUSTER, Settings, quorum_of, short_directory
from tests.support.cron_cluster import CronCluster, CronNode
from tests.support.job_api import request, status_of
from tests.support.polling import until
from tests.support.receivers import WITHOUT_LONG_ALERT_DELAYS
from tests.support.services import wait_for_state

JOBS_SECTION = '[jobs]\nkeep_output = true\nlog_output = true\non_trouble = ["true"]'
CRONTAB = "0 3 29 2 * root leader once only-{node} -- true\n"
REMOVED_LINE = "5 3 29 2 * root leader once db-statistics -- true\n"
"""Its name looks generated."""
SCRIPTS = {
    "db-statistics": "{once} -- echo counted 2>&1 | cat",
    "tolerated": "{once} --alert-after 2 -c 'echo refused; exit 3' 2>&1 | cat",
    "retried": "{once} --retries 1 --retry-delay 0 -c 'echo attempt $LEADER_ATTEMPT; exit 4' 2>&1 | cat",
    "paged": "{once} -- seq 1000 2>&1 | cat",
    "redirected": "{once} -c 'echo data; echo warning >&2' 2>&1 >/dev/null | cat",
    "terminal": "script -qec '{once} -- echo typed' /dev/null",
    "cancelled": """sh -c 'exec {once} --manual -c "sleep 1; kill -INT $$; exec sleep 9"' 2>&1 | cat""",
}
"""The shell script that runs each job."""
UNKNOWN_REQUEST = {"id": "1", "from": "b", "request": {"kind": "unknown"}}
"""It gets an error as its reply."""
SERVICE_WITH_HELPER = 'trap "" TERM; sleep 3600 & trap - TERM; sleep 3600; exit'
"""Its helper outlasts a drain."""


def record_maintenance(release: Release) -> dict[str, str]:
    """Let b join and read the log of a, lose c with a Redis server, drain a, and return the data of a."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        servers = [
            stack.enter_context(redis.Redis.from_url(url, decode_responses=True)) for url in quorum.urls
        ]
        subscriptions = [stack.enter_context(server.pubsub()) for server in servers]
        for subscription in subscriptions:
            subscription.psubscribe(f"leader:{CLUSTER}:*:node:*")
        settings = Settings(quorum.urls, "10s", {"default": 100}, JOBS_SECTION)
        cluster = stack.enter_context(CronCluster(stack.enter_context(short_directory()), settings, quorum))
        a, b = cluster.add("a"), cluster.add("b")
        c = cluster.add("c", replace(settings, elections={"default": 0}))
        a.write_crontab(REMOVED_LINE, "removed")
        start_node(a, release)
        run_jobs(a, release)
        start_node(b, release)
        servers[0].publish(f"leader:{CLUSTER}:0:node:a", b64encode(compress(UNKNOWN_REQUEST)))
        files = read_log_of_peer(b) | {"peer-messages.json": read_messages(subscriptions)}
        a.remove_crontab("removed")
        start_node(c, release)
        wait_for_records(a, '"named"', '"kind":"drift"')
        run(b, 0, "pause")
        c.kill()
        quorum.kill(2)
        wait_for_records(a, '"kind":"no-spare"', '"note":')
        start_drain(a)
        read_api = partial(read_responses, a, ["/v1/runs", "/v1/services"])
        until(
            lambda: '"drain"' in servers[0].hget(f"leader:{CLUSTER}:about", "a"), "a drains", STEP_TIMEOUT_S
        )
        read_files = partial(read_consistent_files, a, servers[0], read_api)
        return files | until(read_files, "the records stop changing", poll_s=1)


def start_node(node: CronNode, release: Release) -> None:
    """Start cron and the released agent, with a job that only this node has."""
    node.clock.set_ahead(0)
    node.program = release.python, "-P", "-c", WITHOUT_LONG_ALERT_DELAYS
    node.write_crontab(CRONTAB.format(node=node.name))
    node.start_cron()
    node.start()


def run_jobs(node: CronNode, release: Release) -> None:
    """Leave each kind of logged output, and a manual run that Ctrl-C has ended."""
    until(lambda: node.leads() and status_of(node, "db-statistics"), "a leads", STEP_TIMEOUT_S)
    for job, script in SCRIPTS.items():
        assert node.shell(script.format(once=f"{release.programs}/leader once {job}")).code == 0


def read_log_of_peer(node: CronNode) -> dict[str, str]:
    """Wait until a new node has copied the run log, and return what it prints for each job's output."""
    until(lambda: len(request(node, "/v1/runs")[1]["runs"]) == len(SCRIPTS), "b lists all runs")
    until(lambda: not request(node, "/v1/runs")[1]["is_copying"], "b has copied the log", STEP_TIMEOUT_S)
    printed = {job: node.run("job", "logs", job, "--run", "last").output for job in SCRIPTS}
    return {"output.json": json.dumps(printed, indent=1) + "\n"}


def read_messages(subscriptions: list[redis.client.PubSub]) -> str:
    """Return the channel and text of each message between the agents so far, as JSON."""
    messages = [
        (message["channel"], message["data"])
        for subscription in subscriptions
        for message in iter(partial(subscription.get_message, timeout=1), None)
        if message["type"] == "pmessage"
    ]
    return json.dumps(messages, indent=1) + "\n"


def start_drain(node: CronNode) -> None:
    """Leave a drain that waits for a process of one service, while another service is failing."""
    node.begin("run", "--service", "worker", "--grace", "100ms", "--", "sh", "-c", SERVICE_WITH_HELPER)
    wait_for_state(node, "running")
    node.begin("run", "--service", "broken", "--", "false")
    wait_for_records(node, '"kind":"service-down"')
    node.begin("pause", "--drain", "--timeout", "1h")
    until(lambda: "sleep (pid" in str(request(node, "/v1/services")), "the helper is left", STEP_TIMEOUT_S)
