"""A driver for the state machine of one call, in virtual time."""

from collections.abc import Iterable

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.quorum import JointQuorum
from leader.jobs.claims.run_cache import RunCache
from leader.jobs.claims.runs import ClaimScheduledRun, RunOperationResult, RunOperationVerdict, TickOperation
from leader.jobs.claims.tick_claim import (
    JobClaimClusterState,
    JobClaimRequest,
    PerServerRunOperation,
    ScheduledRunClaimer,
)
from leader.model.runs import RunRecord, RunState

NAMES = ("1", "2", "3")
LEASE_MS = 10_000
CALLED_MS = 1_790_000_000_000
HOLDER = LeaseHolder("a", "i", 7)
ALL_NODES = frozenset({"a", "b"})


def claim_request(*, wait_ms: int = 20_000, overlaps: bool = True, reruns: bool = False) -> JobClaimRequest:
    """Build a claim request with default values."""
    return JobClaimRequest("report", "mine", "a", "default", CALLED_MS, 45_000, wait_ms, overlaps, reruns)


def other_run(state: RunState = RunState.RUNNING, *, before_ms: int = 0) -> RunRecord:
    """Build another node's run, called `before_ms` earlier by that node's clock. Its stored age is wrong."""
    return RunRecord("report", "other", state, "b", "default", 6, CALLED_MS - before_ms, age_ms=3_600_000)


class ClaimDriver:
    """One claimer with a test-controlled cluster state and clock."""

    def __init__(
        self,
        asked: JobClaimRequest,
        *,
        leads: bool,
        now_ms: int = 0,
        lists: tuple[tuple[str, ...], ...] = (NAMES,),
    ) -> None:
        self.now = now_ms * MILLISECOND_NS
        self.holder = HOLDER if leads else None
        self.quorum = JointQuorum(lists)
        self.answering = frozenset(self.quorum.instances)
        self.alive = self.seen_lately = ALL_NODES
        self.returned: dict[str, int] = {}
        self.cache = RunCache()
        self._last_requests: dict[str, TickOperation] = {}
        self.claimer = ScheduledRunClaimer(asked, self.quorum, LEASE_MS, self.now, self.cache)

    def step(self) -> list[PerServerRunOperation]:
        """Return the requests that are due now."""
        requests = self.claimer.step(
            JobClaimClusterState(self.holder, self.answering, self.alive, self.seen_lately, self.returned),
            self.now,
        )
        self._last_requests.update((request.instance, request.operation) for request in requests)
        return requests

    def confirm(self) -> list[PerServerRunOperation]:
        """Let all instances confirm the holder, and return the claims that follow."""
        self.step()
        return self.answer(self.quorum.instances, RunOperationVerdict.HOLDER)

    def time_out(self, instances: Iterable[str]) -> list[PerServerRunOperation]:
        """End the requests to these instances without a reply, and return the next requests."""
        for name in instances:
            self.claimer.on_timeout(name)
        return self.step()

    def answer(
        self, instances: Iterable[str], verdict: RunOperationVerdict, *runs: RunRecord
    ) -> list[PerServerRunOperation]:
        """Deliver replies from these instances, and return the next requests."""
        for name in instances:
            if verdict in (RunOperationVerdict.GRANTED, RunOperationVerdict.STARTED):
                assert isinstance(self._last_requests[name], ClaimScheduledRun), "no claim was sent"
            self.cache.on_reply(name, runs, self.now)
            self.claimer.on_reply(name, f"p{name}", RunOperationResult(verdict, runs), self.now)
        return self.step()

    def notice(self, run: RunRecord) -> list[PerServerRunOperation]:
        """Publish a run from an instance, and return the next requests."""
        self.cache.on_published(run, self.now)
        self.claimer.on_published(run, self.now)
        return self.step()

    def is_decided(self) -> bool:
        """Return whether the claimer has decided."""
        return self.claimer.decision is not None

    def pass_ms(self, milliseconds: int) -> list[PerServerRunOperation]:
        """Advance time, and return the requests that are then due."""
        self.now += milliseconds * MILLISECOND_NS
        return self.step()
