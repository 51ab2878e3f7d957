"""An interruption of cron is found once, with the `is-leader` runs that it may have cost."""

from dataclasses import replace

import pytest

from leader.jobs.missed_runs.cron_interruptions import CronInterruptionDetector
from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS, find_uncertain_runs
from leader.model.inventory import CronGuardCommand, CrontabInventory, CrontabIssue, GuardedCrontabLine
from leader.model.node_cron import CronDaemonObservation, NodeCronSnapshot, NodeCronStatus

LINE = GuardedCrontabLine("job", guard=CronGuardCommand.IS_LEADER)
CRONTABS = {"install": (LINE,), "edit": (replace(LINE, job="other"),), "remove": ()}


@pytest.mark.parametrize(
    ("actions", "reports"),
    [
        pytest.param({}, [], id="no interruption"),
        pytest.param({119: "stop", 120: "start"}, [("no-daemon", 120)], id="restart between two checks"),
        pytest.param({115: "stop", 119: "start"}, [], id="back just in time, and noticed later"),
        pytest.param({125: "stop", 170: "start"}, [], id="down while nothing is due"),
        pytest.param({125: "stop", 250: "start"}, [("no-daemon", 180)], id="long outage"),
        pytest.param({1: "stop", 65: "start"}, [("no-daemon", 60)], id="down when the agent starts"),
        pytest.param(
            {119: "stop", 122: "start", 179: "stop", 182: "start"},
            [("no-daemon", 120), ("no-daemon", 180)],
            id="two restarts",
        ),
        pytest.param({117: "remove", 123: "install"}, [("no-lines", 120)], id="crontab reinstalled"),
        pytest.param({135: "remove", 140: "install"}, [], id="reinstalled while nothing is due"),
        pytest.param({117: "remove", 123: "edit"}, [], id="line removed permanently"),
        pytest.param({1: "remove", 123: "install"}, [], id="first installation"),
        pytest.param({115: "stale", 130: "install"}, [], id="slow scan"),
    ],
)
def test_runs_due_during_cron_interruption_are_reported_once(actions, reports):
    """The line is due every minute, and the agent checks every third second."""
    detector, found = CronInterruptionDetector("default"), []
    node, started_s = NodeCronSnapshot("a", inventory=CrontabInventory((LINE,))), 0
    for now_s in range(1, 300):
        action = actions.get(now_s)
        started_s = {"stop": None, "start": now_s}.get(action, started_s)
        is_stale = action == "stale" if action else node.status.is_stale
        node = replace(
            node, status=replace(node.status, cron_running=started_s is not None, is_stale=is_stale)
        )
        if action in CRONTABS:
            node = node.updated(
                replace(node.status, changed_ms=now_s * 1000), CrontabInventory(CRONTABS[action])
            )
        cron = None if started_s is None else CronDaemonObservation(started_s, started_s * 1000, now_s * 1000)
        if now_s % 3 == 1 and (period := detector.observe(node, cron)):
            for line in find_uncertain_runs(period.node, "default", period.since_ms, period.until_ms):
                due = period.node.surely_due_times(line, period.since_ms - MAX_CALL_DELAY_MS, period.until_ms)
                found.append((period.cause, next(due) // 1000))
    assert found == reports


def test_cron_restart_is_detected_with_incomplete_scan():
    """Another crontab is unreadable."""
    inventory = CrontabInventory((LINE,), scan_errors=(CrontabIssue("unreadable"),))
    node = NodeCronSnapshot("a", NodeCronStatus(cron_running=True), inventory)
    detector = CronInterruptionDetector("default")
    assert detector.observe(node, CronDaemonObservation(1, 0, 118_000)) is None
    assert detector.observe(node, CronDaemonObservation(2, 120_000, 121_000)).cause == "no-daemon"
