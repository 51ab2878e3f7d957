"""The verdict: all commands agree, and a reload invents no problem."""

import re
import signal

import pytest

import leader
from leader.cli.problems import fetch_screen_data, wait_for_verdict
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.alerting import health, run_job


def page_without_links(node) -> str:
    """Return the web page, without the tags that would interrupt its sentences."""
    return re.sub(r"</?a\b[^>]*>", "", node.request("/")[1])


@pytest.mark.stage("everyday", feature="doctor and verdict")
def test_all_commands_begin_with_a_failing_job_and_the_doctor_keeps_its_exit_code(cluster):
    """The doctor's exit code follows its own findings. A mute is shown, and hides nothing."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    run_job(node, "pay", 3)
    node.output_of("leader mute --for 2h --reason 'patch day'")
    doctor, status = node.run("leader doctor"), node.terminal_output("leader status")
    for text in (doctor.output, health(node), status, page_without_links(node)):
        assert text.index("WARNING") < text.index("job pay failed on web1 with exit code 3")
        assert "patch day" in text
    assert "patch day" in node.terminal_output("leader jobs")
    assert doctor.output.startswith("WARNING: cluster test has ")
    assert status.startswith("WARNING: cluster test has ")
    assert "Nothing is wrong" not in doctor.output
    has_own_findings = "      why: " in doctor.output
    assert doctor.result == has_own_findings


def test_first_verdict_after_a_reload_has_the_majority_the_leader_and_no_advice(cluster):
    """The request waits in the socket's queue, so it is the first one that the new process answers."""
    cluster.start(names=TWO_NODES)
    holder = cluster.leader().name

    def ask():
        client = leader.Client(timeout=20)
        return fetch_screen_data(client, ["safeguards"], wait=False).safeguards.safeguards, wait_for_verdict(
            client, wait_for_leaders=True
        )

    for machine in cluster.machines:
        old = machine.agent
        old.signal(signal.SIGHUP)
        cluster.wait_for_process(old)
        safeguards, verdict = machine.call(ask)
        assert [entry.name for entry in safeguards if entry.remedy] == []
        assert not verdict.is_pending
        assert (verdict.view.tolerates >= 0, verdict.view.elections[0].leader) == (True, holder)
        assert [entry.name for entry in verdict.view.nodes] == TWO_NODES


def test_doctor_begins_with_its_own_findings_as_soon_as_cron_has_stopped(cluster):
    """It sees the stop before the agent reports a problem."""
    cluster.start("0 3 * * * root leader once pay -- pay\n", ONE_NODE)
    node = cluster.leader()
    node.cron.stop()
    doctor = node.run("leader doctor")
    assert doctor.result == 1
    for text in (doctor.output, node.run("sh -c 'TERM=dumb COLUMNS=300 leader doctor'").output):
        assert "WARNING node-cron-not-ready" in text
        assert "CRITICAL crontab-no-cron" in text
        assert "no problems" not in text
    assert doctor.output.startswith("CRITICAL: the doctor reports 1 critical finding and 1 warning")


def test_terminal_folds_the_missed_runs_of_recovered_jobs(cluster):
    """The API keeps one problem for each job. In a pipe, they would exceed the length of the line."""
    cluster.start("".join(f"* * * * * root leader once {name} -- {name}\n" for name in "abcde"), ONE_NODE)
    node = cluster.leader()
    cluster.wait_until("01:57:30")
    node.cron.stop()
    cluster.wait_until("02:00:30")
    node.cron.start()
    cluster.wait_until("02:02:30")
    terminal_health = node.run("sh -c 'TERM=dumb leader health'").output
    page_header = page_without_links(node).partition("</header>")[0]
    for text in (node.terminal_output("leader status"), terminal_health, health(node), page_header):
        assert "5 recovered jobs had missed runs in the last 10 minutes: a, b, c and 2 more" in text
        assert text.count("in the last 10 minutes") == 1
    assert [problem["job"] for problem in node.get("/v1/problems")["problems"]] == list("abcde")
