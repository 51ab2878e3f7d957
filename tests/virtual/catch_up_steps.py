"""Steps that the stories about late runs share."""

import shutil

from leader.base.durations import MILLISECOND_NS
from tests.virtual.job_helpers import (
    forecast,
    recent,
    stop_services_until,
)

LAUNCH = "leader job catch-up"


def daily(*jobs: str, at: str = "0 2", max_delay: str = "6h") -> str:
    """Return a crontab that runs these jobs daily."""
    lines = (f"{at} * * * root LEADER_JOB={job} {job}\n" for job in jobs)
    return f'SHELL=/usr/bin/leader-once\nLEADER_CATCH_UP="{max_delay}"\n{"".join(lines)}'


def miss_runs(cluster) -> None:
    """Let the agents record their lines, stop them over 02:00, and wait until they have found the misses."""
    cluster.wait_until("01:57")
    stop_services_until(cluster, "02:10")
    cluster.wait(minutes=1.5)


def assert_one_late_start(cluster, by: str) -> None:
    """Check that the backup has started once by this time, and that all nodes show it."""
    cluster.wait_until(by)
    assert [start.tick for start in cluster.job("backup").starts] == ["02:00"]
    for machine in cluster.machines:
        assert (recent(machine, "backup"), forecast(machine, "backup")) == (["done"], "")


def remove_stamps(machine) -> None:
    """Make the launcher forget what it has tried, so that only the agents prevent a second start."""
    shutil.rmtree(machine.root / "var/lib/leader-catch-up", ignore_errors=True)


def call_late(cluster, job: str) -> int:
    """Make the call that a launcher would make for the run of 02:00, and return the exit code."""
    tick_ms = cluster.wall_ns_at("02:00") // MILLISECOND_NS
    return cluster.leader().run(f"leader once {job} --late={tick_ms} -- {job}").result
