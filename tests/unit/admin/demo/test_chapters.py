"""When the demo stops waiting for its scheduled runs."""

from types import SimpleNamespace

import pytest

from leader.admin.demo.chapters import wait_for_runs
from leader.display.demo import DemoTick


@pytest.mark.parametrize(
    ("tick", "is_decided"),
    [
        pytest.param(DemoTick(["a"], has_active_call=True), True, id="started"),
        pytest.param(DemoTick([]), True, id="lost"),
        pytest.param(DemoTick([], has_active_call=True), False, id="waiting"),
    ],
)
def test_wait_for_runs_ends_when_each_has_started_or_is_lost(tick, is_decided):
    """A crash loses a run only rarely, and the demo must then explain that instead of timing out."""
    checks = []
    cluster = SimpleNamespace(
        crontab=SimpleNamespace(ticks=lambda numbers: [tick for _ in numbers]),
        wait_until=lambda _what, condition, _timeout_ms: checks.append(condition()),
    )
    wait_for_runs(cluster, range(2))
    assert checks == [is_decided]
