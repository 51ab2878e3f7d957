"""The scenario that records the formats of version 0.3 and later: late runs, stopped runs and node faults."""

import json
import time
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import redis

from leader.base.durations import MILLISECOND_NS
from tests.e2e.released import Release
from tests.samples.recording import read_consistent_files, read_responses, record_file, run
from tests.support.agents import CLUSTER, Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode
from tests.support.job_api import request, status_of
from tests.support.polling import until
from tests.support.receivers import WITHOUT_LONG_ALERT_DELAYS

AGENT = f"""
from leader.jobs.catch_up import service
service.LEAVE_TIMEOUT_NS //= 60
{WITHOUT_LONG_ALERT_DELAYS}"""
"""The released agent with shorter delays, which change no format."""
JOBS_SECTION = '[jobs]\non_trouble = ["echo unreachable >&2; exit 7"]'
CRONTAB = """\
PATH={programs}:/usr/bin:/bin
0 3 29 2 * root leader is-leader && /bin/true
5 3 29 2 * root leader once refused --no-such-option -- true
SHELL={programs}/leader-once
{backup.tm_min} {backup.tm_hour} * * * root LEADER_JOB=backup LEADER_CATCH_UP=6h; /bin/true
{report.tm_min} {report.tm_hour} * * * root LEADER_JOB=report LEADER_CATCH_UP=2h; /bin/true
"""
"""Both daily runs are missed. The launcher starts backup late, and is not called again for report."""
OBSOLETE_LINE = "10 3 29 2 * root leader once obsolete -- true\n"
RETIRED_LINE = "12 3 29 2 * root leader once retired -- true\n"
"""It is removed just before the clocks skip ahead, so the line history keeps it as unchecked."""
UNRESOLVED_LINE = "15 3 29 2 * root leader once $JOB -- true\n"
NEWER_CRONTAB = """\
LEADER_RETRIES=2
20 3 29 2 * root leader once differing -- echo {node}
25 3 29 2 * nobody leader once denied -- true
"""
"""The first job's commands differ by their digests, and the second raises an alert."""
COMMANDS = (
    (0, "once", "obsolete", "--", "true"),
    (0, "once", "retried", "--retries", "2", "--retry-delay", "0", "-c", "[ $LEADER_ATTEMPT = 3 ]"),
    (3, "once", "retried", "--gap", "1ms", "-c", "exit 3"),
    (75, "once", "limited", "--max-run", "1s", "--", "sleep", "600"),
    (0, "once", "forced", "--force", "--", "true"),
)
"""The expected exit code and the arguments of each command that the leader runs."""
JOBS = ("backup", "report", "obsolete", "retried", "limited", "forced", "stopped")
API_PATHS = (
    "/v1/inventory",
    "/v1/catch-up",
    *(f"/v1/{route}/{job}" for route in ("job-status", "job-attempts", "job-trend") for job in JOBS),
    "/v1/annotations",
    "/v1/services",
)
STEP_TIMEOUT_S = 240


def record_outage(release: Release) -> dict[str, str]:
    """Take two released agents through missed runs and faults, and return the stored data of node a."""
    with ExitStack() as stack:
        # Node entries list the servers' addresses, which for Unix sockets would be local paths.
        quorum = stack.enter_context(quorum_of(3, transport="tcp"))
        server = stack.enter_context(redis.Redis.from_url(quorum.urls[0], decode_responses=True))
        settings = Settings(quorum.urls, "10s", {"default": 200}, JOBS_SECTION)
        cluster = stack.enter_context(CronCluster(stack.enter_context(short_directory()), settings, quorum))
        a, b = cluster.add("a"), cluster.add("b", replace(settings, elections={"default": 100}))
        minute = cluster.next_minute() + 10
        backup, report = (time.localtime(due * MINUTE_S) for due in (minute, minute + 10))
        crontab = CRONTAB.format(programs=release.programs, backup=backup, report=report)
        for node in (a, b):
            node.program = release.python, "-P", "-c", AGENT
            node.write_crontab(crontab)
            node.write_crontab(OBSOLETE_LINE, "obsolete")
            node.write_crontab(RETIRED_LINE, "retired")
            node.write_crontab((release.source / "packaging/cron/leader-catch-up").read_text(), "launcher")
        if cluster.start() is b:
            run(b, 0, "step-down", "--force", "--to", "a")
        until(a.leads, "a leads")
        wait_for_records(a, "line-history/", "schedule-checks/")
        run_jobs(a)
        wait_for_records(a, "owed-lines/")
        mute_alerts(a)
        for node in (a, b):
            node.write_crontab(NEWER_CRONTAB.format(node=node.name), "newer")
        for node in (a, b):
            node.remove_crontab("obsolete")
        wait_for_records(a, "removed-jobs/", "cron-failover-checks/")
        miss_runs(cluster, minute)
        a.config.write_text(f"no_such_key = 1\n{a.config.read_text()}")
        wait_for_records(a, '"kind":"config-refused"', '"kind":"user-refused"')
        pins = fail_service(a, b)
        cause_node_faults(a, b)
        read_files = partial(read_consistent_files, a, server, partial(read_responses, a, API_PATHS))
        files = until(read_files, "the records stop changing", poll_s=1)
        return files | pins | record_lost_majority(cluster) | {"stamps.json": read_stamps(a)}


def wait_for_records(node: Node, *texts: str) -> None:
    """Wait until the node's file of shared records contains each text."""
    for text in texts:
        until(lambda text=text: text in record_file(node), f"{node} stores {text}", STEP_TIMEOUT_S, poll_s=1)


def run_jobs(node: CronNode) -> None:
    """Leave runs that were retried, forced, ended by their time limit and stopped by an operator."""
    until(lambda: status_of(node, "obsolete"), "the crontabs are scanned", STEP_TIMEOUT_S)
    for command in COMMANDS:
        run(node, *command)
    guard = node.begin("once", "stopped", "--", "sleep", "600")
    until(lambda: status_of(node, "stopped")["recent"] == ["running"], "the job runs")
    run(node, 0, "job", "stop", "stopped")
    guard.wait(STEP_TIMEOUT_S)


def mute_alerts(node: CronNode) -> None:
    """Leave a cancelled mute of the cluster and an active mute of one job."""
    run(node, 0, "mute", "--for", "2h", "--reason", "patch day")
    run(node, 0, "mute", "--off")
    run(node, 0, "mute", "forced", "--for", "3d", "--reason", "known fault")


def miss_runs(cluster: CronCluster, minute: int) -> None:
    """Miss both daily runs while cron is down, and start the first one late."""
    a, b = cluster.nodes.values()

    def skip_until_startable(job: str, due_minute: int) -> None:
        cluster.skip_to_minute(20, at_least=due_minute + 4)

        def is_startable() -> bool:
            runs = request(a, "/v1/catch-up")[1]["missed_runs"]
            return [(run["job"], run["obstacle"]) for run in runs] == [(job, "")]

        until(is_startable, f"{job} may start late", STEP_TIMEOUT_S)

    for node in (b, a):
        node.stop_cron()
        node.remove_crontab("retired")
    skip_until_startable("backup", minute)
    run(a, 0, "job", "catch-up", "--timeout=20s")
    wait_for_records(a, '"kind":"late-start"')
    skip_until_startable("report", minute + 10)
    wait_for_records(a, "start-reports/a", "start-reports/b")


def fail_service(a: CronNode, b: CronNode) -> dict[str, str]:
    """Leave a failing service on a, and its alert. Return the file of the operator's choice of that node."""
    a.begin("run", "--service", "worker", "--", "false")
    wait_for_records(a, '"kind":"service-down"')
    run(a, 0, "step-down", "--force", "--to", "b")
    until(b.leads, "b leads")
    run(b, 0, "step-down", "--force", "--to", "a")
    pins = a.directory / "service-pins.json"
    return {f"runtime/{pins.name}": until(lambda: pins.exists() and pins.read_text(), "a saves the choice")}


def cause_node_faults(a: CronNode, b: CronNode) -> None:
    """Make the scan of b incomplete, let b leave, and step the clock of a."""
    b.write_crontab(UNRESOLVED_LINE, "unresolved")
    wait_for_records(a, '"kind":"scan-incomplete"', '"kind":"undelivered"')
    b.kill()

    def start_record() -> dict:
        return json.loads((a.state / f"starts-{CLUSTER}.json").read_text())

    until(lambda: any(left_ms for *_, left_ms in start_record()["candidates"]), "b has left", STEP_TIMEOUT_S)
    a.clock.step(2 * MINUTE_S)
    until(lambda: start_record()["clock_stepped_ms"] and a.leads(), "a notes the step", STEP_TIMEOUT_S)


def record_lost_majority(cluster: CronCluster) -> dict[str, str]:
    """Return the file that a writes after a call without a majority."""
    a = cluster.nodes["a"]
    for index in (1, 2):
        cluster.quorum.kill(index)
    until(a.denies_leadership, "a loses the lease")
    run(a, 75, "once", "report", "--wait", "1s", "--", "true")
    file = a.state / "unconfirmed-misses.json"
    until(file.exists, "the miss is saved")
    assert a.stop() == 0
    return {f"state/{file.name}": file.read_text()}


def read_stamps(node: CronNode) -> str:
    """Return the launcher's stamps as JSON, since git keeps no modification times."""
    stamps = {
        f"var/lib/leader-catch-up/{file.name}": file.stat().st_mtime_ns // MILLISECOND_NS
        for file in (node.machine.directory / "lib/leader-catch-up").glob("*:*")
    }
    return json.dumps(stamps, indent=1) + "\n"
