"""Coordination of a node's elections with its hooks, jobs and restarts.

Like `Elector`, this is a pure state machine. Its driver, the agent or a simulation, follows the elector's
contract and these rules:

1. Answer `RunLeadershipHooks` with `HooksEnded`. An election requests no further hooks until then.
2. Send `LeaderJobsEnded` when no job process is left. This module makes hand-overs wait for hooks too.
3. Before a restart, withdraw from `unpersisted_elections`, then exit when `is_quiescent`.
4. Start only the work that an election's `drain_phase` allows. `drains.py` lists it.
"""

from collections.abc import Mapping

from leader.base.immutable import immutable
from leader.election.rules.drains import Drain, DrainPhase
from leader.election.rules.elector import Elector
from leader.election.rules.events import (
    ElectorEffect,
    ElectorEvent,
    EligibilityChanged,
    Instant,
    LeaderJobsEnded,
    LeadershipEnded,
    SaveLeaseHolder,
)
from leader.election.rules.tenure import TenureStage

NOT_RESUMED = "it could not be resumed after a restart"


@immutable
class HooksEnded:
    """The event that the `on_gained` or `on_lost` commands for one leadership change have all ended."""


@immutable
class ElectionWithdrawn:
    """The event that this agent process leaves an election permanently, stepping down if it leads."""

    reason: str


@immutable
class RunLeadershipHooks:
    """An instruction to run the operator's `on_gained` or `on_lost` commands after a leadership change.

    `event` is `gained` or `lost`. The agent also saves `hook_term`, so that it survives a restart.
    """

    event: str
    term: int
    reason: str = ""

    @property
    def hook_term(self) -> int:
        """The election term to save, so that a restarted agent knows that `on_lost` has yet to run.

        This is `term` after gaining leadership, and 0 (nothing pending) after losing it.
        """
        return self.term if self.event == "gained" else 0


MemberEvent = ElectorEvent | HooksEnded | ElectionWithdrawn
type MemberEffect = ElectorEffect | RunLeadershipHooks


class NodeElectionCoordinator:
    """The state machine for one node's participation in all elections, including its leadership hooks.

    `hook_terms` lets a restarted agent know which hook to run next. For each election with hooks, it contains
    the term in which `on_gained` last ran. The value is 0 before the first `on_gained` and after `on_lost`.
    """

    def __init__(self, electors: Mapping[str, Elector], hook_terms: Mapping[str, int]) -> None:
        self.electors = electors
        self._hook_terms = dict(hook_terms)
        self._running_hooks: set[str] = set()
        self._reasons: dict[str, str] = {}
        """Why the last leadership of each election ended."""
        self._jobs_ended: dict[str, LeaderJobsEnded] = {}
        """Events deferred until the election's hooks have finished."""
        self._withdrawn: set[str] = set()
        self._drains: list[Drain] = []

    # Time.

    @property
    def wake_at(self) -> Instant:
        """The time at which the next timer of any election is due."""
        return min([elector.wake_at for elector in self.electors.values()])

    def due(self, now: Instant) -> list[str]:
        """Return the elections whose timer has expired. The caller must send each a `TimerFired` event."""
        return [election for election, elector in self.electors.items() if elector.wake_at <= now]

    # Events and effects.

    def start(self, election: str, now: Instant) -> list[MemberEffect]:
        """Start taking part in an election, and return the initial actions for the agent to carry out."""
        return [*self.electors[election].start(now), *self._next_hooks(election)]

    def handle(self, election: str, event: MemberEvent, now: Instant) -> list[MemberEffect]:
        """Process one event of an election and return the effects to apply, in order."""
        match event:
            case HooksEnded():
                self._running_hooks.discard(election)
                hooks = self._next_hooks(election)
                if hooks or election not in self._jobs_ended:
                    return hooks
                event = self._jobs_ended.pop(election)
            case LeaderJobsEnded() if election in self._running_hooks:
                # The release waits for the hooks too. Otherwise the successor's `on_gained` could set up an
                # address or mount that this node's `on_lost` has not removed yet.
                self._jobs_ended[election] = event
                return []
            case ElectionWithdrawn(reason):
                self._withdrawn.add(election)
                event = EligibilityChanged(allowed=False, reason=reason)
            case EligibilityChanged() if election in self._withdrawn:
                # A health check that recovers during shutdown must not make this process claim again.
                return []
        effects = self.electors[election].handle(event, now)
        for effect in effects:
            if isinstance(effect, LeadershipEnded):
                self._reasons[election] = effect.reason
        return [*effects, *self._next_hooks(election)]

    def _next_hooks(self, election: str) -> list[MemberEffect]:
        """Return the actions that run `on_gained` or `on_lost` if leadership has changed since the last hook.

        Resuming a lease after a restart is not a change. Before `on_lost` runs, the lost lease is deleted
        from disk so that a restart cannot resume it. That step is skipped if a newer lease is already saved.
        """
        elector, hook_term = self.electors[election], self._hook_terms.get(election)
        if hook_term is None or election in self._running_hooks or elector.is_resuming:
            return []
        tenure = elector.tenure
        leading_term = tenure.holder.term if tenure is not None and tenure.stage is TenureStage.LEADING else 0
        if leading_term == hook_term:
            return []
        hooks = (
            RunLeadershipHooks("lost", hook_term, self._reasons.get(election, NOT_RESUMED))
            if hook_term
            else RunLeadershipHooks("gained", leading_term)
        )
        self._running_hooks.add(election)
        self._hook_terms[election] = hooks.hook_term
        is_replaced = tenure is not None and leading_term and tenure.persisted
        # Erase first: after a crash, the next process must not resume a term that `on_lost` tore down (R5).
        return [hooks] if is_replaced else [SaveLeaseHolder(()), hooks]

    # Drains.

    def begin_drain(self, drain: Drain) -> None:
        """Put a drain into effect until `end_drain` is called."""
        self._drains.append(drain)

    def end_drain(self, drain: Drain) -> None:
        """Undo one `begin_drain` call."""
        self._drains.remove(drain)

    def drain_phase(self, election: str) -> DrainPhase | None:
        """Return the latest phase that a drain of this election has reached, or None if there is no drain."""
        phases = (drain.phase for drain in self._drains if election in drain.elections)
        return max(phases, key=lambda phase: phase.value, default=None)

    def is_awaited_by_drain(self, nonce: str) -> bool:
        """Return whether a drain waits for the run with this ID."""
        return any(nonce in drain.awaited_runs for drain in self._drains)

    # Readiness for a restart.

    @property
    def is_quiescent(self) -> bool:
        """Whether the agent can safely restart, because no leadership hand-over or hook is in progress."""
        return not self._running_hooks and not any(
            elector.is_handing_over for elector in self.electors.values()
        )

    @property
    def unpersisted_elections(self) -> list[str]:
        """The elections with no lease saved on disk, in which a restarted agent could not keep leading."""
        tenures = {election: elector.tenure for election, elector in self.electors.items()}
        return [election for election, tenure in tenures.items() if tenure is None or not tenure.persisted]
