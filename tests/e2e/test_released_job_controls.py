"""Locks, parents and `job disable --all` beside the previous release."""

import json
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.e2e.mixed_cluster import MixedCluster, hand_over, output_of
from tests.e2e.released import Release, shared_release
from tests.integration.long_leases import LONG_LEASE_S, unstarted_cluster
from tests.support import processes
from tests.support.agents import Node, ProcessResult
from tests.support.example_jobs import install_crontab
from tests.support.gated_jobs import GatedJob, final_state
from tests.support.job_api import problem_kinds, run_job, status_of
from tests.support.polling import always, until

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs("git", "root"), pytest.mark.timeout(720)]
CURRENT_PROGRAMS = Path(sys.executable).parent
RAN = ProcessResult(0, "ran\n")
LEAP_DAY = "0 3 29 2 * root"


@pytest.fixture
def release(tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Install the previous release."""
    return shared_release(tmp_path_factory)


@pytest.fixture
def mixed(release: Release) -> Iterator[MixedCluster]:
    """Provide a node of each version, whose agents have not started."""
    with unstarted_cluster("") as cluster:
        command = f'echo "$LEADER_TEXT" >> {cluster.directory}/alerts'
        cluster.settings = replace(cluster.settings, more=f"[jobs]\non_trouble = {json.dumps([command])}")
        old, new = cluster.add("old"), cluster.add("new")
        old.program = release.command
        yield MixedCluster(cluster, release, old, new)


def call_line(programs: Path, node: Node, job: str, settings: str = "", command="echo ran") -> ProcessResult:
    """Call a crontab line as cron does, with the guard in `programs`. Each call is a new tick."""
    line = f"LEADER_JOB={job} LEADER_GAP=1ms {settings} {command}"
    return processes.run([str(programs / "leader-once"), "-c", line], node.base_environment())


def test_released_leader_obeys_disable_all_and_enable_all(mixed: MixedCluster) -> None:
    """One job has run before, one is known only from a crontab, and one is also disabled individually."""
    old, new, jobs = mixed.old, mixed.new, ("called", "listed", "broken")

    def running_jobs() -> list[str]:
        return [job for job in jobs if call_line(mixed.release.programs, old, job) == RAN]

    def wait_until_disabled(*expected: str) -> None:
        until(lambda: tuple(job for job in jobs if status_of(old, job)["disabled"]) == expected, "it arrives")

    install_crontab(old, "".join(f"{LEAP_DAY} leader once {job} -- true\n" for job in jobs[1:]))
    mixed.start(leader=old)
    active = GatedJob(old, "called")
    until(lambda: status_of(new, "called")["running"] and status_of(new, "listed"), "the jobs are known")
    output_of(new, "job", "disable", "broken")
    result = new.run("job", "disable", "--all", "--wait=1s")
    assert (result.code, "still active: called on old" in result.stderr) == (1, True), result
    assert active.finish() == 0
    output_of(new, "job", "disable", "--all", "--wait=50s")
    wait_until_disabled(*jobs)
    assert running_jobs() == []
    output_of(new, "job", "enable", "--all")
    wait_until_disabled("broken")
    assert running_jobs() == ["called", "listed"]

    output_of(old, "job", "disable", "--all")
    wait_until_disabled(*jobs)
    output_of(new, "job", "enable", "--all")
    wait_until_disabled("broken")


@pytest.mark.parametrize("names", [("old", "new"), ("new", "old")], ids="-to-".join)
def test_run_waits_for_the_lock_and_the_parent_of_the_other_version(mixed: MixedCluster, names) -> None:
    """The leader changes while the first job runs."""
    first, second = (mixed.cluster.nodes[name] for name in names)
    mixed.start(leader=first)
    holder = GatedJob(first, "dump", "--lock=db")
    holder.wait_until_started()
    hand_over(mixed.cluster, second)
    waiting = [GatedJob(second, "index", "--lock=db"), GatedJob(second, "upload", "--needs=dump")]
    for job in waiting:
        job.wait_until_waiting()
    assert not any(job.has_started for job in waiting)
    assert holder.finish() == 0
    for job in waiting:
        job.wait_until_started()
        assert job.finish() == 0


def test_released_leader_raises_no_alert_for_a_cancelled_wait(mixed: MixedCluster) -> None:
    """The alert about a later failure shows that none is pending."""
    old, new = mixed.old, mixed.new
    mixed.start(leader=new)
    holder = GatedJob(new, "dump", "--lock=db")
    holder.wait_until_started()
    waiting = GatedJob(new, "index", "--lock=db")
    waiting.wait_until_waiting()
    hand_over(mixed.cluster, old)
    output_of(old, "job", "disable", "index")
    assert (waiting.wait(), waiting.output, waiting.has_started) == (0, "", False)
    output_of(old, "job", "enable", "index")
    assert (holder.finish(), final_state(old, "index")) == (0, "stopped")
    run_job(old, "marker", 3)
    mixed.wait_for_alert("marker failed")
    assert (mixed.alerts("index"), problem_kinds(old)) == ([], ["failed"])


@pytest.mark.parametrize("agent", ["old", "new"])
def test_alert_threshold_works_with_the_other_versions_guard(mixed: MixedCluster, agent: str) -> None:
    """The first failure is tolerated, and the second is a problem."""
    node = mixed.cluster.nodes[agent]
    programs = CURRENT_PROGRAMS if node is mixed.old else mixed.release.programs
    node.start()
    until(node.leads, "the node leads")
    for is_problem in (False, True):
        assert call_line(programs, node, "rates", "LEADER_ALERT_AFTER=2", "false").code == 1
        assert (final_state(node, "rates"), "failed" in problem_kinds(node)) == ("failed", is_problem)


@pytest.mark.parametrize("names", [("old", "new"), ("new", "old")], ids="-to-".join)
def test_lock_of_a_stopped_agent_is_kept_by_the_other_version(mixed: MixedCluster, names) -> None:
    """A crashed agent would have lost it by then. The stopping agent has lines, but no cron."""
    first, second = (mixed.cluster.nodes[name] for name in names)
    install_crontab(first, f"{LEAP_DAY} leader once dump -- true\n")
    mixed.start(leader=first)
    holder = GatedJob(first, "dump", "--lock=db")
    holder.wait_until_started()
    assert first.stop() == 0
    waiter = GatedJob(second, "index", "--lock=db")
    waiter.wait_until_waiting()
    always(lambda: not waiter.has_started, "the lock is held", 5 * LONG_LEASE_S)
    first.start()
    assert holder.finish() == 0
    waiter.wait_until_started()
    assert waiter.finish() == 0
