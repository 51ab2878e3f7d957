"""A disabled job with a generated name stays disabled when a deploy edits its line."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.harness.replicas import start_replica

ONCE = "SHELL=/usr/bin/leader-once\n* * * * * root purge releases/{}\n"
IS_LEADER = "* * * * * root leader is-leader && purge releases/{}\n"
each_guard = pytest.mark.parametrize("crontab", [ONCE, IS_LEADER], ids=["leader-once", "is-leader"])


def jobs(machine) -> list[dict]:
    """Return the entries of `/v1/job-status`."""
    return machine.get("/v1/job-status")["jobs"]


def disabled_jobs(machine) -> list[str]:
    """Return the names of the disabled jobs."""
    return [job["job"] for job in jobs(machine) if job["disabled"]]


def disable(cluster, options: str = "") -> str:
    """Disable the job of the first line after its run of 01:56, and return its name."""
    cluster.wait_until("01:56:10")
    name = min(jobs(cluster.leader()), key=lambda job: job["lines"][0]["number"])["job"]
    cluster.leader().output_of(f"leader job disable {name} {options}")
    return name


def runs(cluster) -> list[str]:
    """Return the minute and the argument of each start of `purge` after 01:56."""
    starts = (start for start in cluster.job("purge").starts if start.minute > "01:56")
    return sorted(f"{start.minute} {start.process.argv[1]}" for start in starts)


@each_guard
def test_edited_job_stays_disabled_until_the_same_time(cluster, crontab):
    """The deploy follows the disable at once. The reason is kept too."""
    cluster.start(crontab.format(1), TWO_NODES)
    disable(cluster, "--for 2m --reason harmful")
    cluster.write_crontab(crontab.format(2))
    cluster.wait_until("01:57:30")
    assert [job["disabled"]["reason"] for job in jobs(cluster.leader()) if job["lines"]] == ["harmful"]
    cluster.wait_until("01:59:30")
    assert (runs(cluster), cluster.alerts.received) == (["01:59 releases/2"], [])


@pytest.mark.stage("everyday", feature="disabled jobs")
def test_call_before_the_scan_of_an_edit_waits_for_it(cluster):
    """Cron runs the new line a second after the edit."""
    cluster.start(ONCE.format(1), TWO_NODES)
    disable(cluster)
    cluster.wait_until("01:56:59.9")
    cluster.write_crontab(ONCE.format(2))
    cluster.wait_until("02:00")
    assert (runs(cluster), cluster.alerts.received) == ([], [])


def test_call_that_no_scan_finds_starts_after_a_short_wait(cluster):
    """A timer calls the disabled job's program with other arguments."""
    cluster.start(ONCE.format(1), ONE_NODE)
    disable(cluster)
    cluster.wait_until("01:57:20")
    cluster.leader().begin("leader-once -c 'purge other'")
    cluster.wait(seconds=14)
    assert runs(cluster) == ["01:57 other"]


@each_guard
@pytest.mark.parametrize("is_leader_first", [True, False])
@pytest.mark.parametrize("enables_old_name", [True, False])
def test_rolling_deploy_runs_neither_line_until_one_name_is_enabled(
    cluster, crontab, is_leader_first, enables_old_name
):
    """The job is enabled halfway through the deploy, and then runs on whichever node leads."""
    cluster.start(crontab.format(1), TWO_NODES)
    old = disable(cluster)
    leader, (follower,) = cluster.leader(), cluster.followers()
    (leader if is_leader_first else follower).write_crontab(crontab.format(2))
    cluster.wait_until("01:57:35")
    leader.output_of(f"leader step-down --to {follower}")
    cluster.wait_until("01:58:35")
    (new,) = set(disabled_jobs(leader)) - {old}
    leader.output_of(f"leader job enable {old if enables_old_name else new}")
    cluster.wait_until("01:59:35")
    follower.output_of(f"leader step-down --to {leader}")
    cluster.wait_until("02:00:35")
    releases = (1, 2) if is_leader_first else (2, 1)
    assert runs(cluster) == [f"01:59 releases/{releases[0]}", f"02:00 releases/{releases[1]}"]
    assert disabled_jobs(leader) == []


def test_disable_survives_an_edit_while_the_only_agent_is_stopped(cluster):
    """No agent sees both versions."""
    cluster.start(ONCE.format(1), ONE_NODE)
    disable(cluster)
    machine = cluster.leader()
    machine.stop_agent()
    machine.write_crontab(ONCE.format(2))
    cluster.wait_until("01:56:59")
    machine.start_agent()
    cluster.wait_until("01:58:30")
    assert runs(cluster) == []


def test_new_replica_inherits_the_disable_of_the_replica_that_it_replaces(cluster):
    """The old one has stopped before."""
    cluster.start(names=[])
    old = start_replica(cluster, "a", "* * * * * {user} purge releases/1\n")
    disable(cluster)
    old.shut_down()
    new = start_replica(cluster, "b", "* * * * * {user} purge releases/2\n")
    cluster.wait_until("01:58:30")
    assert (runs(cluster), len(disabled_jobs(new))) == ([], 2)


def test_node_that_missed_the_enable_does_not_disable_the_new_name(cluster):
    """It is cut off, and gets the deploy meanwhile."""
    cluster.start(ONCE.format(1))
    name = disable(cluster)
    leader, absent = cluster.leader(), cluster.followers()[0]
    cluster.wait(seconds=1)
    absent.cut_links()
    leader.output_of(f"leader job enable {name}")
    cluster.write_crontab(ONCE.format(2))
    cluster.wait_until("01:57:35")
    absent.repair_links()
    cluster.wait_until("01:58:30")
    assert (runs(cluster), disabled_jobs(leader)) == (["01:57 releases/2", "01:58 releases/2"], [])


def test_replaced_name_leaves_the_list_but_still_serves_for_a_rollback_and_an_enable(cluster):
    """Many deploys would otherwise leave many disabled jobs."""
    cluster.start(ONCE.format(1), ONE_NODE)
    first, machine = disable(cluster), cluster.leader()
    for release in (2, 1, 3):
        machine.write_crontab(ONCE.format(release))
        cluster.wait(minutes=11)
        assert [first == name for name in disabled_jobs(machine)] == [release == 1]
    assert runs(cluster) == []
    assert "is enabled" in machine.output_of(f"leader job enable {first}")
    cluster.wait(minutes=1)
    assert runs(cluster) == ["02:30 releases/3"]


@pytest.mark.parametrize(("minutes", "is_disabled"), [(2, True), (11, False)])
def test_line_that_is_added_long_after_the_removal_is_another_job(cluster, minutes, is_disabled):
    """A deploy may remove the file for a moment."""
    cluster.start(ONCE.format(1), ONE_NODE)
    disable(cluster)
    cluster.leader().remove_crontab()
    cluster.wait(minutes=minutes)
    cluster.write_crontab(ONCE.format(2))
    cluster.wait(minutes=1)
    assert (not runs(cluster)) == is_disabled


def test_similar_line_runs_on_when_the_disabled_one_is_edited_or_removed(cluster):
    """It has the same file, user, schedule and program, and was added after the disable."""
    similar = "* * * * * root purge similar\n"
    cluster.start(ONCE.format(1), ONE_NODE)
    disable(cluster)
    for text in (ONCE.format(1), ONCE.format(2), "SHELL=/usr/bin/leader-once\n"):
        cluster.write_crontab(text + similar)
        cluster.wait(minutes=1)
    assert runs(cluster) == ["01:57 similar", "01:58 similar", "01:59 similar"]


def test_job_that_was_given_its_generated_name_passes_no_disable_on(cluster):
    """The similar line that is added later replaces nothing."""
    cluster.start(ONCE.format(1), ONE_NODE)
    named = ONCE.format(1).replace("purge", f"LEADER_JOB={disable(cluster)} purge")
    for text in (named, named + "* * * * * root purge similar\n"):
        cluster.write_crontab(text)
        cluster.wait(minutes=1)
    assert runs(cluster) == ["01:58 similar"]
