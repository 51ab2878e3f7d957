"""A container's resource limits and usage, read from files in the kernel's format and from real threads."""

import math
from pathlib import Path

import pytest

from leader.base.durations import MINUTE_NS
from leader.node import vitals
from tests.support.polling import until
from tests.support.processes import running

HOST_BYTES = 8_000_000_000
CGROUP_V2 = {
    "memory.max": "1000000000",
    "memory.current": "700000000",
    "memory.stat": "anon 500000000\ninactive_file 200000000",
    "cpu.max": "50000 100000",
}
CGROUP_V1 = {
    "memory/memory.limit_in_bytes": "1000000000",
    "memory/memory.usage_in_bytes": "700000000",
    "memory/memory.stat": "cache 1\ntotal_inactive_file 200000000",
    "cpu/cpu.cfs_quota_us": "50000",
    "cpu/cpu.cfs_period_us": "100000",
}
UNLIMITED = [
    {},
    {"memory.max": "max", "memory.current": "700", "cpu.max": "max 100000"},
    {"memory/memory.limit_in_bytes": "9223372036854771712", "cpu/cpu.cfs_quota_us": "-1"},
]


def write_cgroup(cgroup: Path, files: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Write these files and use their directory as the root cgroup."""
    for name, text in files.items():
        (cgroup / name).parent.mkdir(exist_ok=True)
        (cgroup / name).write_text(f"{text}\n")
    monkeypatch.setattr(vitals, "CGROUP", cgroup)


@pytest.mark.parametrize("files", [CGROUP_V2, CGROUP_V1], ids=["version 2", "version 1"])
def test_container_limits_take_precedence_over_host_resources(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str]
) -> None:
    """Page cache that the kernel can drop at any time does not count as used memory."""
    write_cgroup(tmp_path, files, monkeypatch)
    assert vitals.memory_percent(HOST_BYTES) == 50.0
    assert vitals.cpu_quota() == 0.5
    assert vitals.read_vitals([]).memory_percent == 50.0


@pytest.mark.parametrize("files", UNLIMITED, ids=["host", "version 2", "version 1"])
def test_cgroup_without_limits_falls_back_to_host_resources(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str]
) -> None:
    """This is the case on a host, whose root cgroup has no limits."""
    write_cgroup(tmp_path, files, monkeypatch)
    assert vitals.memory_percent(HOST_BYTES) is None
    assert vitals.cpu_quota() is None


def test_container_load_counts_its_runnable_threads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A busy thread adds 1 to the load, which is 2 per CPU with a quota of half a CPU."""
    write_cgroup(tmp_path, CGROUP_V2, monkeypatch)
    with running(["/bin/sh", "-c", "while :; do :; done"]) as busy:
        proc = tmp_path / "proc"
        proc.mkdir()
        (proc / str(busy.pid)).symlink_to(f"/proc/{busy.pid}")
        monkeypatch.setattr(vitals, "PROC", proc)
        until(lambda: vitals.read_vitals([]).load_per_cpu == 2.0, "it runs")
        monkeypatch.setattr(vitals, "now_ns", lambda: 0)
        load = vitals.ContainerLoadAverage()
        assert load.average() == 1.0
        busy.kill()
        until(lambda: vitals.read_vitals([]).load_per_cpu == 0.0, "it has ended")
        monkeypatch.setattr(vitals, "now_ns", lambda: MINUTE_NS)
        assert load.average() == pytest.approx(1 / math.e)
