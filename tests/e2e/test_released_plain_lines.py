"""Crontabs with only `is-leader` lines, under real cron, on a current node and one of the previous release.

Both nodes have an alert command. No notification may be sent twice, and none about a run that has started.
"""

import json
import shutil
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from tests.e2e.released import PREVIOUS_RELEASE, shared_release
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import term_of
from tests.support.cron_cluster import (
    MINUTE_S,
    PROGRAMS,
    CronCluster,
    CronNode,
    cron_cluster,
    needs_cron_cluster,
)
from tests.support.job_api import problem_kinds, request
from tests.support.polling import until
from tests.support.receivers import ALERT_TIMEOUT_S

pytestmark = [pytest.mark.slow, pytest.mark.needs("git"), needs_cron_cluster, pytest.mark.timeout(1200)]

LINES = {
    "root": "* * * * * root leader is-leader && record root\n",
    "nobody": "* * * * * nobody leader is-leader && record nobody\n",
    "cd": "* * * * * root cd /tmp && leader is-leader && record cd\n",
}
"""Each job's line in /etc/cron.d. Version 0.8 covers only the first."""
ALL_JOBS, UNCOVERED_JOBS, OTHER_USERS_JOBS = tuple(LINES), ("nobody", "cd"), ("nobody",)
MID_MINUTE_S = 25
"""No line is due then, and the leader has confirmed the minute."""
JUST_BEFORE_DUE_S = -2.5
QUIET_MINUTES = 3
"""Longer than a node needs to settle, to raise a report and to send it, or to take it over from another."""


@dataclass
class PlainCluster:
    """The nodes `old` and `new`, whose crons run the same jobs every minute."""

    cluster: CronCluster
    jobs: tuple[str, ...]
    old: CronNode
    new: CronNode

    def start(self, leader: CronNode) -> None:
        """Start both crons and this node's agent, and wait until it leads."""
        self.cluster.skip_to_minute(40)
        for node in (self.old, self.new):
            node.start_cron()
        leader.start()
        until(leader.leads, f"{leader} leads")

    def join(self, node: CronNode) -> int:
        """Start the second agent, and return the first minute that both agents see."""
        node.start()
        self.cluster.settle()
        return self.cluster.next_minute()

    def wait_minutes(self, count: int) -> int:
        """Wait until that many minutes have begun and their jobs have started. Return the last one."""
        minute = self.cluster.next_minute() + count - 1
        self.cluster.sleep_until(minute, MID_MINUTE_S)
        return minute

    def hand_over(self, leader: CronNode) -> None:
        """Step down just before the jobs are due, unless this node's version would not wait for them."""
        (successor,) = self.cluster.others(leader)
        if leader is self.new or "root" in self.jobs:
            self.cluster.sleep_until(self.cluster.next_minute(), JUST_BEFORE_DUE_S)
        result = leader.run("step-down", "--to", successor.name, within_s=MINUTE_S)
        assert result.code == 0, result
        until(successor.leads, f"{successor} leads")

    def crash_before_due_time(self, leader: CronNode) -> int:
        """Kill the leader's cron and agent, and return the minute whose runs are lost."""
        (successor,) = self.cluster.others(leader)
        assert leader.leads()
        minute = self.cluster.next_minute()
        self.cluster.sleep_until(minute, -1)
        leader.stop_cron()
        leader.kill()
        until(successor.leads, f"{successor} takes over")
        return minute

    def restart(self, node: CronNode) -> None:
        """Start the cron and the agent of a crashed node, when no line is due."""
        self.wait_minutes(1)
        node.start_cron()
        self.join(node)

    def notifications(self) -> list[str]:
        """Return the text of each notification that either node has sent."""
        return (self.cluster.directory / "notifications").read_text().split("\0")[:-1]

    def reported_job_counts(self, node: CronNode) -> list[int]:
        """Return the number of jobs in each report of uncertain runs that this node has made."""
        reports = request(node, "/v1/uncertain-runs")[1]["reports"]
        return [len(report["jobs"]) for report in reports if report["successor"] == node.name]

    def results(self) -> set[str]:
        """Return the outcomes and leaders of the last runs, as the current node knows them."""
        results = request(self.new, "/v1/annotations")[1]["is_leader_results"]
        return {f"{result['outcome']} {result['node']}".strip() for result in results}

    def assert_each_run_started_once(self, first_minute: int, lost_minute: int = 0) -> None:
        """Check all minutes up to the current one. In `lost_minute`, no job must have started."""
        expected = [each for each in range(first_minute, self.cluster.next_minute()) if each != lost_minute]
        for job in self.jobs:
            assert [run.minute for run in self.cluster.runs(job) if run.minute >= first_minute] == expected, (
                job
            )

    def assert_notified_of_lost_runs(self, count: int) -> None:
        """Check that there were that many notifications about lost runs, and no others."""
        texts = self.notifications()
        assert ["may not have run" in text for text in texts] == [True] * count, (texts, self.cluster.logs())

    def assert_healthy_and_silent(self) -> None:
        """Check that no node has reported anything."""
        self.assert_notified_of_lost_runs(0)
        assert self.reported_job_counts(self.old) == self.reported_job_counts(self.new) == []
        health = self.new.query("health")
        assert health.code == 0, health


@pytest.fixture
def plain(jobs: tuple[str, ...], tmp_path_factory: pytest.TempPathFactory) -> Iterator[PlainCluster]:
    """Provide the cluster, in which nothing has started. The lines of `old` call the released `leader`."""
    release = shared_release(tmp_path_factory, PREVIOUS_RELEASE)
    with cron_cluster(names="") as cluster:
        notifications = cluster.directory / "notifications"
        notifications.touch()
        command = f"printf '%s\\0' \"$LEADER_TEXT\" >> {notifications}"
        more = f"[jobs]\non_trouble = {json.dumps([command])}"
        cluster.settings = replace(cluster.settings, lease="10s", more=more)
        seed_released_lease(cluster.quorum)
        old, new = cluster.add("old", programs=release.programs), cluster.add("new")
        old.program = release.command
        for node in (old, new):
            node.write_crontab("".join(LINES[job] for job in jobs))
        yield PlainCluster(cluster, jobs, old, new)


@pytest.mark.parametrize("jobs", [ALL_JOBS, UNCOVERED_JOBS], ids="-".join)
def test_runs_lost_with_a_released_leader_get_one_notification_and_a_warning(plain: PlainCluster) -> None:
    """The current node reports all lines. The released one repeats nothing after its return."""
    old, new = plain.old, plain.new
    plain.start(old)
    first_minute = plain.join(new)
    plain.wait_minutes(1)
    lost_minute = plain.crash_before_due_time(old)
    until(plain.notifications, "the loss is reported", ALERT_TIMEOUT_S)
    plain.restart(old)
    plain.wait_minutes(QUIET_MINUTES)

    plain.assert_each_run_started_once(first_minute, lost_minute)
    assert (plain.reported_job_counts(old), plain.reported_job_counts(new)) == ([], [len(plain.jobs)])
    plain.assert_notified_of_lost_runs(1)
    assert problem_kinds(new) == ["lost-runs"] * len(plain.jobs)
    assert new.query("health").code == 1


@pytest.mark.parametrize("jobs", [ALL_JOBS, OTHER_USERS_JOBS], ids="-".join)
def test_runs_lost_with_a_current_leader_are_reported_at_most_once(plain: PlainCluster) -> None:
    """The released node reports only the line that it covers, and runs the others too.

    When the current node leads again, it must not report the minutes in between as unconfirmed.
    """
    old, new = plain.old, plain.new
    plain.start(new)
    first_minute = plain.join(old)
    plain.wait_minutes(1)
    lost_minute = plain.crash_before_due_time(new)
    plain.wait_minutes(1)
    plain.restart(new)
    plain.wait_minutes(1)
    plain.hand_over(old)
    plain.wait_minutes(QUIET_MINUTES)

    plain.assert_each_run_started_once(first_minute, lost_minute)
    reports = int("root" in plain.jobs)
    assert (plain.reported_job_counts(old), plain.reported_job_counts(new)) == ([1] * reports, [])
    plain.assert_notified_of_lost_runs(reports)
    assert problem_kinds(new) == ["lost-runs"] * reports
    assert new.query("health").code == reports


@pytest.mark.parametrize("jobs", [ALL_JOBS, UNCOVERED_JOBS], ids="-".join)
def test_planned_handovers_in_both_directions_lose_and_report_nothing(plain: PlainCluster) -> None:
    """The released node leads for two minutes. It confirms only some lines, so no job has a result then."""
    plain.start(plain.new)
    first_minute = plain.join(plain.old)
    plain.wait_minutes(1)
    for leader, minutes in ((plain.new, 2), (plain.old, QUIET_MINUTES)):
        assert leader.leads()
        assert plain.results() == ({"led new"} if leader is plain.new else set())
        plain.hand_over(leader)
        plain.wait_minutes(minutes)
    assert plain.results() == {"led new"}
    plain.assert_each_run_started_once(first_minute)
    plain.assert_healthy_and_silent()


@pytest.mark.parametrize("jobs", [OTHER_USERS_JOBS], ids="-".join)
def test_released_leader_keeps_leading_if_all_lines_are_another_users(plain: PlainCluster) -> None:
    """It counts none of its own lines, so it must not learn that the upgraded node has some."""
    old = plain.old
    plain.start(old)
    first_minute, term = plain.cluster.next_minute(), term_of(old)
    plain.join(plain.new)
    plain.wait_minutes(1 + QUIET_MINUTES)
    assert (old.leads(), term_of(old)) == (True, term)
    plain.assert_each_run_started_once(first_minute)
    plain.assert_healthy_and_silent()


@pytest.mark.parametrize("jobs", [("root",)], ids="-".join)
def test_released_node_takes_over_from_one_without_its_command_and_keeps_leading(plain: PlainCluster) -> None:
    """The current node has the higher priority, so the released one would otherwise hand back."""
    old, new, programs = plain.old, plain.new, plain.cluster.directory / "programs"
    programs.mkdir()
    for name in ("leader", "leader-python"):
        shutil.copy(PROGRAMS / name, programs)
    new.program = (str(programs / "leader"),)
    for node, priority in ((old, 100), (new, 200)):
        node.configure(replace(node.settings, elections={"default": priority}, more="preempt = true"))
    plain.start(new)
    plain.join(old)
    shutil.rmtree(programs)
    until(old.leads, "the released node takes over", 2 * MINUTE_S)
    term = term_of(old)
    plain.wait_minutes(QUIET_MINUTES)
    assert (old.leads(), term_of(old)) == (True, term)
