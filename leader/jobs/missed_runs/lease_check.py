"""The shared checkpoint up to which each `is-leader` run was either confirmed or reported.

A node that was down cannot tell from the lease whether another node led meanwhile. So the leader confirms
each minute in which it led with a running cron, and the next leader reports whatever nobody confirmed. A
fault therefore need not be observed: it only has to prevent the confirmation.

A confirmation says that cron could call the line, not that it did. So a lost run goes unreported if:

- cron calls over 10 s late, or hangs without causing a hand-over;
- the crontab is gone for less than 4 s, or a clock step repeats the run's time;
- the leader has a crontab but knows no `is-leader` line in it, and the next leader was down;
- no leader has confirmed the line yet, and its file was rewritten after the run;
- another line of the election has changed, and over 20 elections have `is-leader` lines.

A run that did happen is reported if the leader or its cron fails in the first 15 s of that minute.

All times are by the leader's wall clock. No election decision depends on this module.
"""

from dataclasses import replace

from leader.base.digests import blake2b_digest
from leader.base.durations import MINUTE_MS
from leader.base.immutable import immutable
from leader.jobs.missed_runs.gaps import MAX_CALL_DELAY_MS, LeaderlessPeriod, find_uncertain_runs
from leader.jobs.missed_runs.line_history import LineHistory, RememberedLine, common_lines
from leader.model.handover import AFTER_DUE_MS, is_leader_lines
from leader.model.inventory import CronGuardCommand
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import YEAR_MS


@immutable
class IsLeaderCheckpoint:
    """The leader `node` of `term` has confirmed or reported all runs that were due up to `checked_ms`."""

    term: int
    node: str
    checked_ms: int
    lines_digest: str
    """The digest of that leader's `is-leader` lines."""
    covered_since_ms: int = 0
    """Since when the checkpoint has advanced without a break, under leaders that report every line.

    It is 0 after a leader of 0.8, which drops this field. Only the displays read it.
    """

    @property
    def next_covered_since_ms(self) -> int:
        """The `covered_since_ms` of the checkpoint that continues this one."""
        return self.covered_since_ms or self.checked_ms

    def is_current(self, term: int, now_ms: int) -> bool:
        """Return whether the leader of `term` has no further minute to confirm yet."""
        last_minute = (now_ms - AFTER_DUE_MS) // MINUTE_MS
        return term == self.term and self.checked_ms // MINUTE_MS >= last_minute

    def covers(self, period: LeaderlessPeriod) -> bool:
        """Return whether the runs up to the end of a period were confirmed or reported."""
        return self.checked_ms + MAX_CALL_DELAY_MS >= period.until_ms


@immutable
class LocalLeadership:
    """The local node's current leadership of one election."""

    election: str
    term: int
    lease_ms: int
    since_ms: int
    """When this agent process won or resumed the term."""
    cron_since_ms: int | None
    """Since when this node's cron has been able to start jobs, or None while it is down."""


def advance_checkpoint(
    checkpoint: IsLeaderCheckpoint | None, leadership: LocalLeadership, node: NodeCronSnapshot, now_ms: int
) -> tuple[IsLeaderCheckpoint, LeaderlessPeriod | None]:
    """Return the leader's next checkpoint, and the unconfirmed period that it must report first, if any."""
    if leadership.cron_since_ms is None:
        # The minutes without cron stay unconfirmed. They are reported when cron or the leader changes.
        unconfirmed_until_ms = checked_ms = leadership.since_ms
    else:
        unconfirmed_until_ms = max(leadership.since_ms, leadership.cron_since_ms)
        checked_ms = max(unconfirmed_until_ms, now_ms - AFTER_DUE_MS)
    if checkpoint is not None and checkpoint.term == leadership.term:
        checked_ms = max(checked_ms, checkpoint.checked_ms)
    digest = _digest(node, leadership.election)
    covered_since_ms = checkpoint.next_covered_since_ms if checkpoint else checked_ms
    advanced = IsLeaderCheckpoint(leadership.term, node.node, checked_ms, digest, covered_since_ms)
    if checkpoint is None:
        return advanced, None
    since_ms = checkpoint.checked_ms + MAX_CALL_DELAY_MS
    if not find_uncertain_runs(node, leadership.election, since_ms, unconfirmed_until_ms):
        return advanced, None
    if now_ms - leadership.since_ms <= leadership.lease_ms:
        # A newer checkpoint may still arrive, or the previous leader's cron state, which names the cause.
        return checkpoint, None
    since_ms = min(since_ms, unconfirmed_until_ms)
    period = LeaderlessPeriod(since_ms, unconfirmed_until_ms, checkpoint.node, node.node, leadership.term)
    return advanced, period


def skip_reported_period(
    checkpoint: IsLeaderCheckpoint, period: LeaderlessPeriod, node: NodeCronSnapshot, election: str
) -> IsLeaderCheckpoint:
    """Return the checkpoint after a period that was reported with its cause, so that it is reported once."""
    since_ms = checkpoint.checked_ms + MAX_CALL_DELAY_MS
    # Unconfirmed runs before the period still need a report of their own.
    has_earlier_runs = find_uncertain_runs(node, election, since_ms, period.since_ms - MAX_CALL_DELAY_MS)
    if has_earlier_runs or period.until_ms <= checkpoint.checked_ms:
        return checkpoint
    digest, covered_since_ms = _digest(node, election), checkpoint.next_covered_since_ms
    return IsLeaderCheckpoint(period.term, period.successor, period.until_ms, digest, covered_since_ms)


def date_lines(
    node: NodeCronSnapshot,
    election: str,
    checkpoint: IsLeaderCheckpoint | None,
    saved: LineHistory | None,
    now_ms: int,
) -> tuple[NodeCronSnapshot, LineHistory]:
    """Return `node` with its `is-leader` lines dated by the leaders before it, and the history to save."""
    digest, lines, installed_ms = _digest(node, election), {}, {}
    for fingerprint, line in common_lines([node], election, [CronGuardCommand.IS_LEADER]).items():
        date_ms = node.line_installed_ms(line)
        if checkpoint and saved and saved.lines_digest == checkpoint.lines_digest:
            date_ms = min(date_ms, saved.lines.get(fingerprint, RememberedLine(date_ms)).since_ms)
        elif checkpoint and checkpoint.lines_digest == digest:
            # An older agent saves no dates. Its digest shows only whether all lines are unchanged.
            date_ms = min(date_ms, checkpoint.checked_ms - MINUTE_MS)
        lines[fingerprint] = RememberedLine(max(0, date_ms))
        # The limit bounds the search for due times, whatever a Redis server has returned.
        installed_ms[line.key] = max(date_ms, now_ms - YEAR_MS)
    return replace(node, installed_ms=installed_ms), LineHistory(lines, lines_digest=digest)


def _digest(node: NodeCronSnapshot, election: str) -> str:
    keys = {(line.job, line.schedule.text, line.zone.name) for line in is_leader_lines(node, election)}
    return blake2b_digest(ascii(sorted(keys)).encode(), 8).hex()
