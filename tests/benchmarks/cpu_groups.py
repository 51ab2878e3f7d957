"""Control groups that divide the CPU as systemd does among services. Needs root."""

import os
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.node import PROJECT
from tests.support.polling import until

DEFAULT_WEIGHT = 100
"""That of a unit without `CPUWeight`, such as cron's."""
DEFAULT_SHARES = 1024
"""The same weight in version 1 of the control groups. systemd converts it proportionally."""
CGROUP_ROOT = Path("/sys/fs/cgroup")


def agent_weight() -> int:
    """Return the `CPUWeight` of the agent's unit."""
    unit = (PROJECT / "packaging/systemd/leader.service").read_text()
    return int(re.search(r"^CPUWeight=(\d+)$", unit, re.MULTILINE)[1])


@contextmanager
def cpu_groups(weights: Mapping[str, int]) -> Iterator[dict[str, tuple[str, ...]]]:
    """Create sibling groups with these weights, and yield for each a prefix that runs a command in it.

    All of their processes must have been stopped when the block ends.
    """
    is_version_2 = (CGROUP_ROOT / "cgroup.controllers").exists()
    parent = (CGROUP_ROOT if is_version_2 else CGROUP_ROOT / "cpu") / f"leader-benchmark-{os.getpid()}"
    parent.mkdir()
    try:
        if is_version_2:
            (parent / "cgroup.subtree_control").write_text("+cpu")
        for name, weight in weights.items():
            (parent / name).mkdir()
            if is_version_2:
                (parent / name / "cpu.weight").write_text(str(weight))
            else:
                (parent / name / "cpu.shares").write_text(str(weight * DEFAULT_SHARES // DEFAULT_WEIGHT))
        script = 'echo $$ > "$0" && exec "$@"'
        yield {name: ("sh", "-c", script, str(parent / name / "cgroup.procs")) for name in weights}
    finally:
        for group in (*(parent / name for name in weights), parent):
            until(lambda group=group: _remove(group), f"{group} is empty")


def _remove(group: Path) -> bool:
    with suppress(OSError):  # a killed process takes a moment to leave
        group.rmdir()
    return not group.exists()
