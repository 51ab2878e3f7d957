"""The checkers of the history's vetoes: each veto is justified, and no required veto is missing.

They judge an agent by the information that had reached it, and call none of the queries behind a veto. That a
refusal names a run of the same tick, or one that may still be running, is checked in `jobs_promises.py`.
"""

import json
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from leader.base.durations import MILLISECOND_NS
from leader.jobs.claims.tick_claim import JobClaimDecision
from leader.model.job_status import JobDisableRecord
from leader.model.runs import RunRecord, RunState
from leader.records.model import SharedRecord
from tests.simulation.jobs_history_agent import JobHistoryAgent
from tests.simulation.jobs_observations import AgentKnowledge
from tests.simulation.jobs_once import OnceCall
from tests.simulation.promises import InvariantViolation
from tests.simulation.server import Server
from tests.simulation.timeline import Timeline

MIN_RESTORE_NS = 15_000 * MILLISECOND_NS
"""For at least this long after its start, an agent must doubt that a run loaded from disk is running."""


@dataclass(frozen=True, slots=True)
class OperatorRequest:
    """A request to disable the job, or to enable it if `disable` is None."""

    disable: JobDisableRecord | None
    replaces: frozenset[SharedRecord]
    """The records of the earlier requests that its node knew of, directly or through others."""

    def disables(self, tick_ms: int) -> bool:
        """Return whether the request suppresses a call at this time."""
        return self.disable is not None and (self.disable.until_ms is None or tick_ms < self.disable.until_ms)


def _states(records: Iterable[SharedRecord], nonce: str) -> set[str]:
    """Return the states that these records show for a run."""
    histories = (json.loads(record.text) for record in records if record.path.startswith("history/"))
    return {state for _, _, runs, *_ in histories for name, state, *_ in runs if name == nonce}


def _knows_start(known: AgentKnowledge, nonce: str) -> bool:
    return nonce in known.must_remember or bool(_states(known.records, nonce) - {RunState.MISSED})


class VetoChecker:
    """Check the calls of `once` that were served by an agent with a history."""

    def __init__(self, time: Timeline, servers: Mapping[str, Server], calls: Mapping[str, OnceCall]) -> None:
        self._time = time
        self._servers = servers
        self._calls = calls
        self._requests: dict[SharedRecord, OperatorRequest] = {}

    def _break(self, promise: str, message: str) -> None:
        self._time.tell(f"BROKEN {promise}: {message}")
        raise InvariantViolation(promise, message)

    # Disables.

    def on_operator_request(
        self,
        place: str,
        disable: JobDisableRecord | None,
        record: SharedRecord,
        known: Collection[SharedRecord],
    ) -> None:
        """Register a request that was stored as `record` by an agent that knew the records `known`."""
        action = "disables" if disable else "enables"
        self._time.count(f"operator: {action} the job")
        self._time.tell(f"{place} {action} the job")
        if record in known and self._requests[record].disable == disable:
            return  # the job was enabled already, so nothing was written
        # Two nodes that enable the job at once can write the same record, so their knowledge is united.
        earlier = self._requests.keys() & {*known, record}
        replaces = earlier.union(*(self._requests[other].replaces for other in earlier))
        self._requests[record] = OperatorRequest(disable, frozenset(replaces - {record}))

    def _latest_requests(self, known: AgentKnowledge) -> list[OperatorRequest]:
        """Return the known requests that no other replaces. If there are several, any of them may win."""
        requests = {record: request for record, request in self._requests.items() if record in known.records}
        replaced = set().union(*(request.replaces for request in requests.values()))
        return [request for record, request in requests.items() if record not in replaced]

    # No required veto is missing.

    def check_start(self, once: OnceCall, earlier_starts: Collection[OnceCall]) -> None:
        """Check that no agent claimed a started run against its knowledge.

        Each agent's first claim counts, because a claim that may have succeeded cannot be taken back.
        """
        for agent in once.asked:
            known = agent.first_claims.get(once.nonce) if isinstance(agent, JobHistoryAgent) else None
            own = known.history.find(once.nonce) if known else None
            # An agent that knows of this very start only repeats the claim of its predecessor.
            if known is not None and (own is None or own.state == RunState.MISSED):
                self._check_claim(once, known, earlier_starts)

    def _check_claim(
        self, once: OnceCall, known: AgentKnowledge, earlier_starts: Collection[OnceCall]
    ) -> None:
        requests = self._latest_requests(known)
        if requests and all(request.disables(once.tick_ms) for request in requests):
            self._break("disabled", f"{once.nonce} started although its node knew the job to be disabled")
        if requests and all(request.disable for request in requests):
            self._time.count("tick: started after a disable expired")
        for first in earlier_starts:
            if _knows_start(known, first.nonce):
                self._break("once", f"{once.nonce} started although its node's history had {first.nonce}")
        if once.schedule.overlaps:
            return
        for run in known.history.runs:
            is_recorded = run.state == RunState.RUNNING and run.gap_ms >= 0
            if is_recorded and run.node in known.recently_seen and self._calls[run.nonce].is_running:
                self._break(
                    "no overlap", f"{once.nonce} started although its node knew that {run.nonce} runs"
                )

    # Each veto is justified.

    def check_refusal(self, once: OnceCall) -> None:
        """Check a call that ends without a start."""
        agent = once.decided_by
        if not isinstance(agent, JobHistoryAgent) or once.answered is None:
            return
        known, other = agent.vetoes.get(once.nonce), once.answered.in_the_way
        if known is None:
            return
        own = known.history.find(once.nonce)
        if known.has_unanswered_claim or (own is not None and own.state == RunState.RUNNING):
            self._break("veto", f"{once.nonce} was vetoed although its claim may have succeeded")
        if once.said is JobClaimDecision.DISABLED:
            if not any(request.disables(once.tick_ms) for request in self._latest_requests(known)):
                self._break("veto", f"{once.nonce} was vetoed although the job was not disabled")
        elif once.said is JobClaimDecision.TAKEN:
            self._check_taken(once, agent, known, other)
        else:
            self._check_overlaps(once, agent, known, other)

    def _check_taken(
        self, once: OnceCall, agent: JobHistoryAgent, known: AgentKnowledge, other: RunRecord
    ) -> None:
        if not any(other.nonce in server.model.ledger.written for server in self._servers.values()):
            self._break("veto", f"{once.nonce} was vetoed for {other.nonce}, which was never claimed")
        if once.schedule.reruns_interrupted and not other.state.is_end:
            is_interrupted = other.state is RunState.INTERRUPTED or other.node not in known.alive
            # If the instances show the run, the call must wait and see whether it is interrupted.
            if is_interrupted or other.nonce in agent.heard_of:
                self._break("veto", f"{once.nonce} was vetoed although it may rerun {other.nonce}")

    def _check_overlaps(
        self, once: OnceCall, agent: JobHistoryAgent, known: AgentKnowledge, other: RunRecord
    ) -> None:
        if once.schedule.overlaps:
            self._break("veto", f"{once.nonce} was vetoed although it may overlap")
        if other.node not in known.recently_seen:
            self._break("veto", f"{once.nonce} was vetoed for {other.nonce}, whose node is gone")
        if once.schedule.reruns_interrupted and self._calls[other.nonce].tick == once.tick:
            self._break("veto", f"{once.nonce} was vetoed although it may rerun {other.nonce}")
        is_loaded = RunState.RUNNING in _states(agent.loaded_records, other.nonce)
        waited_ns = agent.clock.read(known.at) - agent.clock.read(once.began)
        can_wait = waited_ns < once.schedule.wait_ms * MILLISECOND_NS
        if is_loaded and can_wait and known.at - agent.began < MIN_RESTORE_NS:
            self._break("veto", f"{once.nonce} was vetoed for {other.nonce}, which a reboot may have ended")
