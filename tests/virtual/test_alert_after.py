"""`LEADER_ALERT_AFTER` and `--alert-after`: only several failed runs in a row are a problem."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, document, metric
from tests.virtual.alerting import expect_after, health, problem_kinds


def crontab(settings: str, minutes: str = "*/4") -> str:
    """Return a crontab with the job `rates`, which is first due at 01:56."""
    return f"SHELL=/usr/bin/leader-once\n{minutes} * * * * root LEADER_JOB=rates {settings} rates\n"


def run_rates(node, *exit_codes: int, alert_after: int = 3) -> None:
    """Run the job from outside the crontabs, once for each exit code."""
    job = node.cluster.job("rates")
    for code in exit_codes:
        job.exit_code, job.duration_s = code, 0.01
        assert node.run(f"leader once rates --gap 1ms --alert-after {alert_after} -- rates").result == code


def expect_silence(cluster) -> None:
    """Check that no notification arrives within the time that one would take."""
    cluster.wait(minutes=3)
    cluster.alerts.expect()


@pytest.fixture
def node(cluster):
    """Start one node without a crontab."""
    cluster.start(names=ONE_NODE)
    return cluster.leader()


def test_third_failure_in_a_row_alerts_across_a_change_of_leader(cluster):
    """The first two runs fail on the old leader, and no node's health warns of them."""
    cluster.job("rates").exit_code = 3
    cluster.start(crontab("LEADER_ALERT_AFTER=3"), TWO_NODES)
    old, (new,) = cluster.leader(), cluster.followers()
    cluster.wait_until("02:00:30")
    assert [node.run("leader health").result for node in (old, new)] == [0, 0]
    old.agent.kill()
    cluster.wait_until("02:04:00")
    expect_after(cluster, 1, f"rates failed on {new} with exit code 3")
    assert "job rates failed" in health(new)
    old.start_agent()
    cluster.job("rates").exit_code = 0
    cluster.wait_until("02:08:00")
    expect_after(cluster, 1, "rates has recovered")


def test_job_list_and_metric_show_a_failure_below_the_threshold(cluster, node):
    """They follow the last run, although the failure is no problem."""
    cluster.wait(minutes=1)
    run_rates(node, 3)
    assert problem_kinds(node) == []
    assert "exit 3" in node.terminal_output("leader jobs")
    assert "1 failing" in node.request("/")[1]
    assert document(node, "jobs")["jobs"][0]["in_trouble"]
    assert metric(node, "leader_job_in_trouble", leader_job="rates") == 1
    run_rates(node, 0)
    assert metric(node, "leader_job_in_trouble", leader_job="rates") == 0


def test_run_that_exceeds_its_time_limit_counts_as_failed(cluster):
    """The first one is tolerated."""
    cluster.job("rates").duration_s = 3600
    cluster.start(crontab("LEADER_ALERT_AFTER=2 LEADER_MAX_RUN=5s"), ONE_NODE)
    cluster.wait_until("02:00:00")
    expect_after(cluster, 1, "rates exceeded its 5s limit")


@pytest.mark.parametrize("threshold", [2, 10])
def test_healed_failures_alert_only_if_they_reached_the_threshold(cluster, node, threshold):
    """A success ends each series at once. A later failure below the threshold does not hide the series."""
    run_rates(node, *([3] * (threshold - 1) + [0]) * 2, alert_after=threshold)
    expect_silence(cluster)
    run_rates(node, *[3] * threshold, 0, 4, alert_after=threshold)
    cluster.wait(minutes=3)
    assert "rates failed on web1 with exit code 3" in cluster.alerts.take()[0].text
    assert problem_kinds(node) == []


def test_higher_threshold_keeps_an_open_alert_until_it_is_cleared(cluster, node):
    """The clear also starts the count again."""
    run_rates(node, 3, alert_after=1)
    expect_after(cluster, 1, "rates failed")
    run_rates(node, 3)
    expect_silence(cluster)
    assert problem_kinds(node) == ["failed"]
    node.output_of("leader job clear rates")
    run_rates(node, 3, 3)
    expect_after(cluster, 1, "rates was cleared")


def test_failure_below_the_threshold_does_not_hide_a_missed_run(cluster):
    """Cron is down at 01:57, and the failure precedes the detection of the miss."""
    cluster.start(crontab("LEADER_ALERT_AFTER=10", "*"), ONE_NODE)
    node = cluster.leader()
    cluster.wait_until("01:56:50")
    node.cron.stop()
    cluster.wait_until("01:57:20")
    node.cron.start()
    cluster.job("rates").exit_code = 3
    cluster.wait_until("02:03:30")
    cluster.alerts.expect("rates was missed")
    assert problem_kinds(node) == ["missed"]


def test_failure_below_the_threshold_does_not_hide_an_interrupted_run(cluster, node):
    """The failure comes within the minute for which that alert waits."""
    cluster.job("hang").duration_s = 3600
    guard = node.begin("leader once rates --alert-after 3 -- hang")
    cluster.wait(seconds=5)
    guard.kill_tree()
    cluster.wait(seconds=15)
    run_rates(node, 3)
    cluster.wait(minutes=4)
    cluster.alerts.expect("rates was interrupted")
    assert problem_kinds(node) == ["interrupted"]


def test_stuck_run_alerts_despite_the_threshold(cluster):
    """If it then fails, it is no longer stuck, and that first failure is tolerated."""
    cluster.start(crontab("LEADER_ALERT_AFTER=10 LEADER_OVERLAP=skip", "*"), ONE_NODE)
    cluster.wait_until("01:56:30")
    cluster.job("rates").duration_s, cluster.job("rates").exit_code = 390, 3
    cluster.wait_until("02:00:00")
    expect_after(cluster, 1, "rates is stuck")
    cluster.wait_until("02:06:00")
    cluster.alerts.expect("rates is no longer stuck")


@pytest.mark.parametrize(
    "text", [crontab("LEADER_ALERT_AFTER=11"), "* * * * * root leader once rates --alert-after 11 -- rates\n"]
)
def test_invalid_threshold_refuses_its_line(cluster, text, tmp_path):
    """The guard, the scanner and the doctor agree."""
    cluster.start(text, ONE_NODE)
    cluster.wait_until("01:56:30")
    assert not cluster.job("rates").starts
    assert "refused" in cluster.leader().output_of("leader jobs")
    (draft := tmp_path / "draft").write_text(text.replace(" root ", " "))
    findings = cluster.leader().run(f"leader doctor --json --crontab {draft}").output
    assert "'11' is not a number from 1 to 10" in findings
