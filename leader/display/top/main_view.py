"""The main screen of `leader top`: the header, the panels or one enlarged pane, and the key hints."""

from dataclasses import replace
from typing import NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Vertical
from textual.widgets import Static

from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView
from leader.display.job_list import ENDED_NOTE, JobStatusPresenter
from leader.display.local_time import local_time
from leader.display.short_names import ShortNames
from leader.display.table import StyledText, TableColumn
from leader.display.top import key_hints
from leader.display.top.cluster_panels import cluster_panels
from leader.display.top.election_panel import election_panel
from leader.display.top.event_panel import describe_coverage, event_panel
from leader.display.top.frames import Frame, side_by_side
from leader.display.top.header import DashboardHeaderData, render_header
from leader.display.top.job_panel import job_panel
from leader.display.top.layout import Layout, PanelRows
from leader.display.top.lines import ScreenLine
from leader.display.top.memo import LastResult
from leader.display.top.model import DashboardStateCache
from leader.display.top.panes import (
    ELECTIONS,
    EVENTS,
    JOBS,
    NODES,
    OVERVIEW,
    PANES,
    DashboardPaneData,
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
    def order(self) -> RowOrder:
        """The filter and the sort order of the table. The overview shares them with the pane Jobs."""
        return self._orders[self.rows_pane or JOBS]

    @order.setter
    def order(self, order: RowOrder) -> None:
        self._orders[self.rows_pane or JOBS] = order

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
        view, verdict, jobs = state.status_at(now), state.data, state.listed_jobs()
        if view is None or verdict is None:
            return
        layout = self._arrangement = self._arrangement.updated(self.app.size, view, len(jobs))
        has_panels, dimmed = layout.has_panels and self.pane == OVERVIEW, not state.is_online
        self.rows_pane = ELECTIONS if self.pane == OVERVIEW and not jobs else self.pane
        offline_message = status_line if dimmed else ""
        data = DashboardHeaderData(view, state.leaderships_at(now), verdict, wall_ms, offline_message, jobs)
        header = render_header(data, layout, has_panels=has_panels)
        other_rows = len(header) + -(-len(status_line) // layout.width)
        rows = PanelRows()
        if has_panels:
            newest_ms = next((event.at_ms for event in state.events.cluster_events(view, verdict.names)), 0)
            lines = layout.job_count or len(view.elections)
            rows = layout.overview_rows(other_rows, lines, wall_ms - newest_ms)
        elif self.pane == JOBS:
            rows = layout.enlarged_jobs_rows(other_rows)
        self._header.show(header, dimmed=dimmed)
        self._panels.show(self._upper_lines(data, rows) if has_panels else [], dimmed=dimmed)
        self._draw_tables(view, verdict.names, wall_ms)
        self.shows_runs = bool(rows.job)
        self._lower_panels.show(self._lower_lines(data, rows) if rows.job else [], dimmed=dimmed)
        self._draw_key_hints(view, self.selected_job())

    def _upper_lines(self, data: DashboardHeaderData, rows: PanelRows) -> list[ScreenLine]:
        """Draw the panels above Jobs. Without the agent, the timeline ends at its last response."""
        layout, view = self._arrangement, data.agent
        now_ms = data.verdict.report.now_ms if data.offline_message else data.wall_ms
        return [
            *election_panel(view, data.leaderships, now_ms, layout.width),
            *self._cluster_lines.get((self._state.view, layout), lambda: cluster_panels(view, layout)),
            *(self._events(data, (layout.width, rows.events_above)) if rows.events_above else ()),
        ]

    def _lower_lines(self, data: DashboardHeaderData, rows: PanelRows) -> list[ScreenLine]:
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

    def _events(self, data: DashboardHeaderData, size: tuple[int, int]) -> list[ScreenLine]:
        log = self._state.events
        events = log.cluster_events(data.agent, data.verdict.names)
        return self._event_lines.get(
            (events, size, _day(data.wall_ms)),
            lambda: event_panel(events, log.outages.started_ms, data.wall_ms, size),
        )

    def _draw_tables(self, view: ClusterStatusView, names: ShortNames, wall_ms: int) -> None:
        """Draw the pane's table. A small overview without jobs has the nodes below it."""
        state, pane, order, jobs = self._state, PANES[self.rows_pane], self.order, self._state.listed_jobs()
        events = []
        if self.pane == EVENTS:
            events = state.events.all_events(
                view, names, {it.status.job: it.displayed_name for it in jobs.values()}
            )
        data = DashboardPaneData(view, names, events, jobs, wall_ms)
        all_rows = pane.rows(data)
        rows = filter_and_sort(all_rows, order.query, order.column, reverse=order.is_reversed)
        inputs = self.rows_pane, jobs, names
        columns = list(self._columns.get(inputs, lambda: sized_columns(pane, data)))
        if order.column is not None:  # this column is never dropped
            title = columns[order.column].title + ("v" if order.is_reversed else "^")
            columns[order.column] = replace(columns[order.column], title=title, rank=0, implied_value="")
        is_instead_of_jobs, is_framed = self.rows_pane != self.pane, self._arrangement.has_panels
        caption = describe_rows(self.rows_pane, view, len(rows), len(all_rows))
        if self.pane == EVENTS:
            caption = describe_coverage(state.events.outages.started_ms, wall_ms)
        elif is_instead_of_jobs:
            caption = "no jobs" if is_framed else ""
        frame = (
            Frame(str(self.rows_pane or JOBS), pane.title, StyledText(caption, "dim")) if is_framed else None
        )
        has_ended = self.rows_pane in (OVERVIEW, JOBS) and any(job.has_ended_runs for job in jobs.values())
        self.table.note = ENDED_NOTE if has_ended else ""
        self.table.show(columns, rows, dimmed=not state.is_online, caption=caption, frame=frame)

        has_nodes = self._node_table.display = is_instead_of_jobs and not is_framed
        max_height = 2 * (1 + len(rows)) if has_nodes else self._arrangement.height  # rows may wrap
        self.table.styles.max_height = max_height
        if has_nodes:
            self._node_table.show(PANES[NODES].columns, PANES[NODES].rows(data), dimmed=not state.is_online)

    def _draw_key_hints(self, view: ClusterStatusView, job: JobStatusPresenter | None) -> None:
        election = self.selected_election(view)
        hints = key_hints.for_main_screen(
            view,
            job,
            can_open=bool(job) or self.rows_pane == ELECTIONS,
            can_step_down=election is not None and election.role is ElectionRole.HOLDER,
            is_overview=self.pane == OVERVIEW,
        )
        query = printable(self.order.query)
        line = Text.assemble((query and f"/{query}  ", "bold yellow"))
        line += key_hints.render(hints, self._arrangement.width - len(line))
        update_if_changed(self.key_hints, line)


def _day(wall_ms: int) -> str:
    return local_time(wall_ms, "%F")
