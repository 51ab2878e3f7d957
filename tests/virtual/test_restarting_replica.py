"""The only replica of `leader cron` is killed every minute, and must still send its alerts."""

import shutil

import pytest

from tests.virtual.harness.replicas import start_replica

DAILY, MINUTELY = "0 2 * * * {user} LEADER_JOB=pay pay\n", "* * * * * {user} LEADER_JOB=pay pay\n"


class RestartingReplica:
    """A replica that a platform restarts. `kept` has "name" and "state", if they survive that."""

    def __init__(self, cluster, crontab: str, kept: str) -> None:
        self._cluster, self._crontab, self._kept = cluster, crontab, kept
        self._volume = cluster.directory / "volume"
        self._count = 0
        cluster.start(names=[])
        self.start()

    def start(self) -> None:
        self._count += "name" not in self._kept
        volume = self._volume if self._volume.exists() else None
        start_replica(self._cluster, f"replica{self._count}", self._crontab, volume=volume)

    def kill(self) -> None:
        machine = self._cluster.machines[0]
        machine.power_off()
        self._cluster.machines.remove(machine)
        if "state" in self._kept:
            machine.state.rename(self._volume)
        shutil.rmtree(machine.root)

    def restart_each_minute(self, minutes: range, second: int) -> None:
        """Kill it at this second of each minute, counted from 02:00, and start it 4 s later."""
        for minute in minutes:
            self._cluster.wait_until(f"02:{minute}:{second}")
            self.kill()
            self._cluster.wait(seconds=4)
            self.start()


@pytest.mark.parametrize("kept", ["name and state", "name", "state", "nothing"])
@pytest.mark.parametrize(
    ("second", "duration_s", "exit_code", "text"),
    [
        pytest.param(5, 1, 3, "pay failed", id="failed"),
        pytest.param(5, 20, 0, "pay was interrupted", id="interrupted"),
        pytest.param(40, 50, 0, "pay was interrupted", id="interrupted-late"),
        pytest.param(-2, 1, 0, "pay was missed", id="missed"),
    ],
)
def test_daily_job_alerts_within_five_minutes(cluster, kept, second, duration_s, exit_code, text):
    """No agent of the cluster has ever run for a minute."""
    cluster.job("pay").duration_s, cluster.job("pay").exit_code = duration_s, exit_code
    RestartingReplica(cluster, DAILY, kept).restart_each_minute(range(-4 - (second > 30), 5), second)
    cluster.wait_until("02:04:58")
    cluster.alerts.expect(text)


@pytest.mark.parametrize("kept", ["name and state", "nothing"])
@pytest.mark.parametrize("later_duration_s", [20, 1], ids=["each-run", "one-run"])
def test_interrupted_minutely_job_alerts_within_five_minutes(cluster, kept, later_duration_s):
    """Either its latest interruption is always new, or a success has followed the only one."""
    replica = RestartingReplica(cluster, MINUTELY, kept)
    cluster.wait_until("01:59:30")
    cluster.job("pay").duration_s = 20
    replica.restart_each_minute(range(1), 5)
    cluster.job("pay").duration_s = later_duration_s
    replica.restart_each_minute(range(1, 5), 5)
    cluster.wait_until("02:05")
    cluster.alerts.expect("pay was interrupted")


@pytest.mark.parametrize("kept", ["name and state", "name", "state", "nothing"])
@pytest.mark.parametrize("later_second", [-2, 20], ids=["each-run", "one-run"])
def test_missed_minutely_job_alerts_within_five_minutes(cluster, kept, later_second):
    """Either all runs from 02:00 on are missed, or only the first."""
    replica = RestartingReplica(cluster, MINUTELY, kept)
    replica.restart_each_minute(range(1), -2)
    replica.restart_each_minute(range(later_second < 0, 5), later_second)
    cluster.wait_until("02:04:58")
    cluster.alerts.expect("pay was missed")


@pytest.mark.parametrize("kept", ["name and state", "nothing"])
def test_restarts_between_the_runs_send_no_alert(cluster, kept):
    """Each new agent checks the schedule before its first minute is over."""
    RestartingReplica(cluster, MINUTELY, kept).restart_each_minute(range(-4, 6), 20)
    assert len(cluster.job("pay").starts) == 10
    assert cluster.alerts.received == []


def test_miss_is_reported_if_the_first_replica_has_run_for_only_70_seconds(cluster):
    """It must have recorded its lines by then, since those of its successor look new."""
    replica = RestartingReplica(cluster, "57 1 * * * {user} LEADER_JOB=pay pay\n", "nothing")
    cluster.wait(seconds=70)
    replica.kill()
    cluster.wait_until("01:57:10")
    replica.start()
    cluster.wait_until("02:02")
    cluster.alerts.expect("pay was missed")
