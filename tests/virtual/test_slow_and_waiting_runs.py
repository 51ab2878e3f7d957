"""What alerts, screens and the doctor say about slow, waiting, cancelled and repeated runs."""

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, document, findings, metric, metric_values
from tests.virtual.job_helpers import guarded_crontab, programs, stop_causes


def screens(machine, job: str) -> list[str]:
    """Return the text of each screen for people that shows the job's state."""
    commands = "leader status", "leader jobs", f"leader jobs {job}"
    return [
        *map(machine.terminal_output, commands),
        machine.request("/")[1],
        machine.request(f"/?job={job}")[1],
    ]


def test_wait_is_shown_on_another_node_and_alerts_once_it_is_slow(cluster):
    """The alert lasts beyond the wait, until the command has ended."""
    programs(cluster, dump=160, upload=90)
    cluster.start(
        guarded_crontab(dump=(56, ""), upload=(56, "LEADER_NEEDS=dump LEADER_SLOW_AFTER=1m")), TWO_NODES
    )
    (follower,) = cluster.followers()
    cluster.wait_until("01:56:30")
    for text in (*screens(follower, "upload"), follower.terminal_output("leader job runs")):
        assert "waiting for dump" in text
    assert [each["job"] for each in document(follower, "annotations")["waits"]] == ["upload"]
    cluster.wait_until("01:58:35")
    cluster.alerts.expect("still waiting for dump after 1m")
    cluster.wait_until("02:00:05")
    cluster.alerts.expect()
    assert all("is slow on" in text and "waiting for" not in text for text in screens(follower, "upload"))
    cluster.wait_until("02:02")
    cluster.alerts.expect("upload has ended its slow run")


def test_clear_ends_the_problem_of_a_slow_run(cluster):
    """The run continues."""
    (dump,) = programs(cluster, dump=600)
    cluster.start(guarded_crontab(dump=(56, "LEADER_SLOW_AFTER=10s")), ONE_NODE)
    cluster.wait_until("01:56:20")
    assert cluster.leader().problems()
    cluster.leader().output_of("leader job clear dump")
    assert not cluster.leader().problems()
    assert not dump.finished


def test_cancelled_wait_is_no_failure_anywhere(cluster):
    """A disable cancels it."""
    programs(cluster, dump=600)
    cluster.start(guarded_crontab(dump=(56, ""), upload=(56, "LEADER_NEEDS=dump")), ONE_NODE)
    node = cluster.leader()
    cluster.wait_until("01:56:10")
    node.output_of("leader job disable upload")
    cluster.wait_until("01:58")
    assert stop_causes(node, "upload") == ["cancelled"]
    assert not cluster.alerts.received
    assert not node.problems()
    assert all("cancelled" in text for text in screens(node, "upload"))
    assert "✘" not in node.terminal_output("leader jobs")
    assert "upload" not in node.output_of("leader job runs --failed")
    assert not any(job["in_trouble"] for job in node.get("/v1/jobs")["jobs"])
    assert not any(trend["days"] for trend in node.get("/v1/job-trend/upload")["trends"])
    assert metric(node, "leader_job_in_trouble", leader_job="upload") == 0
    assert set(metric_values(node, "leader_job_runs_total", leader_job="upload")) == {0}


def test_alerts_of_an_interrupted_chain_announce_the_reruns(cluster):
    """The reruns are no late starts, and their successes end the alerts."""
    programs(cluster, dump=60, upload=1)
    crontab = guarded_crontab(dump=(58, "LEADER_RERUN=1h"), upload=(58, "LEADER_NEEDS=dump LEADER_RERUN=1h"))
    cluster.start(crontab, TWO_NODES, launcher=True)
    cluster.wait_until("01:58:10")
    cluster.leader().power_off()
    cluster.wait_until("02:00")
    (sent,) = cluster.alerts.expect(
        "dump was interrupted", "while it waited for dump: its command had not started"
    )
    assert sent.summary.endswith("dump and upload got interrupted, and a rerun is pending")
    for text in (*screens(cluster.leader(), "dump"), cluster.leader().output_of("leader jobs dump")):
        assert "it is waiting to be repeated" in text
    cluster.wait_until("02:01:30")
    assert all("it is being repeated" in text for text in screens(cluster.leader(), "dump"))
    cluster.wait_until("02:04")
    lines = [line for sent in cluster.alerts.take() for line in sent.text.splitlines() if "Redis" not in line]
    assert [line.partition(" (")[0] for line in lines] == ["dump has recovered", "upload has recovered"]


def test_doctor_accepts_a_parent_without_a_line_after_its_first_run(cluster):
    """Only the history knows the job of a timer."""
    cluster.start(guarded_crontab(upload=(30, "LEADER_NEEDS=dump")), ONE_NODE)
    node = cluster.leader()
    assert findings(node)["crontab-parent-unknown"]["severity"] == "warning"
    node.output_of("leader once dump -- dump")
    assert "crontab-parent-unknown" not in findings(node)
