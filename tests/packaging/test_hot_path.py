"""The latency of `leader is-leader`, which crontabs call every minute, in the installed package."""

import json
from collections.abc import Callable

import pytest

from tests.packaging.installed import lead
from tests.packaging.machine import SHARED, Machine

pytestmark = [
    pytest.mark.xdist_group("packages-hot-path"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server"),
    pytest.mark.timeout(300),
]
MAX_RATIO = 1.3
"""The maximum duration, as a multiple of Python's startup time."""
MEASURE = """\
import json, statistics, subprocess, time
commands = {
    "python": ["/usr/lib/leader/bin/python", "-I", "-c", "pass"],
    "leader": ["/usr/bin/leader", "is-leader"],
}
taken = {name: [] for name in commands}
for turn in range(220):
    for name, command in commands.items():
        began = time.perf_counter_ns()
        subprocess.run(command, env={"PATH": "/usr/bin:/bin"}, check=True)
        taken[name].append(time.perf_counter_ns() - began)
print(json.dumps({name: statistics.quantiles(times[20:], n=10)[0] / 1e6 for name, times in taken.items()}))
"""
"""The commands alternate and the 10th percentile counts, so other load on the machine matters little."""


def test_is_leader_takes_little_longer_than_python_startup(
    node: Machine, figures: Callable[[str], None]
) -> None:
    """It runs in cron's environment. The baseline is the package's own Python with an empty program."""
    lead(node)
    node.write(f"{SHARED}/measure.py", MEASURE)
    ms = json.loads(node.do(f"/usr/bin/python3 {SHARED}/measure.py", user="nobody", within_s=200))
    ratio = ms["leader"] / ms["python"]
    figures(f"is-leader {ms['leader']:.2f} ms, Python alone {ms['python']:.2f} ms: {ratio:.2f} times")
    assert ratio < MAX_RATIO
