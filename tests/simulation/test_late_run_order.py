"""The order and forecast of late runs if a scan or the detection of a miss is slow, or a launcher refuses."""

from dataclasses import replace

import pytest

from leader.model.job_status import LateRunOutcome
from tests.simulation.deploy_machine import Crontab, CrontabEntry, Machine
from tests.simulation.deploy_scenarios import Scenario

pytestmark = pytest.mark.stage("simulation")

DUMP, UPLOAD = CrontabEntry("dump", 1, duration_s=40), CrontabEntry("upload", 3)


def miss_all(crontab: Crontab, until_minute: float = 4.5) -> Scenario:
    """Return a cluster whose crons have been down since before the first run, and still are."""
    cluster = Scenario(crontab)
    cluster.set_cron(runs=False)
    cluster.run_until(until_minute)
    return cluster


def forecast(machine: Machine, job: str) -> tuple[str, str]:
    """Return the outcome and the reason that a machine gives for a job's missed run."""
    with machine.node.agent.loop.installed():
        result = machine.node.agent.catch_up.forecast((job, "default"))
    return result.outcome, result.reason


def test_later_run_waits_for_an_earlier_one_whose_miss_is_recorded_later() -> None:
    """A failed call is recorded at once, but a run that nobody called only by the next check."""
    cluster = Scenario((DUMP, UPLOAD))
    cluster.undetected_jobs.add("dump")
    cluster.set_cron(runs=False)
    cluster.run_until(4)
    cluster.set_cron(runs=True)
    cluster.run_until(5)
    cluster.undetected_jobs.clear()
    cluster.run_until(7)
    [dump], [upload] = cluster.starts("dump"), cluster.starts("upload")
    assert upload.at_ms - dump.at_ms > 40_000


def test_refused_run_holds_up_later_ones_for_three_minutes_and_is_explained() -> None:
    """The agent cannot see the launcher's refusal. A scan in between does not restart the wait."""
    cluster = miss_all((DUMP, UPLOAD))
    cluster.a.refused_jobs.add("dump")
    cluster.set_cron(runs=True)
    cluster.run_until(6)
    cluster.a.scan_s = 20
    cluster.a.install(cluster.a.crontab)
    cluster.run_until(7)
    assert not cluster.starts("upload")
    assert forecast(cluster.a, "dump") == (LateRunOutcome.STARTS, "")
    assert forecast(cluster.a, "upload") == (LateRunOutcome.WAITS, "dump was due before it, and starts first")
    cluster.run_until(8)
    assert cluster.starts("upload")
    outcome, reason = forecast(cluster.a, "dump")
    assert outcome == LateRunOutcome.WAITS
    assert "launcher on A" in reason


def test_launcher_keeps_its_signal_during_a_scan() -> None:
    """Under BusyBox, mail files can cause a scan in the same second of every minute."""
    cluster = miss_all((DUMP,), until_minute=3)
    files = cluster.a.node.disk.files
    assert "catch-up" in files
    cluster.a.scan_s = 30
    cluster.a.install(cluster.a.crontab)
    cluster.run_until(3, 25)
    assert "catch-up" in files


def test_run_from_before_the_cluster_existed_stays_missed_without_a_claim_of_lost_data() -> None:
    """The data epochs are younger than the run too."""
    cluster = Scenario((replace(DUMP, minute=0, zone_minutes=60),))
    cluster.run_until(1)
    outcome, reason = forecast(cluster.b, "dump")
    assert outcome == LateRunOutcome.STAYS_MISSED
    assert "line is new" in reason
