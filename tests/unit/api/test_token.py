"""Reading a program's fencing token, and checking that its leadership is still valid."""

from collections.abc import Callable
from pathlib import Path

import pytest

import leader
from leader.api.client import Client
from leader.api.token import FencingToken, resolve_token
from leader.base.snapshot import LeadershipStatus
from leader.errors import AgentUnreachable, LeadershipLost, UnknownElection, UsageError
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.api.fakes import FakeSource, thread
from tests.unit.api.lease_clock import (
    LONG_LEASE,
    REMAINING_S,
    LeaseClock,
)

EnvironmentSetter = Callable[..., None]


@pytest.fixture
def set_run_environment(monkeypatch: pytest.MonkeyPatch) -> EnvironmentSetter:
    """Return a function that sets environment variables as `leader run` does."""

    def start(**variables: object) -> None:
        for name, value in variables.items():
            monkeypatch.setenv(f"LEADER_{name}", str(value))

    return start


def test_token_is_read_from_environment_or_arguments(set_run_environment: EnvironmentSetter) -> None:
    """A token consists of the election and the term."""
    set_run_environment(TERM=4610, ELECTION="reports")
    assert leader.term() == 4610
    assert resolve_token({"LEADER_TERM": "7", "LEADER_ELECTION": "reports"}) == FencingToken("reports", 7)
    assert resolve_token({"LEADER_TERM": "7"}) == FencingToken("default", 7)
    assert resolve_token({"LEADER_TERM": "7", "LEADER_ELECTION": "reports"}, term=8) == FencingToken(
        "reports", 8
    )
    assert resolve_token({}, "reports", 8) == FencingToken("reports", 8)


@pytest.mark.parametrize(
    ("environment", "message"),
    [
        ({}, "LEADER_TERM is not set: start this program with `leader run`"),
        ({"LEADER_TERM": ""}, "not set"),
        ({"LEADER_TERM": "-1"}, "'-1' and not a number"),
        ({"LEADER_TERM": "x", "LEADER_ELECTION": "default"}, "'x' and not a number"),
        ({"LEADER_TERM": "٣"}, "not a number"),
        ({"LEADER_TERM": "7", "LEADER_ELECTION": "reports"}, "the term of 'reports' and not of 'default'"),
    ],
)
def test_missing_or_invalid_token_raises_usage_error(environment: dict[str, str], message: str) -> None:
    """The message names a remedy, since the usual cause is a job that was started by hand."""
    with pytest.raises(UsageError, match=message):
        resolve_token(environment, "default")


def test_check_confirms_term_from_environment(path: Path, set_run_environment: EnvironmentSetter) -> None:
    """It returns the remaining lease of the election that the program was started for."""
    set_run_environment(SOCKET=path, TERM=4610, ELECTION="reports")
    with thread(path, FakeSource(**LONG_LEASE)):
        assert leader.check().election == "reports"
        assert REMAINING_S - WAIT_TIMEOUT_S < leader.check(for_s=5).remaining_ms / 1000 <= REMAINING_S


@pytest.mark.parametrize(
    ("settings", "for_s", "message"),
    [
        ({"term": 4611}, 0, "with term 4610 but with 4611"),
        ({"leads": False}, 0, "no longer leads default with term 4610; web-2 does"),
        (LONG_LEASE, 600, r"only for 5\d\d\.\d{3} s more: ask for less than 600 s"),
    ],
)
def test_check_raises_when_leadership_is_lost_or_lease_too_short(
    path: Path, settings: dict[str, object], for_s: float, message: str
) -> None:
    """A different term is a different leadership, even on the same node."""
    with thread(path, FakeSource(**settings)), pytest.raises(LeadershipLost, match=message) as caught:
        Client(path).check(term=4610, for_s=for_s)
    assert caught.value.exit_code == 75


def test_check_without_agent_raises_unreachable_not_leadership_lost(path: Path) -> None:
    """An unknown election has its own error too."""
    with pytest.raises(AgentUnreachable):
        Client(path).check(term=4610)
    with thread(path), pytest.raises(UnknownElection):
        Client(path).check("nope", term=4610)


class ResumingSource(FakeSource):
    """A restarted agent whose first responses are "not leader"."""

    def __init__(self) -> None:
        super().__init__()
        self.not_leader_responses = 3

    def leadership(self, election: str) -> LeadershipStatus:
        if self.not_leader_responses:
            self.not_leader_responses -= 1
            return LeadershipStatus(election, self.node, False, 0, "", 0)
        return super().leadership(election)


def test_check_retries_while_restarted_agent_resumes(path: Path) -> None:
    """An agent restart does not stop jobs, so it must not fail the check either."""
    with thread(path, ResumingSource()):
        assert Client(path).check(term=4610).leader


def test_check_stops_retrying_after_request_timeout(path: Path, clock: LeaseClock) -> None:
    """The agent may never resume."""
    source = ResumingSource()
    source.not_leader_responses = 10**6
    client = Client(path, timeout=100)
    clock.advance_after_each_response(client, 60)
    with thread(path, source), pytest.raises(LeadershipLost, match="nobody does"):
        client.check(term=4610)
