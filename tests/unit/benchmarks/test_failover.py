"""How the hand-over benchmark gives each system its turns, and reports the ratios."""

import signal
from functools import partial

import pytest

from tests.benchmarks import rows
from tests.benchmarks.failover import ETCD, RELEASE, SET_NX, measure_in_turns, report_hand_overs
from tests.benchmarks.page import page
from tests.benchmarks.published import HAND_OVER
from tests.benchmarks.rows import OWN, Row
from tests.benchmarks.runs import Run
from tests.e2e.released import PREVIOUS_VERSION

RUN = Run("failover-among-3", "", "", 1.0, 0.0, False, 0, (), "a machine", "versions", 5)


def test_systems_get_the_same_pauses_in_varying_order() -> None:
    """Each time is stored under the system that was measured."""
    turns: list[tuple[str, float]] = []

    def signal_leader(name: str, took_ms: float, number: signal.Signals, pause_s: float) -> float:
        assert number is signal.SIGTERM
        turns.append((name, pause_s))
        return took_ms

    systems = {OWN: partial(signal_leader, OWN, 12.0), ETCD: partial(signal_leader, ETCD, 8.0)}
    assert measure_in_turns(systems, 100) == {OWN: [12.0] * 100, ETCD: [8.0] * 100}
    assert [pause for _, pause in turns[::2]] == [pause for _, pause in turns[1::2]]
    assert {name for name, _ in turns[::2]} == {OWN, ETCD}


@pytest.mark.parametrize(
    ("release_ms", "ratio", "verdict"), [(12.0, "1", "reached"), (11.2, "1.07", "MISSED")]
)
def test_hand_over_row_shows_ratios_to_etcd_and_release(
    monkeypatch: pytest.MonkeyPatch, release_ms: float, ratio: str, verdict: str
) -> None:
    """The release's version is stored with its figure. Only the ratio to etcd is for the page."""
    recorded: list[Row] = []
    monkeypatch.setattr(rows, "record", recorded.append)
    times_ms = {OWN: [11.0, 12.0, 90.0], RELEASE: [release_ms] * 3, ETCD: [10.0] * 3, SET_NX: [50.0] * 3}
    report_hand_overs(HAND_OVER.format(3), times_ms)
    (line,) = (line for line in page([RUN], recorded).splitlines() if "Planned hand-over" in line)
    _, own, _, goals, *_ = line.strip("| ").split(" | ")
    assert (own, goals) == ("12 ms, p99 90 ms, 1.2 times etcd", "≤ 1 times etcd: **missed**")
    assert f"time ratio {ratio} times version {PREVIOUS_VERSION}" in str(recorded[0])
    assert f"≤ 1.05 times version {PREVIOUS_VERSION}: {verdict}" in str(recorded[0])
