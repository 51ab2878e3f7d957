"""Which run of a parent counts if it is due just after its child, or if a deploy has moved it."""

import pytest

from tests.virtual.agent_views import ONE_NODE
from tests.virtual.harness import shell
from tests.virtual.harness.process import sleep
from tests.virtual.job_helpers import guarded_crontab, programs, stop_causes, stop_services_until


def start_with_earlier_successes(cluster, crontab: str, *parents: str):
    """Start one node, on which these parents have succeeded since they were last due."""
    cluster.start(crontab, ONE_NODE)
    node = cluster.leader()
    for parent in parents:
        node.output_of(f"leader once {parent} --manual -- true")
    return node


@pytest.mark.parametrize("exit_code", [0, 1])
def test_child_follows_a_parents_next_run_that_begins_during_its_wait(cluster, exit_code):
    """`right` is running when `left` ends."""
    _, right, report = programs(cluster, left=70, right=30, report=1)
    right.exit_code = exit_code
    crontab = guarded_crontab(left=(56, ""), right=(57, ""), report=(56, "LEADER_NEEDS=left,right"))
    node = start_with_earlier_successes(cluster, crontab, "right")
    cluster.wait_until("01:57:30")
    assert not report.starts
    cluster.wait_until("01:57:40")
    assert (len(report.starts), stop_causes(node, "report")) == (
        (0, ["dependency"]) if exit_code else (1, [])
    )


@pytest.mark.parametrize(
    ("minutes", "settings"),
    [
        pytest.param("58", "LEADER_NEEDS=rates LEADER_LOCK=db", id="child waits only for its lock"),
        pytest.param("*", "LEADER_NEEDS=rates,backup", id="parent is minutely"),
        pytest.param("*/2", "LEADER_NEEDS=rates,backup", id="both runs are equally near"),
        pytest.param("59", "LEADER_NEEDS=rates,backup", id="next run has not begun"),
    ],
)
def test_hung_later_run_of_a_parent_does_not_delay_its_child(cluster, minutes, settings):
    """The child is due at 01:57, and the backup delays it until 01:58:11."""
    rates, _, report = programs(cluster, rates=1, backup=130, report=1)
    crontab = guarded_crontab(rates=(minutes, ""), backup=(56, "LEADER_LOCK=db"), report=(57, settings))
    start_with_earlier_successes(cluster, crontab, "rates")
    cluster.wait_until("01:57:30")
    rates.duration_s = 3600
    cluster.wait_until("01:58:20")
    assert report.minutes == ["01:58"]


def test_jobs_that_take_turns_do_not_wait_for_each_other(cluster):
    """The next run of `b` waits for `a`, which therefore uses the previous one."""
    _, a, b = programs(cluster, slow=70, a=1, b=1)
    crontab = guarded_crontab(slow=(56, ""), a=(56, "LEADER_NEEDS=slow,b"), b=(57, "LEADER_NEEDS=a"))
    start_with_earlier_successes(cluster, crontab, "b")
    cluster.wait_until("01:57:30")
    assert a.minutes == b.minutes == ["01:57"]


def chain(dump_minutes: object) -> str:
    """Return a crontab whose upload is due at 01:59."""
    return guarded_crontab(dump=(dump_minutes, ""), upload=(59, "LEADER_NEEDS=dump"))


@pytest.mark.parametrize(("exit_code", "restarts"), [(0, False), (0, True), (1, False)])
def test_run_at_the_old_time_counts_for_a_parent_that_was_moved_later(cluster, exit_code, restarts):
    """The deploy comes after both times, so no run of the new time was owed."""
    cluster.job("dump").exit_code = exit_code
    node = start_with_earlier_successes(cluster, chain(56))
    cluster.wait_until("01:58:10")
    cluster.write_crontab(chain(57))
    if restarts:
        node.restart_agent()
    cluster.wait_until("01:59:10")
    outcome = cluster.job("upload").minutes, stop_causes(node, "upload")
    assert outcome == (([], ["dependency"]) if exit_code else (["01:59"], []))


@pytest.mark.stage("everyday", feature="chains")
def test_child_waits_for_a_parent_that_was_just_moved_to_its_own_minute(cluster, monkeypatch):
    """The parent's call comes 5 s after the child's. Its success of 01:56 must not count meanwhile."""

    def run_with_slow_dump_call(argv, run=shell.run):
        if argv[0].endswith("leader-once") and "LEADER_JOB=dump" in argv[-1]:
            sleep(5)
        return run(argv)

    monkeypatch.setattr(shell, "run", run_with_slow_dump_call)
    _, upload = programs(cluster, dump=10, upload=1)
    cluster.start(chain(56), ONE_NODE)
    cluster.wait_until("01:58:45")
    cluster.write_crontab(chain(59))
    cluster.wait_until("01:59:15")
    assert not upload.starts
    cluster.wait_for(lambda: upload.starts, within_s=5)


def test_rewritten_crontab_does_not_excuse_a_parents_missed_run(cluster):
    """To the new agent the line looks new, and the miss of 01:58 is not recorded yet."""
    node = start_with_earlier_successes(cluster, chain("56,58"))
    cluster.wait_until("01:57:50")
    cluster.write_crontab(chain("56,58"))
    stop_services_until(cluster, "01:58:20")
    cluster.wait_until("02:01:10")
    assert stop_causes(node, "upload") == ["dependency"]
