"""Resource usage, exceeded limits, and missing mounts and processes."""

import os
import subprocess
from pathlib import Path

import psutil
import pytest

from leader.config.model import HealthCheckConfig
from leader.node import vitals
from leader.node.vitals import ResourceUsageSample
from tests.support.polling import until
from tests.support.processes import running

READABLE_SAMPLE = ResourceUsageSample(0.5, 60.0, free_disk_percent={"/": 40.0, "/srv": 3.0}, failures={})
UNREADABLE_SAMPLE = ResourceUsageSample(
    None, None, free_disk_percent={"/": 40.0}, failures={"/gone": "Stale file handle"}
)


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (HealthCheckConfig(max_load_per_cpu=0.4), "the load per CPU is 0.5, more than max_load_per_cpu 0.4"),
        (HealthCheckConfig(max_memory_percent=50.0), "60% of the memory is in use, more than max_memory 50%"),
        (
            HealthCheckConfig(min_free_disk_percent={"/": 2.0, "/srv": 5.0}),
            "3% of the disk at /srv is free, less than min_free_disk 5%",
        ),
    ],
)
def test_exceeded_limit_is_reported_with_value_and_limit(limits: HealthCheckConfig, message: str) -> None:
    """The message tells the reader which key to change or what to fix."""
    assert vitals.check_limits(limits, READABLE_SAMPLE) == [message]


def test_usage_within_limits_reports_no_problem() -> None:
    """A value equal to the limit is within it."""
    limits = HealthCheckConfig(
        max_load_per_cpu=0.5, max_memory_percent=60.0, min_free_disk_percent={"/": 40.0, "/srv": 3.0}
    )
    assert vitals.check_limits(limits, READABLE_SAMPLE) == []


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (
            HealthCheckConfig(max_load_per_cpu=9.0),
            "the load, which max_load_per_cpu limits, cannot be read: let",
        ),
        (
            HealthCheckConfig(max_memory_percent=99.0),
            "the memory in use, which max_memory limits, cannot be read",
        ),
        (
            HealthCheckConfig(min_free_disk_percent={"/gone": 1.0}),
            "the disk at /gone cannot be examined: Stale file handle",
        ),
    ],
)
def test_unreadable_value_with_a_limit_is_reported(limits: HealthCheckConfig, message: str) -> None:
    """It is unknown whether the value is within the limit."""
    (reported,) = vitals.check_limits(limits, UNREADABLE_SAMPLE)
    assert reported.startswith(message)


def test_unreadable_value_without_a_limit_is_not_reported() -> None:
    """The value is not shown either."""
    assert vitals.check_limits(HealthCheckConfig(min_free_disk_percent={"/": 1.0}), UNREADABLE_SAMPLE) == []
    assert UNREADABLE_SAMPLE.view() is None


def test_missing_disk_is_reported_as_read_failure_not_as_full() -> None:
    """The other disks are still read."""
    found = vitals.read_vitals(["/no/such/disk"])
    assert found.failures == {"/no/such/disk": "No such file or directory"}
    assert found.free_disk_percent.keys() == {"/"}


def test_memory_usage_is_unknown_without_proc_meminfo(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """This is the case in a service with ProcSubset=pid."""
    assert vitals.read_vitals([]).view()
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path))
    assert vitals.read_vitals([]).memory_percent is None


def test_missing_required_mounts_and_processes_are_reported() -> None:
    """Those that exist are not reported."""
    limits = HealthCheckConfig(
        required_mounts=("/", "/no/such/mount"), required_processes=("no-such-process",)
    )
    assert vitals.check_requirements(limits) == [
        "nothing is mounted at /no/such/mount, which required_mounts names",
        "no process is called no-such-process, which required_processes names",
    ]


def is_reported_missing(name: str) -> bool:
    """Return whether this required process is reported as missing."""
    return vitals.check_requirements(HealthCheckConfig(required_processes=(name,))) != []


def test_zombie_does_not_satisfy_required_process(tmp_path: Path) -> None:
    """Its parent has not reaped it yet, so its name is still in /proc."""
    program = tmp_path / "soon-a-zombie"
    program.symlink_to("/bin/sleep")
    with running([program, "600"]) as process:
        until(lambda: not is_reported_missing(program.name), "it runs")
        process.kill()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        assert psutil.Process(process.pid).name() == program.name
        assert is_reported_missing(program.name)


def test_long_process_name_matches_in_full_and_truncated(tmp_path: Path) -> None:
    """The kernel keeps 15 characters. A program's command line may have more, but a script's does not."""
    program, script = tmp_path / "a-very-long-program", tmp_path / "a-much-longer-script"
    program.symlink_to("/bin/sleep")
    script.write_text("#!/bin/sh\nread line\n")
    script.chmod(0o755)
    with (
        running([program, "600"]),
        running([script], stdin=subprocess.PIPE),
    ):
        for name in ("a-very-long-program", "a-very-long-pro", "a-much-longer-script", "a-much-longer-s"):
            until(lambda name=name: not is_reported_missing(name), f"{name} is found")
        for name in ("a-very-long", "a-very-long-prowler", "very-long-program"):
            assert is_reported_missing(name)
