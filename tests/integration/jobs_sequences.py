"""Seeded random sequences of job requests, lease changes and faults for one server.

The model's state guides generation, so that many requests match a stored run or miss it narrowly.

No two runs are ever equally far from the server's current time. `jobs.lua` leaves such ties to Lua's unstable
sort and to the server's hash order, so there is no single correct result to compare with.
"""

import itertools
from dataclasses import dataclass, replace
from random import Random

from leader.election.rules.calls import (
    MAX_TERM,
    LeaseHolder,
    LeaseOperation,
    LeaseRequest,
    LeaseState,
    ObserveLease,
    ReleaseLease,
    TakeLease,
)
from leader.jobs.claims.runs import (
    ClaimScheduledRun,
    ClaimTableLimit,
    ConfirmHolder,
    JobRunsRedisRequest,
    ReadRuns,
    ReportRunOutcome,
)
from leader.model.runs import RunRecord, RunState
from tests.integration.sequences import ServerFault
from tests.simulation.instance import ModelInstance
from tests.simulation.jobs_instance import StoredRun

JOB_WEIGHTS = {"report": 20, "mail": 2, "backup": 1, "sync": 1, "clean": 1}
"""One job gets most requests, so that it reaches the limit on runs."""
LIMIT_WEIGHTS = {ClaimTableLimit(max_jobs=4, kept_jobs=3): 12, ClaimTableLimit(max_jobs=2, kept_jobs=2): 1}
"""The limits on jobs are low, so that evictions are frequent. The lower one stands for an older agent."""
ELECTION_WEIGHTS = {"default": 3, "reports": 1}
STATE_WEIGHTS = dict.fromkeys(RunState, 1) | {
    RunState.MISSED: 8,
    RunState.RUNNING: 3,
    RunState.INTERRUPTED: 4,
}
FAULTS = (*ServerFault, ServerFault.RESTART_AT_ONCE, ServerFault.BACK_UP)
"""The faults that keep lease records but change the process ID occur twice as often."""
NODES = ("n1", "n2", "n3")
GAP_MS = 45_000
HOUR_MS = 3_600_000
LEASE_MS = 10_000

GRID_MS = 4
"""Run timestamps are distinct multiples of this, and the clock is 1 ms past one. That rules out ties."""
START_MS = 1_790_000_000_001


@dataclass(frozen=True, slots=True)
class JobsCall:
    """One call of `jobs.lua`."""

    requests: tuple[JobRunsRedisRequest, ...]
    now_ms: int
    """The server's clock when it executes the call."""
    sent_ms: int
    """The client's estimate of the server's clock when it sent the call, or 0 if unknown."""
    limit: ClaimTableLimit


Step = JobsCall | LeaseRequest | ServerFault


class JobsSequence:
    """A generator of random steps, which reads the server's state from `model`."""

    def __init__(self, seed: int, model: ModelInstance) -> None:
        self._random = Random(seed)
        self._model = model
        self._now_ms = START_MS
        # Faults are too rare for independent draws to cover every kind.
        self._faults = itertools.cycle(self._random.sample(FAULTS, len(FAULTS)))
        self._confirmed_elections = itertools.cycle((None, *ELECTION_WEIGHTS))
        """The election whose holder each read confirms, or None for a plain read."""
        self._nonce_count = 0
        self._used_timestamps: set[int] = set()

    def next(self) -> Step:
        """Return the next step: usually a call of `jobs.lua`, sometimes a lease request, rarely a fault."""
        if self._chance(0.03):
            return next(self._faults)
        election = self._pick(ELECTION_WEIGHTS)
        # Without a holder every claim is refused, so elect one soon.
        if self._chance(0.03 if self._current_holder(election) else 0.3):
            return LeaseRequest(election, self._new_nonce(), 0, self._lease_operation(election))
        return self._jobs_call()

    def _lease_operation(self, election: str) -> LeaseOperation:
        record = self._model.standing(election)
        if record is None or record.process != self._model.process:
            return ObserveLease()  # creates the record whose version a later request needs
        if holder := self._current_holder(election):
            return ReleaseLease(holder)
        holder = LeaseHolder(self._random.choice(NODES), "i1", record.term + 1)
        return TakeLease(record.version, holder, LEASE_MS)

    def _current_holder(self, election: str) -> LeaseHolder | None:
        record = self._model.standing(election)
        is_held = record and record.process == self._model.process and record.state is LeaseState.HELD
        return record.holder if is_held else None

    def _jobs_call(self) -> JobsCall:
        if self._chance(0.03):
            self._now_ms += self._random.choice((-HOUR_MS, HOUR_MS))  # the clock is stepped
        else:
            self._now_ms += self._random.choice((0, 1_000, 20_000, 60_000))
        # The estimate is unknown, exact, outdated by a hung server, or slightly ahead.
        sent_ms = self._random.choice((0, self._now_ms, self._now_ms - 50_000, self._now_ms + 7))
        count = self._random.choice((0, *[1] * 8, 2, 2, 4, 4))
        requests = tuple(self._request(sent_ms or self._now_ms) for _ in range(count))
        return JobsCall(requests, self._now_ms, sent_ms, self._pick(LIMIT_WEIGHTS))

    def _request(self, sent_ms: int) -> JobRunsRedisRequest:
        job = self._pick(JOB_WEIGHTS)
        kind = self._pick({"read": 1, "claim": 5, "report": 5})
        if kind == "read":
            election = next(self._confirmed_elections)
            read = ConfirmHolder(election, self._named_holder(election)) if election else ReadRuns()
            return JobRunsRedisRequest(self._random.choice(list(JOB_WEIGHTS)), read)
        stored = self._model.ledger.jobs.get(job, ())
        run = self._run(job, stored, sent_ms)
        gap_ms = self._random.choice((GAP_MS, GAP_MS, GAP_MS, 0))
        if self._chance(0.03):
            # The job name in the request counts, not the one in the run.
            job = self._random.choice(list(JOB_WEIGHTS))
        if kind == "claim":
            holder = self._claimant(run.election)
            return JobRunsRedisRequest(
                job, ClaimScheduledRun(holder, run, gap_ms, self._cleared(run, stored))
            )
        outcome = replace(
            run,
            state=self._pick(STATE_WEIGHTS),
            duration_ms=self._random.randrange(HOUR_MS),
            code=self._random.randrange(256),
        )
        return JobRunsRedisRequest(job, ReportRunOutcome(outcome, gap_ms))

    def _run(self, job: str, stored: tuple[StoredRun, ...], sent_ms: int) -> RunRecord:
        """Return a running run, which often repeats a stored nonce with different values in all else."""
        is_repeat = stored and self._chance(0.4)
        return RunRecord(
            job,
            nonce=self._stored_run(stored).run.nonce if is_repeat else self._new_nonce(),
            state=RunState.RUNNING,
            node=self._random.choice(NODES),
            election=self._pick(ELECTION_WEIGHTS),
            term=self._random.choice((1, 4610, MAX_TERM)),
            tick_ms=sent_ms - self._random.randrange(1_000),
            age_ms=sent_ms - self._timestamp_ms(stored),
        )

    def _timestamp_ms(self, stored: tuple[StoredRun, ...]) -> int:
        """Return an unused timestamp: recent, old, or inside or at the edge of a stored run's gap."""
        if stored and self._chance(0.6):
            distance_ms = self._random.choice((0, 2_000, GAP_MS - GRID_MS, GAP_MS))
            at_ms = self._stored_run(stored).at_ms + self._random.choice((-distance_ms, distance_ms))
        else:
            at_ms = self._now_ms - self._random.choice((0, 0, 2_000, 600_000))
        at_ms -= at_ms % GRID_MS
        while at_ms in self._used_timestamps:
            at_ms -= GRID_MS
        self._used_timestamps.add(at_ms)
        return at_ms

    def _stored_run(self, stored: tuple[StoredRun, ...]) -> StoredRun:
        """Pick a stored run, preferring the states that the script treats specially."""
        weights = [STATE_WEIGHTS[kept.run.state] for kept in stored]
        return self._random.choices(stored, weights)[0]

    def _named_holder(self, election: str) -> LeaseHolder:
        """Return the holder that the record names, even if released or outdated."""
        record = self._model.records.get(election)
        return record.holder if record and record.holder else LeaseHolder("n1", "i1", 1)

    def _claimant(self, election: str) -> LeaseHolder:
        """Return the holder that the record names, or a slightly wrong one."""
        named = self._named_holder(election)
        if self._chance(0.85):
            return named
        return self._random.choice(
            (replace(named, node="n9"), replace(named, incarnation="i9"), replace(named, term=named.term + 1))
        )

    def _cleared(self, run: RunRecord, stored: tuple[StoredRun, ...]) -> tuple[str, ...]:
        """Return the nonces of the starts that a claim must list, sometimes with one missing or altered."""
        starts = (kept.run for kept in stored if kept.run.state.is_start)
        nonces = [start.nonce for start in starts if start.election == run.election]
        self._random.shuffle(nonces)
        if nonces and self._chance(0.3):
            omitted = nonces.pop()
            # These would match if the script searched for a substring or for a Lua pattern.
            lookalikes = ([f"{omitted}0"], [f"0{omitted}"], [omitted.replace(".", "_")])
            nonces += self._random.choice(([], *lookalikes))
        return tuple(nonces)

    def _new_nonce(self) -> str:
        self._nonce_count += 1
        return f"run.{self._nonce_count}"

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _pick[T](self, weights: dict[T, int]) -> T:
        return self._random.choices(list(weights), list(weights.values()))[0]
