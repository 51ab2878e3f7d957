"""The scenario that records the formats of `leader cron`, from version 0.7 on, and those of a rerun."""

import json
import os
from contextlib import ExitStack, closing, suppress
from functools import partial
from time import gmtime

import psutil
import redis

from leader.base.clock import wall_ms
from leader.base.durations import MILLISECOND_NS, MINUTE_MS
from tests.e2e.released import Release
from tests.samples.outage import wait_for_records
from tests.samples.recording import read_consistent_files, read_responses
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.gvisor import SOCKET, Sandbox
from tests.support.polling import until
from tests.support.replicas import replica_group

CRONTAB = "{due.tm_min} {due.tm_hour} * * * LEADER_JOB=dump LEADER_RERUN=6h sleep 3600\n"
START_TIMEOUT_S = 420
"""The line is due three minutes after the start, and its rerun about two minutes after the interruption."""


def record_replica(release: Release) -> dict[str, str]:
    """Interrupt a run, stop the replica during the rerun, and return its data while it waits for that."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s", more='[jobs]\non_trouble = ["true"]')
        cluster = stack.enter_context(Cluster(stack.enter_context(short_directory()), settings, "", quorum))
        node = cluster.add("a")
        scheduler = start_scheduler(node, release)
        first_run = wait_for_command(scheduler)
        next(parent for parent in reversed(first_run.parents()) if parent.name() == "leader-once").terminate()
        wait_for_records(node, '"interrupted"')
        stack.callback(wait_for_command(scheduler).kill)
        wait_for_records(node, "leader.late-", '"rerun-active"')
        files = read_scheduler_files(node, release)
        scheduler.terminate()
        until(lambda: '"exiting"' in server.hget(f"leader:{CLUSTER}:about", "a"), "the replica is exiting")
        read_api = partial(read_responses, node, ["/v1/job-status/dump"])
        read_files = partial(read_consistent_files, node, server, read_api)
        return files | until(read_files, "the records stop changing", poll_s=1)


def start_scheduler(node: Node, release: Release) -> psutil.Process:
    """Start `leader cron` early enough for the run of its line to be owed (rule R12)."""
    crontab = node.directory / "crontab"
    crontab.write_text(CRONTAB.format(due=gmtime((wall_ms() + 3 * MINUTE_MS) // 1000)))
    # The crontab's path is stored, and must not be a local one.
    enter = f'mount --bind {node.directory} /srv && exec env -u LEADER_CRON_ROOT "$@"'
    node.command_prefix, node.program = ("unshare", "--mount", "sh", "-c", enter, "sh"), release.command
    node.environment = {
        "LEADER_CONFIG": str(node.config),
        "PATH": f"{release.programs}:{os.defpath}",
        "TZ": "UTC",
    }
    return psutil.Process(node.begin("cron", "/srv/crontab", output=node.log_file).pid)


def wait_for_command(scheduler: psutil.Process) -> psutil.Process:
    """Wait until the job's command runs, and return its process."""

    def find_command() -> psutil.Process | None:
        with suppress(psutil.NoSuchProcess):  # a scan of the crontab has just ended
            return next((each for each in scheduler.children(recursive=True) if each.name() == "sleep"), None)

    return until(find_command, "the job starts", START_TIMEOUT_S, poll_s=1)


def read_scheduler_files(node: Node, release: Release) -> dict[str, str]:
    """Return the scheduler's file with the paths of a container, and the times of the launcher's stamps."""
    text = (node.directory / "leader.sock.cron").read_text()
    text = text.replace(str(node.directory), "/run/leader").replace(str(release.programs), "/usr/local/bin")
    stamps = {
        str(file.relative_to(node.directory)): file.stat().st_mtime_ns // MILLISECOND_NS
        for file in node.directory.glob("leader.sock.stamps-*/*:*")
    }
    return {"runtime/leader.sock.cron": text, "stamps.json": json.dumps(stamps, indent=1) + "\n"}


def record_gvisor(release: Release) -> dict[str, str]:
    """Return the scheduler's file under gVisor, where it has the working directory from version 0.8 on."""
    with replica_group() as group:
        group.environment["PATH"] = f"{release.programs}:{os.defpath}"
        (group.app / "crontab").write_text("0 3 29 2 * LEADER_JOB=dump true\n")
        with closing(Sandbox(group, "a", ("cron", "crontab"))) as sandbox:
            until(lambda: "crontabs scanned" in sandbox.log, "the agent has started", START_TIMEOUT_S)
            text = sandbox.run("cat", f"{SOCKET}.cron").stdout
    text = text.replace(str(group.app), "/srv").replace(str(release.programs), "/usr/local/bin")
    return {"runtime/leader.sock.cron": text}
