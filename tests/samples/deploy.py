"""The scenario that records the formats of version 0.5 and later: a deploy breaks a service and crontabs."""

import json
import os
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import redis

from tests.e2e.released import Release
from tests.samples.outage import STEP_TIMEOUT_S, wait_for_records
from tests.samples.recording import read_consistent_files, read_cron_files, read_responses
from tests.support.agents import Settings, quorum_of, short_directory
from tests.support.cron_cluster import CronCluster, CronNode
from tests.support.inventories import inventory_of
from tests.support.polling import until
from tests.support.receivers import WITHOUT_LONG_ALERT_DELAYS
from tests.support.services import wait_for_state

JOBS_SECTION = '[jobs]\non_trouble = ["true"]'
OLD_CRONTAB = "0 3 29 2 * root leader once backup -- true\n"
NEW_CRONTAB = "0 4 29 2 * root leader once archive -- true\n"
IGNORED_CRONTAB = "5 3 29 2 * root leader once ignored -- true\n"
UNGUARDED_CRONTAB = """\
SHELL=/usr/bin/leader-once
SHELL=/bin/sh
10 3 29 2 * root LEADER_JOB=unguarded; /bin/true
"""


def record_deploy(release: Release) -> dict[str, str]:
    """Let a service move from a to b, break the crontabs of b, and return the stored data of node b."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s", {"default": 100}, JOBS_SECTION)
        cluster = stack.enter_context(CronCluster(stack.enter_context(short_directory()), settings, quorum))
        a, b = cluster.add("a"), cluster.add("b")
        for node in (a, b):
            # On a clock that is ahead of the file times, each change would seem to precede cron's start.
            node.clock.set_ahead(0)
            node.program = release.python, "-P", "-c", WITHOUT_LONG_ALERT_DELAYS
            node.write_crontab(OLD_CRONTAB)
        for node in (a, b):  # b's cron must start clearly after its file was written
            node.start_cron()
            node.start()
            until(a.leads, "a leads", STEP_TIMEOUT_S)
        b.begin("run", "--service", "worker", "--", "sleep", "3600")
        wait_for_state(b, "waiting")
        a.begin("run", "--service", "worker", "--", "sh", "-c", "exit 3")
        wait_for_records(b, "candidates/", '"kind":"service-moved"')
        break_crontabs(b)
        read_files = partial(read_consistent_files, b, server, partial(read_responses, b, ["/v1/services"]))
        files = until(read_files, "the records stop changing", poll_s=1)
        return files | read_cron_files(b) | {"service-locks.json": read_service_locks(b)}


def break_crontabs(node: CronNode) -> None:
    """Leave a change that cron overlooks, a file that it ignores, and a line that has lost its guard."""
    directory, staged = node.machine.directory / "cron.d", node.machine.directory / "new-jobs"
    staged.write_text(NEW_CRONTAB)
    staged.chmod(0o644)
    os.utime(staged, ns=((directory / "jobs").stat().st_mtime_ns,) * 2)
    staged.replace(directory / "jobs")
    node.write_crontab(IGNORED_CRONTAB, "ignored")
    (directory / "ignored").chmod(0o666)
    node.write_crontab(UNGUARDED_CRONTAB, "unguarded")
    until(lambda: len(inventory_of(node)["findings"]) == 3, "the scan finds each fault", STEP_TIMEOUT_S)
    wait_for_records(node, '"kind":"crontab"')


def read_service_locks(node: CronNode) -> str:
    """Return the first and last locked byte of each directory as JSON, since git can store no lock."""
    (private,) = (node.directory / "service-locks").iterdir()
    rows = [line.split() for line in Path("/proc/locks").read_text().splitlines() if "OFDLCK" in line]
    locks = {}
    for directory in (node.directory, private):
        inode = directory.stat().st_ino
        (byte_range,) = (
            [int(first), int(last)] for *_, file, first, last in rows if file.endswith(f":{inode}")
        )
        locks[str(directory.relative_to(node.directory))] = byte_range
    return json.dumps(locks, indent=1) + "\n"
