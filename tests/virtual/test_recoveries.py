"""The number of notifications about jobs that fail and recover."""

GUARD = "SHELL=/usr/bin/leader-once\n"


def test_failure_that_heals_before_its_alert_gets_one_message(cluster):
    """The next failure is sent at once."""
    cluster.start(f"{GUARD}* * * * * root LEADER_JOB=rates rates\n", ["web1"])
    cluster.wait_until("01:59:30")
    cluster.job("rates").exit_code = 1
    cluster.wait_until("02:00:30")
    cluster.job("rates").exit_code = 0
    cluster.wait_until("02:05:30")
    (sent,) = cluster.alerts.expect("and has succeeded since")
    assert sent.summary.endswith("resolved: rates failed, and has succeeded since")
    cluster.job("rates").exit_code = 1
    cluster.wait_until("02:06:30")
    cluster.alerts.expect("rates failed")
