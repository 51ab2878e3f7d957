"""The main screen of `leader top`: the header, the panels or one enlarged pane, and the key hints."""

from dataclasses import replace
from math import ceil
from typing import NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Vertical
from textual.widgets import Static

from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView
from leader.display.job_list import ENDED_NOTE, JobStatusPresenter
from leader.display.local_time import local_time
from leader.display.table import StyledText, TableColumn
from leader.display.top import key_hints
from leader.display.top.cluster_panels import cluster_panels
from leader.display.top.election_panel import election_panel
from leader.display.top.event_panel import describe_coverage, event_panel
from leader.display.top.frames import Frame, side_by_side
from leader.display.top.header import render_header
from leader.display.top.job_panel import job_panel
from leader.display.top.layout import Layout, PanelRows
from leader.display.top.lines import ScreenLine
from leader.display.top.memo import LastResult
from leader.display.top.model import DashboardData, DashboardStateCache
from leader.display.top.panes import (
    ELECTIONS,
    EVENTS,
    JOBS,
    NODES,
    OVERVIEW,
    PANES,
    describe_rows,
    filter_and_sort,
    sized_columns,
)
from leader.display.top.widgets import LinesWidget, LiveTable, PaneTable, update_if_changed


class RowOrder(NamedTuple):
    """The filter and the sort order that the user has chosen for a pane."""

    query: str = ""
    column: int | None = None
    is_reversed: bool = False


class MainView(Vertical):
    """Draws the cached state. The application changes `pane` and `order` for the user's keys."""

    def __init__(self, state: DashboardStateCache) -> None:
        super().__init__()
        self.pane = OVERVIEW
        self.rows_pane = OVERVIEW
        """The pane whose rows the table has. An overview without jobs has the elections."""
        self.table = PaneTable(id="pane")
        self.key_hints = Static(id="keys", markup=False)
        self.shows_runs = False
        """Whether the selected job has a panel."""
        self._state = state
        self._orders = [RowOrder()] * len(PANES)
        self._arrangement = Layout()
        self._header, self._panels, self._lower_panels = (
            LinesWidget(id=it) for it in ("header", "panels", "lower-panels")
        )
        self._cluster_lines, self._event_lines, self._job_lines = (
            LastResult[list[ScreenLine]]() for _ in range(3)
        )
        self._columns = LastResult[list[TableColumn]]()
        self._node_table = LiveTable(id="nodes", has_cursor=False)
        self._notification = Static(classes="hint", markup=False)

    def compose(self) -> ComposeResult:
        """Stack the parts."""
        yield from (self._header, self._panels, self.table, self._lower_panels)
        yield from (self._node_table, self._notification, self.key_hints)

    @property
    def _table_pane(self) -> int:
        """The pane that has the same table in full size. For the overview's jobs, that is the pane Jobs."""
        return JOBS if self.rows_pane == OVERVIEW else self.rows_pane

    @property
    def order(self) -> RowOrder:
        """The filter and the sort order of the table. The overview shares them with the pane Jobs."""
        return self._orders[self._table_pane]

    @order.setter
    def order(self, order: RowOrder) -> None:
        self._orders[self._table_pane] = order

    def selected_job(self) -> JobStatusPresenter | None:
        """Return the job under the cursor."""
        return self._state.listed_jobs().get(self.table.selected)

    def selected_election(self, view: ClusterStatusView) -> ElectionView | None:
        """Return the election under the cursor or, in the overview, the only one."""
        if self.pane == OVERVIEW and len(view.elections) == 1:
            return view.elections[0]
        name = self.table.selected if self.rows_pane == ELECTIONS else ""
        return next((election for election in view.elections if election.election == name), None)

    def draw(self, now: int, wall_ms: int, status_line: str) -> None:
        """Redraw all parts. `status_line` is an action's result, or why the data is old."""
        state = self._state
        update_if_changed(self._notification, Text(status_line, "bold"))
        self._notification.display = bool(status_line)
        data = state.data_at(now, wall_ms, "" if state.is_online else status_line)
        if data is None:  # the agent has not responded yet
            return
        self._arrangement = self._arrangement.updated(self.app.size, data.view, len(data.listed_jobs))
        layout = self._arrangement
        has_panels = layout.has_panels and self.pane == OVERVIEW  # an enlarged pane takes their room
        dimmed = not state.is_online
        self.rows_pane = ELECTIONS if self.pane == OVERVIEW and not data.listed_jobs else self.pane
        header = render_header(data, layout, has_panels=has_panels)
        rows = self._panel_rows(data, len(header) + ceil(len(status_line) / layout.width))
        self._header.show(header, dimmed=dimmed)
        self._panels.show(self._upper_lines(data, rows) if has_panels else [], dimmed=dimmed)
        self._draw_tables(data)
        # The lower panels and the hints depend on the table's cursor.
        self.shows_runs = bool(rows.job)  # the height of the selected job's panel, or 0
        self._lower_panels.show(self._lower_lines(data, rows) if rows.job else [], dimmed=dimmed)
        self._draw_key_hints(data)

    def _panel_rows(self, data: DashboardData, other_rows: int) -> PanelRows:
        """Return the heights of the panels, if the header and the status line take `other_rows`."""
        layout = self._arrangement
        if layout.has_panels and self.pane == OVERVIEW:
            event_age_ms = data.wall_ms - (data.events[0].at_ms if data.events else 0)
            return layout.overview_rows(
                other_rows, layout.job_count or len(data.view.elections), event_age_ms
            )
        return layout.enlarged_jobs_rows(other_rows) if self.pane == JOBS else PanelRows()

    def _upper_lines(self, data: DashboardData, rows: PanelRows) -> list[ScreenLine]:
        """Draw the panels above Jobs. Without the agent, the timeline ends at its last response."""
        layout, received = self._arrangement, self._state.data and self._state.data.view
        timed = replace(data, wall_ms=data.report.now_ms) if data.offline_message else data
        return [
            *election_panel(timed, layout.width),
            *self._cluster_lines.get((received, layout), lambda: cluster_panels(data.view, layout)),
            *(self._events(data, (layout.width, rows.events_above)) if rows.events_above else ()),
        ]

    def _lower_lines(self, data: DashboardData, rows: PanelRows) -> list[ScreenLine]:
        """Draw the selected job's panel and, on a wide terminal, Events to its left."""
        event_width = self._arrangement.width // 2 if rows.events_below else 0
        size, job = (self._arrangement.width - event_width, rows.job), self.selected_job()
        command, runs = self._state.command_of(job), self._state.runs_of(job)
        # Only the duration of an active run depends on the time, and the form of a start on the day.
        time = data.wall_ms if job and job.status.running else _day(data.wall_ms)
        lines = self._job_lines.get(
            (job and job._replace(now_ms=0), command, runs, size, time),
            lambda: job_panel(job and job._replace(now_ms=data.wall_ms), command, runs, size),
        )
        return side_by_side(self._events(data, (event_width, rows.job)), lines) if event_width else lines

    def _events(self, data: DashboardData, size: tuple[int, int]) -> list[ScreenLine]:
        events, started_ms = data.events, self._state.events.outages.started_ms
        inputs = events, size, _day(data.wall_ms)
        return self._event_lines.get(inputs, lambda: event_panel(events, started_ms, data.wall_ms, size))

    def _draw_tables(self, data: DashboardData) -> None:
        """Draw the pane's table.

        An overview without jobs lists the elections instead. If the terminal is also too small for the
        panels, which would show the nodes, those get a second table.
        """
        pane, order = PANES[self.rows_pane], self.order
        jobs = data.listed_jobs.values()
        if self.pane == EVENTS:  # the enlarged pane also has the events of the jobs and of the agent
            job_names = {job.status.job: job.displayed_name for job in jobs}
            data = replace(data, events=self._state.events.all_events(data.view, data.names, job_names))
        all_rows = pane.rows(data)
        rows = filter_and_sort(all_rows, order.query, order.column, reverse=order.is_reversed)
        dimmed = bool(data.offline_message)
        self.table.caption = self._caption(data, len(rows), len(all_rows))
        # The result "ended", of a run whose exit code is unknown, needs a footnote.
        shows_ended = self._table_pane == JOBS and any(job.has_ended_runs for job in jobs)
        self.table.note = ENDED_NOTE if shows_ended else ""
        frame = Frame(str(self._table_pane), pane.title, StyledText(self.table.caption, "dim"))
        self.table.frame = frame if self._arrangement.has_panels else None
        self.table.show(self._table_columns(data), rows, dimmed=dimmed)

        is_overview_without_jobs = self.pane == OVERVIEW and not jobs
        has_nodes = is_overview_without_jobs and not self._arrangement.has_panels
        self._node_table.display = has_nodes
        # The elections leave the rest to the nodes, but each of their rows and the titles may wrap once.
        self.table.styles.max_height = 2 * (1 + len(rows)) if has_nodes else self._arrangement.height
        if has_nodes:
            self._node_table.show(PANES[NODES].columns, PANES[NODES].rows(data), dimmed=dimmed)

    def _table_columns(self, data: DashboardData) -> list[TableColumn]:
        """Return the pane's columns. The one by which the rows are sorted is marked, and never dropped."""
        inputs, order = (self.rows_pane, data.listed_jobs, data.names), self.order
        columns = list(self._columns.get(inputs, lambda: sized_columns(PANES[self.rows_pane], data)))
        if order.column is not None:
            title = columns[order.column].title + ("v" if order.is_reversed else "^")
            columns[order.column] = replace(columns[order.column], title=title, rank=0, implied_value="")
        return columns

    def _caption(self, data: DashboardData, matching: int, total: int) -> str:
        if self.pane == EVENTS:
            return describe_coverage(self._state.events.outages.started_ms, data.wall_ms)
        if self.rows_pane != self.pane:  # the elections stand in for the jobs
            return "no jobs" if self._arrangement.has_panels else ""
        return describe_rows(self.rows_pane, data.view, matching, total)

    def _draw_key_hints(self, data: DashboardData) -> None:
        """List the keys that work in this pane and on the row under the cursor, after any filter."""
        job, election = self.selected_job(), self.selected_election(data.view)
        hints = [
            *(("?", "help"), ("q", "quit")),
            *([] if self.pane == OVERVIEW else [("escape", "back")]),
            *([("enter", "open")] if job or self.rows_pane == ELECTIONS else []),
            *key_hints.for_job(data, job),
            *([("d", "step down")] if election and election.role is ElectionRole.HOLDER else []),
            ("u", "resume node") if data.view.pause else ("p", "pause node"),
            ("/", "filter"),
            ("1-5", "enlarge") if self.pane == OVERVIEW else ("s", "sort"),
        ]
        # An active filter, such as "/backup", precedes the hints.
        query = printable(self.order.query)
        line = Text.assemble((query and f"/{query}  ", "bold yellow"))
        update_if_changed(self.key_hints, line + key_hints.render(hints, self._arrangement.width - len(line)))


def _day(wall_ms: int) -> str:
    return local_time(wall_ms, "%F")
