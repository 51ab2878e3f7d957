"""`leader health` and `leader status` against a fake agent."""

from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.durations import SECOND_NS
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView, StallOrClockJumpView
from leader.cli.main import main
from leader.problems.verdict import PENDING_MESSAGE
from tests.unit.api.fakes import FakeSource, thread

OK, WARNING, CRITICAL, UNKNOWN = range(4)


class InitiallyLeaderlessSource(FakeSource):
    """Reports no leader for the first `leaderless_requests` status requests."""

    status_requests = 0
    leaderless_requests = 0

    def view(self) -> ClusterStatusView:
        self.status_requests += 1
        view = super().view()
        leader = "" if self.status_requests <= self.leaderless_requests else "web-2"
        return replace(view, elections=tuple(replace(e, leader=leader) for e in view.elections))


class StartingSource(FakeSource):
    """An agent that hears from no Redis server until it is asked for `pending_verdicts` verdicts."""

    pending_verdicts = 0

    def is_starting(self) -> bool:
        self.pending_verdicts -= 1
        return self.pending_verdicts > 0

    def view(self) -> ClusterStatusView:
        view = super().view()
        if self.pending_verdicts <= 1:
            return view
        elections = tuple(replace(entry, leader="") for entry in view.elections)
        return replace(view, tolerates=-1, verdict="no majority: 0 of 3 respond", elections=elections)


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Record the pauses between two polls, each of which takes one simulated second."""
    recorded: list[float] = []
    monkeypatch.setattr("leader.cli.problems.sleep", recorded.append)
    monkeypatch.setattr("leader.cli.problems.now_ns", lambda: len(recorded) * SECOND_NS)
    return recorded


def health(source: FakeSource, directory: Path, *arguments: str, timeout: str = "30s") -> int:
    """Run `leader health` and return its exit code. A long timeout allows for a loaded machine."""
    path = directory / "leader.sock"
    with thread(path, source):
        return main(["health", "--socket", str(path), "--timeout", timeout, *arguments])


def test_health_is_ok_after_brief_leaderless_period(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """As in a planned handover, the check polls again and reports the new leader."""
    source = InitiallyLeaderlessSource()
    source.leaderless_requests = 3
    assert health(source, tmp_path) == OK
    assert capsys.readouterr().out.startswith(
        "LEADER OK - default: web-2 leads; reports: web-2 leads; well |"
    )


@pytest.mark.parametrize(("lease_ms", "timeout"), [(20_000, "40s"), (40_000, "20s")])
def test_health_is_critical_without_leader_for_lease_or_timeout(
    tmp_path: Path, pauses: list[float], lease_ms: int, timeout: str
) -> None:
    """The shorter of the two applies, since a check must return."""
    source = InitiallyLeaderlessSource(lease_ms=lease_ms)
    source.leaderless_requests = 1_000_000
    assert health(source, tmp_path, timeout=timeout) == CRITICAL
    assert len(pauses) == 20
    assert source.status_requests > 20


@pytest.mark.parametrize(
    ("pending_verdicts", "code", "start", "waited_s"),
    [
        (4, OK, "LEADER OK - default: this node leads", 3),
        (1000, CRITICAL, "LEADER CRITICAL - no majority", 30),
    ],
)
def test_health_waits_for_the_verdict_of_a_starting_agent_until_its_timeout(  # noqa: PLR0913, PLR0917
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    pauses: list[float],
    pending_verdicts: int,
    code: int,
    start: str,
    waited_s: int,
) -> None:
    """After the timeout, it reports what the agent knows."""
    source = StartingSource()
    source.pending_verdicts = pending_verdicts
    assert health(source, tmp_path) == code
    assert capsys.readouterr().out.startswith(start)
    assert len(pauses) == waited_s


@pytest.mark.usefixtures("pauses")
def test_status_says_that_a_starting_agent_has_no_verdict(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """It exits 0 as always."""
    source, path = StartingSource(), tmp_path / "leader.sock"
    source.pending_verdicts = 1000
    with thread(path, source):
        assert main(["status", "--socket", str(path), "--timeout", "30s"]) == 0
    assert PENDING_MESSAGE in capsys.readouterr().out


def test_health_of_named_election_is_ok_and_unknown_if_missing(tmp_path: Path) -> None:
    """An unknown election is the caller's mistake, not a fault of the cluster."""
    assert health(FakeSource(), tmp_path, "reports") == OK
    assert health(FakeSource(), tmp_path, "nope") == UNKNOWN


@pytest.mark.parametrize(("ms_ago", "code"), [(60_000, WARNING), (7_200_000, OK)])
def test_health_warns_of_incident_for_one_hour(tmp_path: Path, ms_ago: int, code: int) -> None:
    """An agent stall is such an incident."""
    incident = StallOrClockJumpView("frozen", "", ms_ago, 4000, "the agent stalled for 4s")
    assert health(FakeSource(past=LeadershipHistoryView((), (incident,))), tmp_path) == code


def test_health_reports_internal_error_as_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The monitoring system gets one line that blames the check, not the cluster."""

    def fetch_verdict(*_: object, **__: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr("leader.cli.problems.fetch_verdict", fetch_verdict)
    assert health(FakeSource(), tmp_path) == UNKNOWN
    told = capsys.readouterr()
    assert (told.out.startswith("LEADER UNKNOWN - a bug in leader (ZeroDivisionError"), told.err) == (
        True,
        "",
    )
