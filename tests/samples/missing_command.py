"""The scenario that records the formats of version 0.9 and later: a leader loses its `leader` command."""

import shutil
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import redis

from tests.e2e.released import Release
from tests.samples.recording import read_consistent_files, read_responses, record_file, run
from tests.support.agents import Settings, quorum_of, short_directory
from tests.support.cron_cluster import CronCluster
from tests.support.polling import until

CRONTAB = "0 3 29 2 * root leader is-leader && /bin/true\n"
STEP_TIMEOUT_S = 480
"""The node hands over after a minute without its command, and the alert follows five minutes later."""


def record_missing_command(release: Release) -> dict[str, str]:
    """Delete the command of the leader a, and return that node's data once the alert is raised."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s", {"default": 200}, '[jobs]\non_trouble = ["true"]')
        cluster = stack.enter_context(CronCluster(stack.enter_context(short_directory()), settings, quorum))
        a, b = cluster.add("a"), cluster.add("b", replace(settings, elections={"default": 100}))
        programs = cluster.directory / "programs"
        programs.mkdir()
        for name in ("leader", "leader-python"):
            shutil.copy(release.programs / name, programs)
        a.program, b.program = (str(programs / "leader"),), release.command
        for node in (a, b):
            node.write_crontab(CRONTAB)
        if cluster.start() is b:
            run(b, 0, "step-down", "--force", "--to", "a")
        until(a.leads, "a leads")
        shutil.rmtree(programs)
        until(b.leads, "b takes over", STEP_TIMEOUT_S, poll_s=1)
        for text in ('"kind":"command-missing"', '"deliveries":{"'):
            until(lambda text=text: text in record_file(a), f"a stores {text}", STEP_TIMEOUT_S, poll_s=1)
        read_api = partial(read_responses, a, ["/v1/history", "/v1/problems"])
        read_files = partial(read_consistent_files, a, server, read_api)
        return until(read_files, "the records stop changing", poll_s=1)
