"""A scenario for the formats of version 0.8 and later: a broken chain, and alerts that are only logged."""

from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import redis

from tests.e2e.released import Release
from tests.samples.outage import STEP_TIMEOUT_S, wait_for_records
from tests.samples.recording import read_consistent_files, read_responses, run
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.gated_jobs import GatedJob, final_state
from tests.support.polling import until
from tests.support.receivers import WITHOUT_LONG_ALERT_DELAYS

UNSUPPORTED_AGENT = """
import leader
leader.__version__ = "0.1.0"
from leader.__main__ import main
main()
"""
"""The released agent with the first release's version number, so that its peers take it for too old."""
JOBS = ("dump", "upload", "healed", "export")


def record_chain(release: Release) -> dict[str, str]:
    """Break a chain, cancel a rerun, add two unusable nodes, and return the data of node a.

    No node has a crontab or an alert command.
    """
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(
            quorum_of(1, transport="tcp", options=("--bind", "127.0.0.1", "127.0.0.2"))
        )
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s")
        cluster = stack.enter_context(Cluster(stack.enter_context(short_directory()), settings, "", quorum))
        a = cluster.add("a")
        a.program = release.python, "-P", "-c", WITHOUT_LONG_ALERT_DELAYS
        a.start()
        until(a.leads, "a leads", STEP_TIMEOUT_S)
        wait_for_records(a, "alert-baseline/")
        break_chain(a)
        cancel_rerun(a)

        old = cluster.add("old", replace(settings, elections={"default": 0}))
        old.program = release.python, "-P", "-c", UNSUPPORTED_AGENT
        old.start()
        moved = cluster.add(
            "moved", replace(settings, urls=[quorum.urls[0].replace("127.0.0.1", "127.0.0.2")])
        )
        moved.program = release.command
        moved.start()
        until(
            lambda: "moved-server" in str(server.hget(f"leader:{CLUSTER}:about", "moved")),
            "the server rejects the node that has another URL for it",
            STEP_TIMEOUT_S,
        )
        wait_for_records(a, '"kind":"old-version"', '"is_closed":true')
        read_api = partial(read_responses, a, [f"/v1/job-status/{job}" for job in JOBS])
        read_files = partial(read_consistent_files, a, server, read_api)
        return until(read_files, "the records stop changing", poll_s=1)


def break_chain(node: Node) -> None:
    """Leave an open alert about a job whose parent is disabled, and one that has ended."""
    run(node, 0, "once", "dump", "--gap=1ms", "--", "true")
    run(node, 0, "job", "disable", "dump")
    run(node, 0, "once", "dump", "--gap=1ms", "--", "true")
    run(node, 75, "once", "upload", "--needs=dump", "--", "true")
    run(node, 3, "once", "healed", "--gap=1ms", "-c", "exit 3")
    wait_for_records(node, '"variant":"not-started"', '"kind":"failed"')
    run(node, 0, "once", "healed", "--gap=1ms", "--", "true")


def cancel_rerun(node: Node) -> None:
    """Leave a stop request for an interrupted run."""
    job = GatedJob(node, "export", "--rerun=6h")
    job.wait_until_started()
    job.guard.terminate()
    assert final_state(node, "export") == "interrupted"
    run(node, 0, "job", "stop", "export")
