"""The panel Election: who leads, who votes for that node, and who has led in the last hour."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter

from rich.cells import cell_len, set_cell_size

from leader.base.durations import HOUR_MS
from leader.base.plurals import format_count
from leader.base.snapshot import ClusterStatusView, ElectionView
from leader.display.formatting import cell, has_only_default, leader_cell, whole_duration
from leader.display.local_time import local_time
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.display.timeline import Period, PeriodKind, leadership_periods, led_for_ms
from leader.display.top.frames import FRAME_COLUMNS, NO_TEXT, Frame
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
from leader.display.top.model import DashboardData

TIMELINE_MS = HOUR_MS
MAX_ELECTIONS = 2
STATE_WIDTH = len(" has led for 59m59s")
"""Padding to this width keeps the lease and the votes in place while the duration grows."""
FIXED_WIDTH = 66
"""What an election's line needs beside the names, with three servers."""
WIDE_GAP = "   "


def election_panel(data: DashboardData, width: int) -> list[ScreenLine]:
    """Draw the only election with its timeline, or the two worst of several."""
    elections, inner_width = worst_first(data.view), width - FRAME_COLUMNS
    lines = list(_election_lines(data, elections[:MAX_ELECTIONS], inner_width))
    colours = ("yellow" * is_renewal_late(data.view, it) if it.leader else "red" for it in elections)
    frame = Frame("1", "Election", fault_colour=next(colours, ""))  # that of the worst election
    if len(elections) == 1:
        lines.append(timeline(data, elections[0], inner_width))
        note = "" if has_only_default(elections) else shorten_name(elections[0].election, width // 2)
    else:
        note = format_count(len(elections), "election")
        frame = frame._replace(title="Elections", footer=_count_hidden(elections[MAX_ELECTIONS:]))
    return frame._replace(note=StyledText(note, "dim")).around(lines, width, ELECTION_ROWS)


def _count_hidden(hidden: Sequence[ElectionView]) -> StyledText:
    """Count the elections that have no line. Of one whose leader is unknown, nothing is claimed."""
    if vacant := sum(not (each.leader or each.unknown) for each in hidden):
        return StyledText(f"{len(hidden)} more, {vacant} without a leader", "red")
    remark = ", each with a leader" if all(each.leader for each in hidden) else ""
    return StyledText(f"{len(hidden)} more{remark}", "dim") if hidden else NO_TEXT


def _election_lines(
    data: DashboardData, elections: Sequence[ElectionView], width: int
) -> Iterator[ScreenLine]:
    """Describe each election in a line, such as "web1 has led for 5m   lease ▇▇▇▁   votes ● ● ●  3 of 3".

    If there are several, each line begins with its election's name, and their columns are aligned.
    """
    view, has_names = data.view, len(data.view.elections) > 1
    # With several elections, the election's name and the leader's share what the rest of the line leaves.
    name_width = max(MIN_NAME_WIDTH, (width - FIXED_WIDTH) // 2) if has_names else width // 3
    names = [shorten_name(each.election, name_width) + ": " if has_names else "" for each in elections]
    # Without a leader, "nobody" or "unknown" takes the place of its name.
    leaders = [ShortNames.of(view).node(it.leader, name_width) or leader_cell(it).text for it in elections]
    left_width = max(map(cell_len, names), default=0)
    state_end = left_width + max(map(cell_len, leaders), default=0) + STATE_WIDTH
    for election, name, leader in zip(elections, names, leaders, strict=True):
        start = StyledText(set_cell_size(name, left_width)), leader_cell(election)._replace(text=leader)
        line = *start, *_state(data, election)
        if election.leader:
            line += (StyledText(" " * (state_end - line_width(line)) + WIDE_GAP),)
            line += _lease_and_votes(view, election, width - line_width(line))
        yield line


def _state(data: DashboardData, election: ElectionView) -> ScreenLine:
    """Continue the leader's name, or "unknown" or "nobody"."""
    if not election.leader and election.unknown:
        return StyledText(" leader", "bold yellow"), cell(f": {election.unknown}")
    if not election.leader:
        return StyledText(" leads", "bold red"), describe_vacancy(data, election)
    if is_renewal_late(data.view, election):
        age_ms = data.view.lease_ms - lease_left_ms(data.view, election)
        return (StyledText(f" not renewed for {whole_duration(age_ms)}", "bold yellow"),)
    duration_ms = led_for_ms(election, data.history.leaderships)
    return (StyledText(" leads" if duration_ms is None else f" has led for {whole_duration(duration_ms)}"),)


def _lease_and_votes(view: ClusterStatusView, election: ElectionView, width: int) -> ScreenLine:
    """Return the fullest form that fits. The count of votes goes first, then the lease, then the marks."""
    votes, total = len(voting_servers(view, election)), len(view.instances)
    lease = StyledText("lease ", "dim"), lease_bar(view, election), StyledText(WIDE_GAP)
    title = StyledText("votes ", "dim")
    marks = title, StyledText("● " * votes, "green"), StyledText("○ " * (total - votes) + " ", "yellow")
    needed = StyledText(f"{view.majority} needed", "" if votes == total else "yellow")
    count = needed._replace(text=f"{votes} of {total}, {view.majority} needed")
    forms = (*lease, *marks, count), (*lease, *marks, needed), (*marks, count)
    return next((form for form in forms if line_width(form) <= width), (title, count))


def timeline(data: DashboardData, election: ElectionView, width: int) -> ScreenLine:
    """Draw the last hour, or the time since the first known leader. Each period gets at least one cell.

    For example, "12:00 web1 ━━━━░┃web2 ━━━━━━ now" shows a short time without a leader. The periods are
    painted over a row of "?", which remains wherever the history does not tell.
    """
    view, now_ms = data.view, data.wall_ms
    periods = leadership_periods(view, election, data.history.leaderships, now_ms)
    if not periods:
        return (StyledText("no leadership is known yet", "dim"),)
    # The axis is at least 1 ms long, since `column` divides by its length.
    start_ms = min(now_ms - 1, max(now_ms - TIMELINE_MS, min(period.since_ms for period in periods)))
    start, end = StyledText(local_time(start_ms, "%H:%M "), "dim"), StyledText(" now", "dim")
    length = width - line_width((start, end))

    def column(at_ms: int) -> int:
        return max(0, min(length, (at_ms - start_ms) * length // (now_ms - start_ms)))

    names = ShortNames.of(view, (period.node for period in periods))
    cells = [("?", "dim")] * length  # a character and a style for each column
    for period in periods:
        if period.until_ms >= start_ms:  # otherwise it ended more than an hour ago
            left = min(length - 1, column(period.since_ms))
            size = max(1, column(period.until_ms) - left)
            is_current = period.until_ms == now_ms and period.node == election.leader
            text = _period_text(period, size, names, has_start=period.since_ms >= start_ms)
            # The present leader is green, former ones are blue, and what is not known for sure is dim.
            style = {PeriodKind.LED: "green" if is_current else "blue", PeriodKind.NOBODY: "red"}
            cells[left : left + size] = [(char, style.get(period.kind, "dim")) for char in text]
    runs = groupby(cells, itemgetter(1))  # adjacent cells of one style
    return start, *(StyledText("".join(char for char, _ in run), style) for style, run in runs), end


def _period_text(period: Period, size: int, names: ShortNames, *, has_start: bool) -> str:
    """Return `size` characters of one column each. A label is left out unless it fits as a whole."""
    if period.kind is PeriodKind.UNKNOWN:
        return "?" * size
    if period.kind is PeriodKind.NOBODY:
        return (" no leader " if size > len("░ no leader ░") else "").center(size, "░")
    name = names.node(period.node, max(MIN_NAME_WIDTH, size // 2))
    label = f"{name} " if cell_len(name) == len(name) < size - has_start else ""
    return ("┃" * has_start + label).ljust(size, "━" if period.kind is PeriodKind.LED else "?")
