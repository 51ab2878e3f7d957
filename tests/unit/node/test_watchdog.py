"""When the watchdog is opened, kept alive and stopped, given an agent's leaderships, claims and jobs."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import cast

import pytest

from leader.base import clock
from leader.config.model import WatchdogConfig, WatchdogMode
from leader.election.driver import ElectionDriver
from leader.election.eligibility import EligibilityTracker
from leader.election.rules.calls import LeaseHolder, QuorumCompatibilityKey
from leader.election.rules.events import (
    ElectorEvent,
    EligibilityChanged,
    Instant,
    LeadershipEndCause,
    StepDownRequested,
)
from leader.election.rules.quorum import JointQuorum
from leader.election.rules.tenure import LeaseTenure, TenureStage
from leader.election.shutdown import HandoverBlockingJobs
from leader.node.watchdog import INHERITED, TOO_LATE, WatchdogController, configured_device
from leader.node.watchdog_device import WatchdogDevice, WatchdogDeviceError

LEASE_MS = 10_000
CONFIG = WatchdogConfig(WatchdogMode.REQUIRED, "/dev/watchdog", 1_000, 8)
RESERVE_MS = CONFIG.reserve_ms(LEASE_MS)
S = 1_000_000_000


class FakeWatchdogDevice:
    """A device that records the commands that it receives."""

    path, identity = "/dev/watchdog", "Test"

    def __init__(self) -> None:
        self.commands: list[str] = []
        self.is_open = False
        self.fails = ""
        self.cannot_stop = False

    def check_access(self) -> str:
        """Report no access problem."""
        return ""

    def open(self, timeout_s: int) -> None:
        """Start the watchdog."""
        if self.fails == "open":
            raise WatchdogDeviceError("it cannot be opened")
        self.is_open = True
        self.commands.append(f"open {timeout_s}")

    def keep_alive(self) -> None:
        """Record a keep-alive."""
        if self.fails == "write":
            raise WatchdogDeviceError("it cannot be kept alive")
        self.commands.append("alive")

    def stop(self) -> bool:
        """Stop the watchdog, if it can be stopped."""
        self.commands.append("stop")
        self.is_open = self.cannot_stop
        return not self.cannot_stop

    def make_inheritable(self) -> str:
        """Return the file descriptor."""
        return "7"


@dataclass
class FakeElector:
    """The part of an elector that the watchdog controller uses."""

    tenure: LeaseTenure | None = None

    def leads(self, now: Instant) -> bool:
        """Return whether the grants make this node the leader at `now`."""
        return self.tenure is not None and self.tenure.leads(now)

    def enter(self, stage: TenureStage, now: Instant) -> None:
        """Create the tenure if necessary, and enter the stage."""
        if self.tenure is None:
            self.tenure = LeaseTenure(
                LeaseHolder("a", "i", 7),
                stage,
                now,
                JointQuorum((("x",),)),
                QuorumCompatibilityKey(1, "f", LEASE_MS),
                reserve_ns=RESERVE_MS * 1_000_000,
            )
        self.tenure.enter(stage, now)

    def vote(self, sent_at: Instant) -> None:
        """Grant a renewal that was sent at `sent_at`."""
        assert self.tenure is not None
        self.tenure.grant("x", "p", sent_at)


@dataclass
class WatchdogHarness:
    """One agent with two elections, a fake clock and a fake device."""

    device: FakeWatchdogDevice = field(default_factory=FakeWatchdogDevice)
    now: Instant = 100 * S
    x: FakeElector = field(default_factory=FakeElector)
    y: FakeElector = field(default_factory=FakeElector)
    guards: HandoverBlockingJobs = field(default_factory=HandoverBlockingJobs)
    fed: list[ElectorEvent] = field(default_factory=list)
    changed: Callable[[], None] | None = None

    def __post_init__(self) -> None:
        self.electors = {"x": self.x, "y": self.y}
        self.watchdog = WatchdogController(
            CONFIG,
            cast(WatchdogDevice, self.device),
            driver=cast(ElectionDriver, self),
            eligibility=EligibilityTracker(self.feed_all),
            lease_ns=LEASE_MS * 1_000_000,
            started_at=self.now,
        )

    def feed_all(self, event: ElectorEvent) -> None:
        """Record an event for the elections."""
        self.fed.append(event)

    def at(self, seconds: float) -> list[str]:
        """Update the controller this many seconds after the start, and return the device's commands."""
        self.now = int((100 + seconds) * S)
        del self.device.commands[:]
        self.watchdog.update()
        return list(self.device.commands)

    def lead(self, election: FakeElector, seconds: float = 0) -> None:
        """Claim the election and win it with a vote sent at that time."""
        moment = int((100 + seconds) * S)
        election.enter(TenureStage.SAVING_TERM, moment)
        self.at(seconds)
        election.enter(TenureStage.LEADING, moment)
        election.vote(moment)
        self.at(seconds)


@pytest.fixture
async def harness(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[WatchdogHarness]:
    """Provide a started harness whose clock replaces the real one."""
    harness = WatchdogHarness()
    monkeypatch.setattr(clock, "now_ns", lambda: harness.now)
    harness.watchdog.start()
    yield harness
    harness.watchdog.close(keeps_leading=False)
    await asyncio.sleep(0)


async def test_watchdog_starts_before_claim_is_sent_and_stops_if_claim_fails(
    harness: WatchdogHarness,
) -> None:
    """It starts while the term is being saved. Without a claim, the device gets no command."""
    assert harness.at(0) == []
    harness.x.enter(TenureStage.SAVING_TERM, harness.now)
    assert harness.at(0) == ["open 8", "alive"]
    harness.x.enter(TenureStage.CLAIMING, harness.now)
    assert harness.at(0.5) == []
    harness.x.tenure = None
    assert harness.at(1) == ["stop"]


async def test_timely_renewal_sends_one_keep_alive_and_late_renewal_none(harness: WatchdogHarness) -> None:
    """The 8 s timeout must expire no later than 9 s after the renewal was sent."""
    harness.lead(harness.x)
    assert harness.at(0.1) == []
    harness.x.vote(103 * S)
    assert harness.at(3.2) == ["alive"]
    assert harness.at(3.3) == []
    harness.x.vote(106 * S)
    assert harness.at(7.1) == []
    assert harness.x.leads(harness.now)


async def test_leader_with_late_renewals_steps_down_before_watchdog_fires(
    harness: WatchdogHarness,
) -> None:
    """It steps down one safety margin earlier, 7 s after the last keep-alive."""
    harness.lead(harness.x)
    harness.x.vote(105 * S)
    harness.at(6.9)
    assert harness.x.leads(harness.now)
    assert harness.fed == []
    harness.at(7.0)
    assert harness.fed == [StepDownRequested(TOO_LATE, cause=LeadershipEndCause.QUORUM_LOST, cooldown=False)]


async def test_leader_without_renewal_stops_leading_before_watchdog_fires(harness: WatchdogHarness) -> None:
    """Leadership ends 7 s after the vote was sent, and the watchdog fires 8 s after the reply."""
    harness.lead(harness.x)
    assert harness.x.leads(int(106.99 * S))
    assert not harness.x.leads(107 * S)
    assert harness.at(7) == []
    assert harness.fed == []


async def test_watchdog_stays_armed_without_keep_alives_while_jobs_are_stopping(
    harness: WatchdogHarness,
) -> None:
    """It fires if the jobs do not end, and is stopped once they have."""
    harness.lead(harness.x)
    unregister = harness.guards.register("x", lambda _event: None)
    assert harness.x.tenure is not None
    harness.x.enter(TenureStage.YIELDING, harness.now)
    assert harness.at(1) == []
    harness.x.tenure = None
    assert harness.at(2) == []
    unregister()
    assert harness.at(2.1) == ["stop"]


async def test_least_recently_renewed_election_limits_keep_alives(harness: WatchdogHarness) -> None:
    """A yielding election blocks all keep-alives, even if the node leads the other one."""
    harness.lead(harness.x)
    harness.lead(harness.y)
    harness.y.vote(103 * S)
    assert harness.at(3.1) == []
    harness.x.vote(102 * S)
    assert harness.at(3.2) == []
    harness.x.vote(103 * S)
    assert harness.at(3.3) == ["alive"]
    harness.x.enter(TenureStage.YIELDING, harness.now)
    harness.y.vote(106 * S)
    assert harness.at(6.1) == []
    harness.x.tenure = None
    assert harness.at(6.2) == ["alive"]


async def test_watchdog_keep_alive_during_resume_waits_for_previous_deadline(
    harness: WatchdogHarness,
) -> None:
    """The watchdog runs while the previous process's jobs may run, and is extended only afterwards."""
    harness.x.enter(TenureStage.RESUMING, harness.now)
    assert harness.at(0) == ["open 8", "alive"]
    assert harness.at(6.9) == []
    assert harness.at(7.0) == ["alive"]


@pytest.mark.parametrize("fault", ["open", "write"])
async def test_failing_watchdog_makes_node_ineligible_until_it_recovers(
    harness: WatchdogHarness, fault: str
) -> None:
    """The node is reported as unfit, with the device's error message."""
    harness.device.fails = fault
    harness.x.enter(TenureStage.SAVING_TERM, harness.now)
    harness.at(0)
    (event,) = harness.fed
    assert isinstance(event, EligibilityChanged)
    assert (event.allowed, event.cause) == (False, LeadershipEndCause.UNGUARDED)
    assert event.reason.startswith("unhealthy: it cannot be ")
    harness.device.fails = ""
    harness.x.tenure = None
    harness.at(1)
    harness.watchdog.start()
    assert harness.fed[-1] == EligibilityChanged(allowed=True, reason="")


async def test_unstoppable_watchdog_is_kept_alive_without_leadership(harness: WatchdogHarness) -> None:
    """It gets a keep-alive every second while the agent runs."""
    harness.lead(harness.x)
    harness.device.cannot_stop = True
    harness.x.tenure = None
    assert harness.at(0.5) == ["stop"]
    assert harness.at(2) == ["alive"]
    assert harness.at(2.5) == []
    assert harness.at(3.5) == ["alive"]
    harness.device.cannot_stop = False


async def test_running_watchdog_is_passed_to_next_process(
    harness: WatchdogHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its descriptor and path are passed on, and it is not stopped."""
    monkeypatch.setenv(INHERITED, "")
    harness.lead(harness.x)
    del harness.device.commands[:]
    harness.watchdog.close(keeps_leading=True)
    assert os.environ[INHERITED] == "7 /dev/watchdog"
    assert harness.device.commands == []


async def test_unstoppable_watchdog_is_passed_on_at_reload_without_leadership(
    harness: WatchdogHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise a reload that changes the quorum would reset the machine."""
    monkeypatch.setenv(INHERITED, "")
    harness.device.is_open = harness.device.cannot_stop = True
    harness.watchdog.close(keeps_leading=False, is_reload=True)
    assert os.environ[INHERITED] == "7 /dev/watchdog"


async def test_inherited_watchdog_gets_new_timeout_only_without_leadership(
    harness: WatchdogHarness,
) -> None:
    """The previous process may have had another timeout. A leadership keeps it, and sends no keep-alive."""
    harness.device.is_open = True
    harness.watchdog.start()
    assert harness.device.commands == ["open 8", "alive", "stop"]
    del harness.device.commands[:]
    harness.device.is_open = True
    harness.x.enter(TenureStage.SAVING_RESUME, harness.now)
    harness.watchdog.start()
    assert harness.device.commands == []


def test_inherited_watchdog_is_stopped_if_no_longer_configured(
    monkeypatch: pytest.MonkeyPatch, tmp_path: object
) -> None:
    """The same applies if the configuration names another device."""
    for config in (WatchdogConfig(), CONFIG):
        reader, writer = os.pipe()
        monkeypatch.setenv(INHERITED, f"{writer} {tmp_path}/other")
        device = configured_device(config)
        assert device is None or not device.is_open
        assert os.read(reader, 10) == b"V"
        assert os.read(reader, 10) == b""
        os.close(reader)


def test_inherited_watchdog_is_reused_if_still_configured(monkeypatch: pytest.MonkeyPatch) -> None:
    """The device is already open."""
    reader, writer = os.pipe()
    monkeypatch.setenv(INHERITED, f"{writer} {CONFIG.device}")
    device = configured_device(CONFIG)
    assert device is not None
    assert device.is_open
    assert device.stop()
    os.close(reader)
