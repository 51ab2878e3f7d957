"""What alerts and commands say about chains, waits and stops."""

import json

import pytest

from tests.support.pages import GUIDE, blocks_of
from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.job_helpers import guarded_crontab, job_status, programs, start_counts

TWICE = "56,57"
CHILDREN = {"transform": (TWICE, "LEADER_NEEDS=dump"), "upload": (TWICE, "LEADER_NEEDS=transform")}


def start_chain(cluster, dump_settings="LEADER_ALERT_AFTER=3"):
    """Let the chain succeed at 01:56, and return its node. By default, the dump's failure has no alert."""
    cluster.start(guarded_crontab(dump=(TWICE, dump_settings), **CHILDREN), ONE_NODE)
    cluster.wait_until("01:56:30")
    return cluster.leader()


@pytest.mark.parametrize("cause", ["had failed", "was disabled", "is no longer scheduled"])
def test_summary_and_text_name_the_first_job_of_a_chain_and_its_state(cluster, cause):
    """Even `upload` names `dump`, which it needs only indirectly."""
    node = start_chain(cluster)
    cluster.job("dump").exit_code = 1
    if cause == "was disabled":
        assert "cannot start: transform, upload\n" in node.output_of("leader job disable dump")
    elif cause == "is no longer scheduled":
        cluster.write_crontab(guarded_crontab(**CHILDREN))
    cluster.wait_for(lambda: cluster.alerts.received, within_s=300, step_s=10)
    (sent,) = cluster.alerts.expect(
        *(f"{job} was not started on web1 because dump {cause}" for job in CHILDREN)
    )
    assert sent.summary == f"test: transform and upload did not start because dump {cause}"


def test_disable_of_a_job_without_children_names_none(cluster):
    """Its parents are not affected."""
    assert "need it" not in start_chain(cluster).output_of("leader job disable upload")


def test_alert_about_a_cycle_names_both_jobs(cluster):
    """Neither is the first of its chain."""
    cluster.start(guarded_crontab(a=(56, "LEADER_NEEDS=b"), b=(56, "LEADER_NEEDS=a")), ONE_NODE)
    cluster.wait_until("01:57:40")
    cluster.alerts.expect("a and b need each other", "b and a need each other")


@pytest.mark.parametrize(("action", "ending"), [("stop", "was stopped"), ("clear", "was cleared")])
def test_end_of_a_slow_runs_alert_says_what_the_operator_did(cluster, action, ending):
    """Both are stored as a clear."""
    programs(cluster, dump=3600)
    cluster.start(guarded_crontab(dump=(56, "LEADER_SLOW_AFTER=10s")), ONE_NODE)
    cluster.wait_until("01:57:50")
    cluster.alerts.expect("dump is slow")
    cluster.leader().output_of(f"leader job {action} dump")
    cluster.wait(seconds=100)
    (sent,) = cluster.alerts.expect(f"dump {ending} by an operator")
    assert sent.summary == f"test: resolved: dump {ending} by an operator"


def test_earlier_wait_does_not_delay_the_alert_about_a_stuck_run(cluster):
    """The wait took four minutes, and another node judges the run that hangs at 02:01."""
    _, sync = programs(cluster, backup=265, sync=1)
    cluster.start(guarded_crontab(sync=("*", "LEADER_LOCK=db LEADER_OVERLAP=skip")), TWO_NODES)
    cluster.wait_until("01:55:45")
    cluster.leader().begin("leader once backup --lock db -- backup")
    cluster.wait_until("02:00:30")
    sync.duration_s = 3600
    cluster.leader().output_of("leader step-down")
    cluster.wait_until("02:05:40")
    cluster.alerts.expect("sync is stuck")
    assert job_status(cluster.leader(), "sync")["longest_success_ms"] > 240_000


def test_guides_recipe_resumes_a_chain_after_a_repair_by_hand(cluster):
    """The dump does not run again, and its alert ends."""
    cluster.job("dump").exit_code = 1
    cluster.start(guarded_crontab(dump=(56, ""), upload=("*/2", "LEADER_NEEDS=dump")), ONE_NODE)
    cluster.wait_until("01:57:40")
    cluster.alerts.expect("dump failed", "upload was not started")
    (recipe,) = (block.text for block in blocks_of(GUIDE / "job-controls.md") if "-c true" in block.text)
    for command in recipe.splitlines():
        cluster.leader().output_of(command)
    cluster.wait_until("01:59:30")
    assert start_counts(cluster, "dump", "upload") == {"dump": 1, "upload": 2}
    cluster.alerts.expect("dump has recovered", "upload has recovered")


def test_alert_ends_with_its_line_although_the_only_run_preceded_the_first_scan(cluster, monkeypatch):
    """The scanner is slow, as just after a boot."""
    cluster.job("dump").exit_code = 1
    cluster.start(guarded_crontab(dump=(56, ""), other=(30, "")), ONE_NODE)
    node = cluster.leader()
    cluster.wait_until("01:55:55")
    node.agent.kill()
    with monkeypatch.context() as patch:
        patch.setattr("tests.virtual.harness.stand_ins.SCANNER_START_S", 15)
        node.start_agent()
        cluster.wait_until("01:56:05")
    _, report = node.request("/v1/job-status")  # a request for one job would wait for the scan
    (dump,) = json.loads(report)["jobs"]
    assert (dump["job"], dump["recent"], dump["lines"]) == ("dump", ["failed"], [])
    cluster.wait_until("01:57:40")
    cluster.alerts.expect("dump failed")
    cluster.write_crontab(guarded_crontab(other=(30, "")))
    cluster.wait(minutes=2)
    cluster.alerts.expect("dump is no longer scheduled")
