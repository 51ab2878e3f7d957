"""What a container may use, and does: of files as the kernel writes them, and of real threads."""

from pathlib import Path

import pytest

from leader.agent import vitals
from tests.support.polling import until
from tests.support.processes import running

HOST_BYTES = 8_000_000_000
SECOND = {
    "memory.max": "1000000000",
    "memory.current": "700000000",
    "memory.stat": "anon 500000000\ninactive_file 200000000",
    "cpu.max": "50000 100000",
}
FIRST = {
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


def put(cgroup: Path, files: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the first cgroup say this."""
    for name, text in files.items():
        (cgroup / name).parent.mkdir(exist_ok=True)
        (cgroup / name).write_text(f"{text}\n")
    monkeypatch.setattr(vitals, "CGROUP", cgroup)


@pytest.mark.parametrize("files", [SECOND, FIRST], ids=["version 2", "version 1"])
def test_limits_of_a_container_count_instead_of_its_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str]
) -> None:
    """Files that the kernel can drop at any time are not in use."""
    put(tmp_path, files, monkeypatch)
    assert vitals.memory_percent(HOST_BYTES) == 50.0
    assert vitals.cpu_quota() == 0.5
    assert vitals.read_vitals([]).memory_percent == 50.0


@pytest.mark.parametrize("files", UNLIMITED, ids=["host", "version 2", "version 1"])
def test_without_a_limit_the_figures_of_the_host_count(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: dict[str, str]
) -> None:
    """As on a host, whose first cgroup has none."""
    put(tmp_path, files, monkeypatch)
    assert vitals.memory_percent(HOST_BYTES) is None
    assert vitals.cpu_quota() is None


def test_the_load_of_a_container_is_that_of_its_threads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One that never rests is one more, and half a processor has twice the load of it."""
    put(tmp_path, SECOND, monkeypatch)
    with running(["/bin/sh", "-c", "while :; do :; done"]) as busy:
        proc = tmp_path / "proc"
        proc.mkdir()
        (proc / str(busy.pid)).symlink_to(f"/proc/{busy.pid}")
        monkeypatch.setattr(vitals, "PROC", proc)
        until(lambda: vitals.read_vitals([]).load_per_cpu == 2.0, "it runs")
        load = vitals.ContainerLoadAverage()
        assert load.average() == 1.0
        busy.kill()
        until(lambda: vitals.read_vitals([]).load_per_cpu == 0.0, "it has ended")
        assert 0.5 < load.average() < 1.0
