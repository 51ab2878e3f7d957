"""The scenario that records the formats of version 0.7 and later: waits, a slow run and `disable --all`."""

import json
from contextlib import ExitStack
from functools import partial

import redis

from tests.e2e.released import Release
from tests.samples.outage import STEP_TIMEOUT_S, wait_for_records
from tests.samples.recording import read_consistent_files, read_responses, run
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.gated_jobs import GatedJob, stored_records
from tests.support.polling import until

JOBS_SECTION = '[jobs]\non_trouble = ["true"]'
CRONTAB = "0 3 29 2 * root leader once listed --lock db --needs dump --rerun 6h --slow-after 30m -- true\n"
JOBS = ("report", "archive", "dump", "upload", "index", "cancelled", "orphan")
COMMANDS = (
    (0, "once", "report", "--overlap=wait", "--slow-after=never", "--", "true"),
    (3, "once", "archive", "-c", "exit 3"),
    (75, "once", "orphan", "--needs=archive", "--", "true"),
    (0, "job", "disable", "archive", "--reason=under repair"),
    *((0, "once", job, "--", "true") for job in ("upload", "index")),
)
"""The expected exit code and the arguments of each command."""


def record_job_controls(release: Release) -> dict[str, str]:
    """Disable all jobs during a slow run, let two exempt jobs wait for it, and return the data of node a."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s", more=JOBS_SECTION)
        cluster = stack.enter_context(Cluster(stack.enter_context(short_directory()), settings, "", quorum))
        a, b = cluster.add("a"), cluster.add("b")
        for node in (a, b):
            node.program = release.command
            install_crontab(node, CRONTAB)
            node.start()
            until(a.leads, "a leads", STEP_TIMEOUT_S)
        for command in COMMANDS:
            run(a, *command)
        GatedJob(a, "dump", "--lock=db", "--rerun=6h", "--slow-after=1s", "--max-run=2h").wait_until_started()
        until(
            lambda: '"deliveries":{"' in str(stored_records(a, "slow-runs")),
            "the alert is delivered",
            STEP_TIMEOUT_S,
            poll_s=1,
        )
        disable_all(a)
        for job, option in (("upload", "--needs=dump"), ("index", "--lock=db")):
            run(a, 0, "job", "enable", job)
            GatedJob(a, job, option, "--gap=1ms").wait_until_waiting()
        wait_for_records(a, '"blocker":"dump"')
        read_api = partial(read_responses, a, [f"/v1/job-status/{job}" for job in JOBS])
        files = until(
            partial(read_consistent_files, a, server, read_api), "the records stop changing", poll_s=1
        )
        a.stop()  # since version 0.8, this holds the lock of the dump
        return files | {"stopped-tickets.json": json.dumps(stored_records(b, "run-tickets"))}


def disable_all(node: Node) -> None:
    """Cancel a waiting run with the switch. The record file also keeps a version in which it is off."""
    cancelled = GatedJob(node, "cancelled", "--lock=db")
    cancelled.wait_until_waiting()
    run(node, 0, "job", "disable", "--all")
    assert cancelled.wait() == 0
    run(node, 0, "job", "enable", "--all")
    run(node, 0, "job", "disable", "--all", "--for=2h", "--reason=database upgrade")
