"""A scenario for the formats of version 0.10 and later: claiming lines, a forgotten node and a copy."""

import shutil
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import redis

from tests.e2e.released import Release
from tests.samples.outage import STEP_TIMEOUT_S, wait_for_records
from tests.samples.recording import read_consistent_files, read_responses, run
from tests.support.agents import Settings, quorum_of, short_directory
from tests.support.cron_cluster import CronCluster, CronNode
from tests.support.inventories import inventory_of
from tests.support.job_api import status_of
from tests.support.polling import until

NAMED_JOB = "db-statistics"
"""This name looks generated."""
CRONTAB = f"""\
* * * * * root leader is-leader && /bin/true
0 3 29 2 * root leader is-leader && /bin/echo purge
5 3 29 2 * root LEADER_JOB={NAMED_JOB} leader is-leader && /bin/echo count
"""
OTHER_CLUSTER = "staging"


def record_claiming_lines(release: Release) -> dict[str, str]:
    """Run and miss a line, disable two others, forget b, and return the data of a and of its copy."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s", {"default": 100}, '[jobs]\non_trouble = ["true"]')
        cluster = stack.enter_context(CronCluster(stack.enter_context(short_directory()), settings, quorum))
        a, b = (cluster.add(name, programs=release.programs) for name in "ab")
        for node in (a, b):
            node.program = release.command
            node.write_crontab(CRONTAB)
        if cluster.start() is b:
            run(b, 0, "step-down", "--force", "--to", "a")
        until(a.leads, "a leads")
        jobs = minutely, purge, _ = [line["job"] for line in inventory_of(a)["lines"]]
        for job in (purge, NAMED_JOB):
            run(a, 0, "job", "disable", job)
        wait_for_records(a, "disabled-lines/", "candidates/")
        until(lambda: "ended" in status_of(a, minutely)["recent"], "a run ends", STEP_TIMEOUT_S)
        for node in (a, b):
            node.stop_cron()
        wait_for_records(a, '"kind":"missed"')
        assert b.stop() == 0
        until(lambda: a.run("forget", "b").code == 0, "a forgets b", STEP_TIMEOUT_S, poll_s=1)
        wait_for_records(a, "forgotten-nodes/")
        read_api = partial(read_responses, a, [f"/v1/job-status/{job}" for job in jobs])
        read_files = partial(read_consistent_files, a, server, read_api)
        files = until(read_files, "the records stop changing", poll_s=1)
        lines = {"runtime/leader.sock.lines": (a.directory / "leader.sock.lines").read_text()}
        return files | lines | {"copy/origin.json": record_moved_copy(a, b)}


def record_moved_copy(source: CronNode, copy: CronNode) -> str:
    """Start a node on the state of another, then in another cluster, and return the file of its origin."""
    origin = copy.state / "origin.json"
    shutil.copy(source.state / origin.name, origin)
    copy.start()
    until(lambda: f'"source":"{source.name}"' in origin.read_text(), "the node knows that it is a copy")
    for node in (copy, source):  # the move is saved only once no node of the former cluster runs
        assert node.stop() == 0
    copy.configure(replace(copy.settings, cluster=OTHER_CLUSTER))
    copy.start()
    until(lambda: OTHER_CLUSTER in origin.read_text(), "the node knows that it has moved", STEP_TIMEOUT_S)
    return origin.read_text()
