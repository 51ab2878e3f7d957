"""After an outage, a job's recovery waits until it is known whether the job has missed a run."""

import pytest

from leader.alerts.engine import MISS_DETECTION_MINUTES
from leader.model.job_status import JobDisableRecord
from tests.simulation.alert_cluster import AlertCluster
from tests.unit.alerts.cluster_steps import NIGHT, sent


def boot_with_unsent_recovery(outage_minutes):
    """Cut the power at 00:06, just after the job of 00:08 has recovered."""
    cluster = AlertCluster([NIGHT], "a")
    for state, minutes, expected in (("failed", 2, ["failed"]), ("done", 1, [])):
        cluster.record("night", state, cluster.now_ms)
        assert sent(cluster, minutes) == expected
    cluster.power_off("a")
    cluster.run(outage_minutes)
    cluster.boot("a")
    return cluster


@pytest.mark.parametrize("outage_minutes", [2, 30])
def test_recovery_is_replaced_by_the_alarm_for_a_missed_run(outage_minutes):
    """The run was due just before the boot, or long before it."""
    assert sent(boot_with_unsent_recovery(outage_minutes), 10) == ["missed"]


def test_recovery_does_not_wait_if_no_run_was_due():
    """It is sent at the second check, as any notification after a start."""
    assert sent(boot_with_unsent_recovery(0), 2) == ["recovered"]


def test_recovery_is_sent_if_the_due_run_is_never_recorded_as_missed():
    """The job was disabled."""
    cluster = boot_with_unsent_recovery(30)
    cluster.overrides["disable_of"] = lambda _key, _at_ms: JobDisableRecord(0, None, "", "root", "a")
    assert sent(cluster, MISS_DETECTION_MINUTES + 1) == ["recovered"]
