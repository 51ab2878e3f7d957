"""An election's history as periods on a time axis, which `leader top` and the web page draw."""

from collections.abc import Iterable
from enum import StrEnum
from itertools import islice
from typing import NamedTuple

from leader.base.durations import SECOND_MS
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView, LeadershipPeriodView
from leader.election.rules.events import LeadershipEndCause
from leader.model.cluster_state import parse_utc

MAX_LEADERSHIPS = 100
MAX_HANDOVER_MS = SECOND_MS
"""A shorter gap between two leaderships is not shown as a period without a leader."""


class PeriodKind(StrEnum):
    """What this node knows about a period. The values are also classes of the page's style sheet."""

    LED = "led"
    UNSEEN = "unseen"
    """The node began to lead, but it may have stopped at any time in the period."""
    NOBODY = "nobody"
    UNKNOWN = "unknown"


class Period(NamedTuple):
    """A part of the time axis. `node` is its leader, if it has one."""

    kind: PeriodKind
    since_ms: int
    until_ms: int
    node: str = ""


def leadership_periods(
    view: ClusterStatusView, election: ElectionView, leaderships: Iterable[LeadershipPeriodView], now_ms: int
) -> list[Period]:
    """Return the periods in drawing order: the leaderships, oldest first, and then the times without one.

    A short gap is drawn wider than it was, so it must come last. Any time that no period covers is unknown.
    `leaderships` are newest first. Each has a `gap_ms` until the next one, or None if that is not known.
    """
    # While this node cannot tell who leads, its knowledge ends where it last heard from a majority.
    known_until_ms = _last_majority_ms(view, now_ms) if election.unknown else now_ms
    led = []
    vacant = [Period(PeriodKind.UNKNOWN, known_until_ms, now_ms)] if election.unknown else []
    entries = (entry for entry in leaderships if entry.election == election.election)
    for index, entry in enumerate(islice(entries, MAX_LEADERSHIPS)):
        is_newest = index == 0
        began_ms = parse_utc(entry.began)
        ended_ms = parse_utc(entry.ended) if entry.ended else known_until_ms
        # An agent that was down dates the end to its own return, although other nodes may have led since.
        # The sign of that is its own expired lease, with a later leadership but no known gap before that.
        has_own_expiry = entry.node == view.node and entry.cause == LeadershipEndCause.EXPIRED
        was_down = has_own_expiry and not is_newest and entry.gap_ms is None
        is_unseen = was_down or entry.cause == LeadershipEndCause.UNSEEN
        led.append(Period(PeriodKind.UNSEEN if is_unseen else PeriodKind.LED, began_ms, ended_ms, entry.node))
        # The history has a gap only once the next leader has begun, so the present one is measured here.
        # That needs a known end: after an unseen one, the time without a leader is unknown too.
        is_vacant_now = is_newest and not (election.leader or election.unknown or is_unseen)
        gap_ms = now_ms - ended_ms if is_vacant_now else entry.gap_ms or 0
        if gap_ms >= MAX_HANDOVER_MS:
            vacant.append(Period(PeriodKind.NOBODY, ended_ms, ended_ms + gap_ms))
    return [*reversed(led), *vacant]


def _last_majority_ms(view: ClusterStatusView, now_ms: int) -> int:
    """Return when a majority of the servers last responded. The history cannot know of any later change."""
    ages_ms = sorted(now_ms if it.answered_ms_ago is None else it.answered_ms_ago for it in view.instances)
    return now_ms - max(ages_ms[: view.majority], default=0)


def led_for_ms(election: ElectionView, leaderships: Iterable[LeadershipPeriodView]) -> int | None:
    """Return for how long an election's leader has led, or None if that is unknown."""
    newest = next((entry for entry in leaderships if entry.election == election.election), None)
    if newest and (newest.node, newest.ended) == (election.leader, ""):
        return newest.lasted_ms  # unlike the role, this outlasts a reload
    return election.since_ms if election.role is ElectionRole.HOLDER else None
