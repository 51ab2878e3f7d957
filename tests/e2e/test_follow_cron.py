"""Leadership follows cron, with real cron daemons on three nodes and a line under each guard."""

import json
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.e2e.released import RELEASES_WITH_RECORDS, install_release
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.support import schemas
from tests.support.agents import term_of
from tests.support.cron_cluster import CronCluster, CronNode, RecordedRun, cron_cluster, needs_cron_cluster
from tests.support.polling import until

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(400)]

CRONTAB = """\
* * * * * root leader is-leader && record plain
SHELL=/usr/bin/leader-once
* * * * * root record once
"""
NO_LINES = "no crontab on a has a job of election default"
NO_DAEMON = "cron is not running on a"
READY_S = 30
"""With the first election, long enough for the leader to have seen the others ready for 30 s."""
HANDOVER_S = 20
"""Longer than a hand-over takes to begin."""


@contextmanager
def ranked_cluster(crontab: str = CRONTAB, more: str = "") -> Iterator[CronCluster]:
    """Yield nodes a, b and c with the default lease, descending priorities and quick preemption."""
    with cron_cluster(crontab, lease="10s", more=f'preempt = true\npreempt_delay = "5s"\n{more}') as cluster:
        for node, priority in zip(cluster.nodes.values(), (300, 200, 100), strict=True):
            node.configure(replace(cluster.settings, elections={"default": priority}))
        try:
            yield cluster
        except AssertionError as error:
            error.add_note(cluster.logs())
            raise


def start(cluster: CronCluster) -> list[CronNode]:
    """Start the nodes and return them once a leads and the others could take over."""
    cluster.start(minute_in_s=15)
    ready_at = cluster.time() + READY_S
    until(cluster.nodes["a"].leads, "a leads", READY_S)
    time.sleep(max(0, ready_at - cluster.time()))
    return list(cluster.nodes.values())


def document(node: CronNode, command: str) -> dict:
    """Return a command's JSON output, checked against its schema."""
    options = () if command == "doctor" else LONG_TIMEOUT
    output = json.loads(node.run(command, "--json", *options, within_s=60).output)
    schemas.check(output, command)
    return output


def findings(node: CronNode, code: str) -> str:
    """Return the text of the doctor's findings with this code."""
    return " ".join(found["what"] for found in document(node, "doctor")["findings"] if found["code"] == code)


def wait_for_status(node: CronNode, text: str) -> None:
    """Wait until the status gives this reason for some node."""
    until(
        lambda: any(text in entry["reason"] for entry in node.status()["nodes"]), f"status has {text!r}", 40
    )


def assert_runs(cluster: CronCluster, minute: int, node: CronNode, jobs: str = "plain once") -> None:
    """Check that the jobs run on this node in this minute, and that no run was ever repeated."""
    cluster.sleep_until(minute, 5)
    for job in jobs.split():
        until(lambda job=job: RecordedRun(minute, node.name) in cluster.runs(job), f"{node} runs {job}", 30)
        minutes = [run.minute for run in cluster.runs(job)]
        assert len(minutes) == len(set(minutes))


def assert_cause_is_shown(node: CronNode, cause: str) -> None:
    """Check that status, history and doctor name the cause."""
    assert cause in [entry["reason"] for entry in document(node, "status")["nodes"]]
    ended = document(node, "history")["leaderships"][1]
    assert (ended["node"], ended["cause"], ended["reason"]) == ("a", "unfit", cause)
    assert findings(node, "node-cron-not-ready") == cause
    for command in (["status"], ["status", "default"], ["history"]):
        assert cause in " ".join(node.run(*command, *LONG_TIMEOUT).output.split())


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        pytest.param(CronNode.stop_cron, NO_DAEMON, id="dead cron"),
        pytest.param(CronNode.remove_crontab, NO_LINES, id="missing crontab"),
    ],
)
def test_leadership_moves_to_node_with_working_cron(
    fault: Callable[[CronNode], object], cause: str, figures: Callable[[str], None]
) -> None:
    """The higher priority wins the leadership back only after the repair. A trial command blocks nothing."""
    with ranked_cluster() as cluster:
        a, b, c = start(cluster)
        assert a.shell("leader once trial -- true").code == 0
        fault(a)
        began = cluster.time()
        until(b.leads, "b takes over", 2 * HANDOVER_S)
        figures(f"from the fault to the new leader ({cause}): {cluster.time() - began:.1f} s")
        term, minute = term_of(b), cluster.next_minute()
        time.sleep(HANDOVER_S)
        assert_runs(cluster, minute, b)
        assert_cause_is_shown(c, cause)
        assert term_of(b) == term
        a.write_crontab(CRONTAB)
        if not a.cron_runs:
            a.start_cron()
        until(a.leads, "a leads again", 60)


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        pytest.param(CronNode.stop_cron, NO_DAEMON, id="dead cron"),
        pytest.param(CronNode.remove_crontab, NO_LINES, id="missing crontab"),
        pytest.param(lambda node: node.signal_cron(signal.SIGSTOP), "cron on a did not", id="hung cron"),
    ],
)
def test_is_leader_run_lost_before_handover_is_reported(fault, cause):
    """The `once` run of the same minute is saved."""
    with ranked_cluster() as cluster:
        a, b, c = start(cluster)
        minute = cluster.next_minute()
        cluster.sleep_until(minute, -1)
        fault(a)
        assert_runs(cluster, minute, b, "once")
        assert minute not in [run.minute for run in cluster.runs("plain")]
        report = f"(/etc/cron.d/jobs:1) may not have run: {cause}"
        b.wait_for_log(report)
        until(lambda: report in " ".join(c.run("history").output.split()), "a follower shows the report")
        assert cluster.logs().count("scheduled jobs may not have run") == 1


def test_hung_cron_loses_no_once_run() -> None:
    """The hung node stays last across a reload, until a minute after its cron calls again."""
    with ranked_cluster() as cluster:
        a, b, c = start(cluster)
        a.signal_cron(signal.SIGSTOP)
        minute = cluster.next_minute()
        assert_runs(cluster, minute, b, "once")
        a.reload()
        assert_runs(cluster, minute + 1, b)
        assert_cause_is_shown(c, "cron on a did not start a due job of election default")
        a.stop_cron()
        a.start_cron()
        until(a.leads, "a leads again", 160)


def test_node_without_crontab_ranks_last_unless_operator_chooses_it() -> None:
    """The choice warns, and outlasts a reload and the shutdown of the node where it was made."""
    with ranked_cluster() as cluster:
        a, b, c = cluster.nodes.values()
        a.remove_crontab()
        cluster.start()
        wait_for_status(b, NO_LINES)
        until(b.leads, "b leads", 2 * READY_S)
        ended = b.run("step-down", "--to", "a", within_s=40)
        assert ended.code == 0
        assert NO_LINES in ended.stderr
        b.stop()
        wait_for_status(c, "an operator chose it")
        a.reload()
        time.sleep(READY_S + 10)
        assert a.leads()
        assert NO_LINES in findings(c, "leader-cron-not-ready")


def test_routine_cron_changes_do_not_move_leadership() -> None:
    """Restart cron, replace the crontab, deploy a changed line leader last, and call a job on a follower."""
    with ranked_cluster() as cluster:
        a, b, c = start(cluster)
        term = term_of(a)
        a.stop_cron()
        time.sleep(4)
        a.start_cron()
        time.sleep(8)
        a.remove_crontab()
        time.sleep(5)
        a.write_crontab(CRONTAB)
        b.shell("leader once manual --wait 1s -- record manual")
        for node in (c, b):
            node.write_crontab(CRONTAB.replace("record once", "record once v2"))
        assert_runs(cluster, cluster.next_minute(), a)
        time.sleep(HANDOVER_S)
        a.write_crontab(CRONTAB.replace("record once", "record once v2"))
        assert_runs(cluster, cluster.next_minute(), a)
        time.sleep(HANDOVER_S)
        assert (term_of(a), cluster.runs("manual")) == (term, [])


def test_leader_without_cron_jobs_stays_when_cron_stops() -> None:
    """An unprivileged user's crontab on a follower does not count, even with the leader's cron stopped."""
    with ranked_cluster(crontab="") as cluster:
        cluster.nodes["c"].machine.add_for_user("nobody", "* * * * * leader is-leader && record plain\n")
        a, _, _ = start(cluster)
        term = term_of(a)
        a.stop_cron()
        time.sleep(HANDOVER_S)
        assert term_of(a) == term
        assert not any(entry["reason"] for entry in a.status()["nodes"])


def test_follow_cron_can_be_turned_off() -> None:
    """The leader stays without a cron daemon."""
    with ranked_cluster(more="follow_cron = false") as cluster:
        a, _, _ = start(cluster)
        a.stop_cron()
        time.sleep(HANDOVER_S)
        assert a.leads()


def test_cron_handover_is_blocked_by_other_work_and_reason_is_shown() -> None:
    """Each blocker is shown in turn: a guard, a timer's job and hooks."""
    with ranked_cluster() as cluster:
        a, b, _ = start(cluster)
        term = term_of(a)
        guarded = a.begin(
            "run", "--", "sh", "-c", "record guarded; until test -e /run/done; do sleep 1; done"
        )
        until(lambda: cluster.runs("guarded"), "the guarded command starts")
        a.stop_cron()
        wait_for_status(b, "`leader run`")
        a.shell("leader once timer --gap 1s -- true")
        time.sleep(HANDOVER_S)  # the interval of the timer, which then counts as recurring for a minute
        a.shell("leader once timer --gap 1s -- touch /run/done")
        guarded.wait(30)
        wait_for_status(b, "has never called (timer)")
        a.configure(replace(a.settings, more='on_gained = ["true"]'))
        a.reload()
        wait_for_status(b, "hooks")
        assert NO_DAEMON in findings(b, "leader-cron-not-ready")
        assert term_of(a) == term


def test_older_candidate_blocks_cron_handover_instead_of_flapping(tmp_path: Path) -> None:
    """A 0.1 agent would hand the leadership straight back. It moves once that agent is gone."""
    release = install_release(tmp_path, "c08ba84")
    with ranked_cluster() as cluster:
        cluster.nodes["b"].program = release.command
        a, b, c = start(cluster)
        term = term_of(a)
        a.stop_cron()
        wait_for_status(c, "older version")
        time.sleep(HANDOVER_S)
        assert term_of(a) == term
        b.stop()
        until(c.leads, "c takes over", 2 * HANDOVER_S)


@pytest.mark.parametrize("commit", RELEASES_WITH_RECORDS)
def test_cron_failover_works_to_and_from_a_released_agent(commit: str, tmp_path: Path) -> None:
    """Each version reads the other's cron readiness and its reason for the hand-over."""
    release = install_release(tmp_path, commit)
    with ranked_cluster() as cluster:
        cluster.nodes["b"].program = release.command
        a, b, c = start(cluster)
        a.stop_cron()
        until(b.leads, "the released agent takes over", 2 * HANDOVER_S)
        wait_for_status(b, NO_DAEMON)
        b.stop_cron()
        until(c.leads, "the released agent hands over", 2 * HANDOVER_S)
        wait_for_status(c, "cron is not running on b")


@pytest.mark.parametrize("commit", [RELEASES_WITH_RECORDS[0], RELEASES_WITH_RECORDS[-1]])
def test_hung_cron_hands_over_to_a_released_agent(commit: str, tmp_path: Path) -> None:
    """An agent of version 0.2 announces no calls, so its crontab is the evidence."""
    release = install_release(tmp_path, commit)
    with ranked_cluster() as cluster:
        cluster.nodes["b"].program = release.command
        a, b, _ = start(cluster)
        a.signal_cron(signal.SIGSTOP)
        assert_runs(cluster, cluster.next_minute(), b, "once")
