"""Record the stored formats of the newest release by running its programs. Needs root and takes 30 minutes.

    python -m tests.samples.generate

First add its commit to `VERSIONS` in tests/e2e/released.py. If the release has a new format, extend the
scenario here or in a file beside this one, and the assertions in tests/unit/test_stored_formats*.py and
tests/integration/test_stored_samples.py.
"""

import argparse
import signal
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import redis

from tests.e2e.released import PREVIOUS_RELEASE, Release, install_release
from tests.samples.chain import record_chain
from tests.samples.claiming_lines import record_claiming_lines
from tests.samples.deploy import record_deploy
from tests.samples.installation import record_installation
from tests.samples.job_controls import record_job_controls
from tests.samples.maintenance import record_maintenance
from tests.samples.missing_command import record_missing_command
from tests.samples.outage import record_outage
from tests.samples.recording import read_consistent_files, read_cron_files, read_responses, record_file, run
from tests.samples.replica import record_gvisor, record_replica
from tests.samples.split import record_split
from tests.samples.stored import (
    CHAIN,
    CLAIMING_LINES,
    DEPLOY,
    GVISOR,
    INSTALLATION,
    JOB_CONTROLS,
    MAINTENANCE,
    MISSING_COMMAND,
    OUTAGE,
    PASSWORD,
    REPLICA,
    SAMPLES,
    SERVER_ADDRESS,
    SPLIT,
)
from tests.support.agents import Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import operate, request
from tests.support.polling import until
from tests.support.shell import network, shells

JOBS_SECTION = '[jobs]\nkeep_output = true\non_trouble = ["true"]'
COMMON_CRONTAB = """\
0 3 29 2 * root leader once backup -- true
5 3 29 2 * root leader once export -- true
10 3 29 2 * root leader once sync -- true
15 3 29 2 * root leader once archive -- true
20 3 29 2 * root leader once import -- true
25 3 29 2 * root leader once cleanup --election reports -- true
SHELL=/usr/bin/leader-once
30 3 29 2 * root /bin/true --nightly
"""
"""Lines that are due only on leap days, so that the generator decides when these jobs run."""
SHARED_LINE = "* * * * * root leader once shared -- true\n"
"""The leadership moves away from a silent cron only if a follower's call waits."""
CRONTABS = {
    "a": f"""\
* * * * * root leader once minutely -- true
{SHARED_LINE}{COMMON_CRONTAB}""",
    "b": SHARED_LINE + COMMON_CRONTAB,
}
"""Each node's /etc/cron.d/jobs."""
OBSERVER_CRONTAB = """\
15,45 9-17 1 * 1-5 nobody leader once invoices -- true
@daily root leader once $JOB -- true
"""
AWAITED_RECORDS = ('"is_closed":true', '[["minutely",', '"kind":"missed"')
"""Parts of the records that take minutes to appear: a closed alert, a deferred run and a missed run."""
STEP_TIMEOUT_S = 300

COMMANDS = (
    (0, "once", "backup", "--gap", "1ms", "-c", "true"),
    (3, "once", "backup", "--gap", "1ms", "-c", r"printf 'no such table\n\033[0m' >&2; exit 3"),
    (4, "once", "export", "-c", "seq 2000 >&2; exit 4"),
    (0, "job", "clear", "export"),
    (5, "once", "sync", "-c", "exit 5"),
    (0, "job", "run", "sync"),
    (0, "once", "archive", "--gap", "1ms", "-c", "true"),
    (0, "job", "disable", "archive", "--reason", "moving the storage"),
    (0, "once", "archive", "--gap", "1ms", "-c", "true"),
    (0, "job", "disable", "import", "--for", "1h"),
    (0, "job", "disable", "backup"),
    (0, "job", "enable", "backup"),
    (0, "once", "cleanup", "--election", "reports", "-c", "true"),
)
"""The expected exit code and the arguments of each command that the leader runs."""
SCENARIOS = {
    OUTAGE: record_outage,
    DEPLOY: record_deploy,
    MAINTENANCE: record_maintenance,
    JOB_CONTROLS: record_job_controls,
    SPLIT: record_split,
    REPLICA: record_replica,
    CHAIN: record_chain,
    GVISOR: record_gvisor,
    INSTALLATION: record_installation,
    MISSING_COMMAND: record_missing_command,
    CLAIMING_LINES: record_claiming_lines,
}
"""The scenario that records each subdirectory of the samples."""


def main() -> None:
    """Write the samples of the newest release into a new directory."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.parse_args()
    if (SAMPLES / PREVIOUS_RELEASE).exists():
        parser.error(f"{PREVIOUS_RELEASE} already has samples, which must not change")
    with short_directory() as directory:
        release = install_release(directory)
        files = record_setup(release, directory) | record_cluster(release)
        for subdirectory, record in SCENARIOS.items():
            files |= {f"{subdirectory}/{name}": text for name, text in record(release).items()}
    for name, text in files.items():
        path = SAMPLES / PREVIOUS_RELEASE / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def record_setup(release: Release, directory: Path) -> dict[str, str]:
    """Create a cluster with `leader setup`, and return its files and join token without their secrets."""
    (leader,) = release.command
    with network([SERVER_ADDRESS]) as keeper, shells(keeper, ["a"], directory) as (shell,):

        def output_of(script: str) -> str:
            output, code = shell.run(script)
            assert code == 0, output
            return output

        output_of(f"rm -rf /etc/leader; mkdir /etc/leader; {leader} setup {SERVER_ADDRESS}")
        output_of(f"printf {PASSWORD} > /etc/leader/password")
        output_of("sed -i '/BEGIN PRIVATE/,/END PRIVATE/d' /etc/leader/server.pem")
        names = output_of("ls /etc/leader").split()
        files = {f"setup/{name}": output_of(f"cat /etc/leader/{name}") for name in names}
        return files | {"setup/token": output_of(f"{leader} setup --token")}


def record_cluster(release: Release) -> dict[str, str]:
    """Take two released agents through jobs, alerts and a cron failover, and return their stored data."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        settings = Settings(quorum.urls, "10s", {"default": 200, "reports": 200}, JOBS_SECTION)
        cluster = stack.enter_context(CronCluster(stack.enter_context(short_directory()), settings, quorum))
        a, b = cluster.add("a"), cluster.add("b", replace(settings, elections={"default": 100}))
        for node in (a, b):
            node.program = release.command
            node.write_crontab(CRONTABS[node.name])
        cluster.start(minute_in_s=50)
        a.signal_cron(signal.SIGSTOP)
        if b.leads():
            run(b, 0, "step-down", "--to", "a")
        until(lambda: a.leads() and a.leads("reports"), "a leads both elections")
        for command in COMMANDS:
            run(a, *command)
        assert a.shell(f"{release.programs}/leader-once -c '/bin/true --nightly'").code == 0
        fail_over_and_back(a, b)
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        for text in AWAITED_RECORDS:
            until(lambda text=text: text in record_file(a), f"a stores {text}", STEP_TIMEOUT_S, poll_s=1)
        observer = Node("c", cluster.directory, replace(settings, elections={"default": 0}), cluster.group)
        stack.callback(observer.kill)
        start_observer(observer, release)
        inventory_of(observer, seen_by=a)
        return until(lambda: read_files(a, server), "the records stop changing", poll_s=1)


def fail_over_and_back(a: CronNode, b: CronNode) -> None:
    """Give each field of the cron failover state on a, whose cron hangs, a value other than its default."""
    until(b.leads, "b takes over from the silent cron", STEP_TIMEOUT_S)
    # The choice pins the term only if b already knows of the fault.
    until(lambda: any("did not start" in node["reason"] for node in b.status()["nodes"]), "b sees the fault")
    # A run that is due while the leader lacks its line is deferred in the schedule check, not missed.
    minute = b.time() // MINUTE_S
    until(lambda: (b.time() - 5) // MINUTE_S > minute, "a minute begins while b leads", STEP_TIMEOUT_S)
    run(b, 0, "step-down", "--to", "a")
    until(a.leads, "a leads by the operator's choice")
    run(a, 0, "once", "timer", "-c", "true")


def start_observer(node: Node, release: Release) -> None:
    """Start a node whose inventory has a time zone with offset changes, a finding and a scan error."""
    tree = CrontabTree(node.directory / "root")
    (tree.root / "etc/localtime").symlink_to("/usr/share/zoneinfo/Europe/Berlin")
    tree.write(f"PATH={release.programs}:/usr/bin:/bin\nLEADER_SOCKET={node.socket}\n{OBSERVER_CRONTAB}")
    node.program, node.environment = release.command, {"LEADER_CRON_ROOT": str(tree.root)}
    node.start()


def read_files(node: CronNode, server: redis.Redis) -> dict[str, str] | None:
    """Return the sample files, or None while the records change."""
    jobs = [job["job"] for job in request(node, "/v1/job-status")[1]["jobs"]]
    paths = ["/v1/inventory", "/v1/history", *(f"/v1/job-status/{job}" for job in jobs)]

    def read_api() -> dict[str, Any]:
        return read_responses(node, paths) | {"/v1/jobs/backup/logs": operate(node, "backup", "logs")}

    files = read_consistent_files(node, server, read_api)
    return files and files | read_cron_files(node)


if __name__ == "__main__":
    main()
