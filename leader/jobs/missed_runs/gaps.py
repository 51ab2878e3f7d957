"""Find the runs of `leader is-leader && job` that may not have happened because no node led.

Such a line leaves no record, so the only evidence is the lease. `LeaderlessPeriodTracker` keeps the last time
at which an election certainly had a leader, and `find_uncertain_runs` compares each period without one with
the inventory. A leader whose cron has failed is as good as none, so `LeaderCronOutageTracker` adds that time.

All times are by the local wall clock. No election decision depends on this module.
"""

from collections.abc import Callable
from dataclasses import replace

from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.base.immutable import immutable
from leader.model.cron_readiness import CALL_TIMEOUT_MS, MAX_COMMAND_ABSENCE_MS, CronReadiness
from leader.model.handover import is_leader_lines
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot

MAX_CALL_DELAY_MS = 2_500
"""How far into the minute cron may call a guard. Debian's cron wakes between one and two seconds into it."""

MAX_DETECTION_DELAY_MS = {
    CronReadiness.NO_DAEMON: 4_000,
    CronReadiness.NO_LINES: 10_000,
    CronReadiness.NO_COMMAND: MAX_COMMAND_ABSENCE_MS + 8_000,
}
"""How long a node may take to notice these faults of its own cron."""
CALL_SEARCH_SPANS_MS = (2 * MINUTE_MS, HOUR_MS, DAY_MS, 32 * DAY_MS)
"""The search for a hung cron's last job widens in these steps, which bounds its cost."""


@immutable
class LastKnownLeader:
    """The most recent known leader of an election. `until_ms` is the last time it was known to lead."""

    term: int
    node: str
    until_ms: int
    has_ended: bool = False


@immutable
class LeaderlessPeriod:
    """A period in which an election may have had no leader.

    It begins when the `previous` leader was last seen, and ends when `successor` starts to lead in `term`.
    """

    since_ms: int
    until_ms: int
    previous: str
    successor: str
    term: int
    cron_fault: CronReadiness | None = None
    """If set, the period begins at the earliest time at which the previous leader's cron may have failed."""


class LeaderlessPeriodTracker:
    """Derive the leaderless periods of one election from one node's observations of the lease."""

    def __init__(self, node: str, lease_ms: int, saved: LastKnownLeader | None = None) -> None:
        """Create a tracker for the local `node`. `saved` is the last leader known before an agent restart."""
        self.last = saved
        self._node = node
        self._lease_ms = lease_ms
        self._is_restored = saved is not None
        """Whether `last` is still the saved one, which may have led for much longer."""
        self._was_disconnected = False
        self._unconfirmed_ms = 0

    def on_disconnected(self) -> None:
        """Record that this node was disconnected or frozen, and so may have missed leader changes."""
        self._was_disconnected = True

    def on_leading(self, term: int, at_ms: int, *, was_down: bool = False) -> LeaderlessPeriod | None:
        """Record that this node leads, and return the leaderless period that has just ended, if any.

        `was_down` means that the agent resumed its term after a crash. The downtime counts as leaderless,
        because `leader is-leader` got no answer.
        """
        last = self.last
        self._advance(LastKnownLeader(term, self._node, at_ms))
        if last is None or (last.term == term and not was_down):
            return None
        return LeaderlessPeriod(last.until_ms, at_ms, last.node, self._node, term)

    def on_other_leader(self, term: int, node: str, renewed_ms: int) -> LeaderlessPeriod | None:
        """Record that another node leads, and return the leaderless period that has just ended, if any."""
        last, is_observed = self.last, not (self._is_restored or self._was_disconnected)
        if last is not None and term <= last.term:
            self.on_renewal(term, renewed_ms)
            return None
        self._advance(LastKnownLeader(term, node, renewed_ms))
        if last is None or not is_observed:
            return None
        return LeaderlessPeriod(min(last.until_ms, renewed_ms), renewed_ms, last.node, node, term)

    def on_renewal(self, term: int, at_ms: int) -> None:
        """Record another node's lease renewal as evidence that it was still the leader at `at_ms`.

        After an agent restart or a whole lease period without renewals, a second renewal must confirm the
        first. A single one could be a dead leader's old record, or a request that Redis executed late.
        """
        last = self.last
        if last is None or last.term != term or last.has_ended or at_ms <= last.until_ms:
            return
        if self._is_restored or at_ms - last.until_ms > self._lease_ms:
            if at_ms - self._unconfirmed_ms > self._lease_ms:
                self._unconfirmed_ms = at_ms
            if at_ms - self._unconfirmed_ms < self._lease_ms // 4:
                return
        self._advance(LastKnownLeader(term, last.node, at_ms))

    def on_end(self, term: int, at_ms: int) -> None:
        """Record that the leadership of `term` has ended, which starts a leaderless period.

        `at_ms` is when the lease was released. The node may have stopped leading much earlier, because it
        waits for its jobs and hooks before the release (rule R4 in DESIGN.md). The recorded end time is
        therefore capped at half a lease period after the last renewal.
        """
        last = self.last
        if last is None or last.term != term or last.has_ended:
            return
        if not self._is_restored:
            at_ms = min(at_ms, last.until_ms + self._lease_ms // 2)
        elif last.node == self._node:
            at_ms = last.until_ms
        self.last = replace(last, until_ms=at_ms, has_ended=True)

    def on_released_at_start(self, term: int, node: str, at_ms: int) -> None:
        """Record that `node` had already released the lease when this agent started.

        The real release time is unknown, so `at_ms`, the time of the observation, is used instead.
        """
        self.on_end(term, at_ms)
        if self.last is not None and term > self.last.term and node != self._node:
            self._advance(LastKnownLeader(term, node, at_ms, has_ended=True))

    def _advance(self, leader: LastKnownLeader) -> None:
        self.last = leader
        self._is_restored = self._was_disconnected = False


@immutable
class _ObservedCronFault:
    """A fault of one node's cron, with its earliest possible start and its latest observation."""

    state: CronReadiness
    since_ms: int
    seen_ms: int
    was_seen_leading: bool
    """Whether the node still led at any observation of the fault."""


class LeaderCronOutageTracker:
    """Find the period between the failure of a leader's cron and the next change of leader."""

    def __init__(self, election: str, lease_ms: int) -> None:
        self._election = election
        self._lease_ms = lease_ms
        self._faults: dict[str, _ObservedCronFault] = {}
        """For the current and the previous leader. An unknown state, as during a reload, resets nothing."""
        self._change: LeaderlessPeriod | None = None
        self._led_since_ms = self._previous_led_since_ms = 0

    def on_leader_change(self, period: LeaderlessPeriod) -> None:
        """Record that a new leader took over at the end of `period`."""
        self._change = period
        self._previous_led_since_ms, self._led_since_ms = self._led_since_ms, period.until_ms

    def observe(
        self,
        own: NodeCronSnapshot,
        leader: str,
        state_of: Callable[[str], CronReadiness],
        was_unfit: Callable[[str], bool],
        now_ms: int,
    ) -> LeaderlessPeriod | None:
        """Return the period in which the previous leader's cron was broken, once after a change of leader.

        `state_of` returns the cron state that a node has published, and `was_unfit` whether the node has
        published that it stepped down as unfit. `own` contains this node's crontab lines.

        Call this at every heartbeat. Each fact takes up to one lease period to arrive, so it may become known
        only after the change. A fault is dated by its first observation, even if `was_unfit` follows later.
        """
        change, known, self._faults = self._change, self._faults, {}
        for node in {leader, change.previous if change else leader}:
            state, fault = state_of(node), known.get(node)
            if state.is_fault:
                since_ms = fault.since_ms if fault else self._earliest_failure_ms(own, state, now_ms)
                was_seen_leading = node == leader or (fault is not None and fault.was_seen_leading)
                self._faults[node] = _ObservedCronFault(state, since_ms, now_ms, was_seen_leading)
            elif fault and (state is CronReadiness.UNKNOWN or node != leader):
                self._faults[node] = fault  # a repair after the change does not bring back the lost runs
        if change is None:
            return None
        fault = self._faults.get(change.previous)
        # After any other hand-over, an operator may have stopped the former leader's cron on purpose.
        if fault and not (fault.was_seen_leading or was_unfit(change.previous)):
            fault = None
        if fault and fault.since_ms < change.since_ms <= fault.seen_ms + self._lease_ms:
            self._change = None
            since_ms = max(fault.since_ms, self._previous_led_since_ms)
            return replace(change, since_ms=since_ms, cron_fault=fault.state)
        if now_ms - change.until_ms > self._lease_ms:
            self._change = None
        return None

    def _earliest_failure_ms(self, own: NodeCronSnapshot, state: CronReadiness, now_ms: int) -> int:
        """Return the earliest possible start of a cron fault that has just become known.

        A hung cron is noticed only when it omits a `once` job, so it may have hung since the one before.
        """
        detected_ms = now_ms - self._lease_ms
        if state is not CronReadiness.SILENT:
            return detected_ms - MAX_DETECTION_DELAY_MS[state]
        until_ms = detected_ms - CALL_TIMEOUT_MS - MAX_CALL_DELAY_MS
        lines = [line for line in own.lines(self._election) if line.guard != CronGuardCommand.IS_LEADER]
        for span_ms in CALL_SEARCH_SPANS_MS:
            if due := [
                at for line in lines for at in own.surely_due_times(line, until_ms - span_ms, until_ms)
            ]:
                return max(due) + MAX_CALL_DELAY_MS
        return until_ms - CALL_SEARCH_SPANS_MS[-1]


def find_uncertain_runs(
    node: NodeCronSnapshot, election: str, since_ms: int, until_ms: int
) -> list[GuardedCrontabLine]:
    """Return the `is-leader` lines that were due in a leaderless period, earliest first."""
    runs = []
    for line in is_leader_lines(node, election):
        due_ms = next(node.surely_due_times(line, since_ms - MAX_CALL_DELAY_MS, until_ms), None)
        if due_ms is not None:
            runs.append((due_ms, line))
    return [line for _, line in sorted(runs, key=lambda run: run[0])]
