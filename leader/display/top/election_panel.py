"""The panel Election: who leads, who votes for that node, and who has led in the last hour."""

from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter

from rich.cells import cell_len, set_cell_size

from leader.base.durations import HOUR_MS
from leader.base.plurals import format_count
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionView, LeadershipPeriodView
from leader.display.formatting import cell, has_only_default, leader_cell, whole_duration
from leader.display.local_time import local_time
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.display.timeline import Period, PeriodKind, leadership_periods, led_for_ms
from leader.display.top.frames import FRAME_COLUMNS, Frame
from leader.display.top.layout import ELECTION_ROWS, MIN_NAME_WIDTH
from leader.display.top.lease_lines import (
    describe_vacancy,
    is_renewal_late,
    lease_bar,
    lease_left_ms,
    voting_servers,
    worst_first,
)
from leader.display.top.lines import ScreenLine, line_width, shorten_name

TIMELINE_MS = HOUR_MS
MAX_ELECTIONS = 2
STATE_WIDTH = len(" has led for 59m59s")
"""Padding to this width keeps the lease and the votes in place while the duration grows."""
FIXED_WIDTH = 66
"""What an election's line needs beside the names, with three servers."""
WIDE_GAP = "   "


def election_panel(
    view: ClusterStatusView, leaderships: Sequence[LeadershipPeriodView], now_ms: int, width: int
) -> list[ScreenLine]:
    """Draw the only election with its timeline, or the two worst of several."""
    elections, inner_width = worst_first(view), width - FRAME_COLUMNS
    faulty = next((each for each in elections if not each.leader or is_renewal_late(view, each)), None)
    frame = Frame(
        "1", "Election", fault_colour="" if faulty is None else "yellow" if faulty.leader else "red"
    )
    lines = _election_lines(view, elections[:MAX_ELECTIONS], leaderships, now_ms, inner_width)
    if len(elections) == 1:
        lines.append(timeline(view, elections[0], leaderships, now_ms, inner_width))
        name = "" if has_only_default(elections) else shorten_name(elections[0].election, width // 2)
        return frame._replace(note=StyledText(name, "dim")).around(lines, width, ELECTION_ROWS)
    if hidden := elections[MAX_ELECTIONS:]:
        vacant = sum(not (each.leader or each.unknown) for each in hidden)
        remark = ", each with a leader" if all(each.leader for each in hidden) else ""
        text = f"{len(hidden)} more{f', {vacant} without a leader' if vacant else remark}"
        frame = frame._replace(footer=StyledText(text, "red" if vacant else "dim"))
    note = StyledText(format_count(len(elections), "election"), "dim")
    return frame._replace(title="Elections", note=note).around(lines, width, ELECTION_ROWS)


def _election_lines(
    view: ClusterStatusView,
    elections: Sequence[ElectionView],
    leaderships: Sequence[LeadershipPeriodView],
    now_ms: int,
    width: int,
) -> list[ScreenLine]:
    """Describe each election in a line. With long names, the count of votes goes first, then the lease."""
    has_names = len(view.elections) > 1
    name_width = max(MIN_NAME_WIDTH, (width - FIXED_WIDTH) // 2) if has_names else width // 3
    names = [shorten_name(each.election, name_width) + ": " if has_names else "" for each in elections]
    short_names = ShortNames.of(view)
    leaders = [short_names.node(each.leader, name_width) or leader_cell(each).text for each in elections]
    left_width = max(map(cell_len, names), default=0)
    state_end = left_width + max(map(cell_len, leaders), default=0) + STATE_WIDTH
    lines: list[ScreenLine] = []
    for election, name, leader in zip(elections, names, leaders, strict=True):
        start = StyledText(set_cell_size(name, left_width)), leader_cell(election)._replace(text=leader)
        if not election.leader:
            lines.append((*start, *_without_leader(view, election, leaderships, now_ms)))
            continue
        line: ScreenLine = (*start, _state(view, election, leaderships))
        line += (StyledText(" " * (state_end - line_width(line)) + WIDE_GAP),)
        lease = StyledText("lease ", "dim"), lease_bar(view, election), StyledText(WIDE_GAP)
        marks, count = _votes(view, election)
        needed = count._replace(text=f"{view.majority} needed")
        choices = (
            (*lease, *marks, count),
            (*lease, *marks, needed),
            (*marks, count),
            (StyledText("votes ", "dim"), count),
        )
        lines.append(
            next((line + it for it in choices if line_width(line + it) <= width), line + choices[-1])
        )
    return lines


def _state(
    view: ClusterStatusView, election: ElectionView, leaderships: Sequence[LeadershipPeriodView]
) -> StyledText:
    if is_renewal_late(view, election):
        age_ms = view.lease_ms - lease_left_ms(view, election)
        return StyledText(f" not renewed for {whole_duration(age_ms)}", "bold yellow")
    duration_ms = led_for_ms(election, leaderships)
    return StyledText(" leads" if duration_ms is None else f" has led for {whole_duration(duration_ms)}")


def _without_leader(
    view: ClusterStatusView, election: ElectionView, leaderships: Sequence[LeadershipPeriodView], now_ms: int
) -> ScreenLine:
    """Continue "nobody" or "unknown"."""
    if election.unknown:
        return StyledText(" leader", "bold yellow"), cell(f": {election.unknown}")
    details = "; ".join(describe_vacancy(view, election, leaderships, now_ms))
    return StyledText(" leads", "bold red"), StyledText(printable(f"  {details}"))


def _votes(view: ClusterStatusView, election: ElectionView) -> tuple[ScreenLine, StyledText]:
    """Return a mark for each server, and their count."""
    count, total = len(voting_servers(view, election)), len(view.instances)
    marks = (
        StyledText("votes ", "dim"),
        StyledText("● " * count, "green"),
        StyledText("○ " * (total - count) + " ", "yellow"),
    )
    return marks, StyledText(
        f"{count} of {total}, {view.majority} needed", "" if count == total else "yellow"
    )


def timeline(
    view: ClusterStatusView,
    election: ElectionView,
    leaderships: Sequence[LeadershipPeriodView],
    now_ms: int,
    width: int,
) -> ScreenLine:
    """Draw the last hour, or the time since the first known leader. Each period gets at least one cell."""
    periods = leadership_periods(view, election, leaderships, now_ms)
    if not periods:
        return (StyledText("no leadership is known yet", "dim"),)
    start_ms = min(now_ms - 1, max(now_ms - TIMELINE_MS, min(period.since_ms for period in periods)))
    start, end = StyledText(local_time(start_ms, "%H:%M "), "dim"), StyledText(" now", "dim")
    length = width - line_width((start, end))

    def column(at_ms: int) -> int:
        return max(0, min(length, (at_ms - start_ms) * length // (now_ms - start_ms)))

    cells, names = [("?", "dim")] * length, ShortNames.of(view, (period.node for period in periods))
    for period in periods:
        if period.until_ms >= start_ms:
            left = min(length - 1, column(period.since_ms))
            size = max(1, column(period.until_ms) - left)
            is_current = period.until_ms == now_ms and period.node == election.leader
            text = _period_text(period, size, names, has_start=period.since_ms >= start_ms)
            style = {PeriodKind.LED: "green" if is_current else "blue", PeriodKind.NOBODY: "red"}
            cells[left : left + size] = [(char, style.get(period.kind, "dim")) for char in text]
    parts = (
        StyledText("".join(char for char, _ in run), style) for style, run in groupby(cells, itemgetter(1))
    )
    return start, *parts, end


def _period_text(period: Period, size: int, names: ShortNames, *, has_start: bool) -> str:
    """Return `size` characters of one column each. A label is left out unless it fits as a whole."""
    if period.kind is PeriodKind.UNKNOWN:
        return "?" * size
    if period.kind is PeriodKind.NOBODY:
        return (" no leader " if size > len("░ no leader ░") else "").center(size, "░")
    name = names.node(period.node, max(MIN_NAME_WIDTH, size // 2))
    label = f"{name} " if cell_len(name) == len(name) < size - has_start else ""
    return ("┃" * has_start + label).ljust(size, "━" if period.kind is PeriodKind.LED else "?")
