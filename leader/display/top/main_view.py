"""The main screen of `leader top`: the header, the panels or one enlarged pane, and the key hints."""

from dataclasses import replace
from typing import NamedTuple

from rich.text import Text
from textual.app import ComposeResult
from textual.containers import Horizontal, Vertical
from textual.widgets import Static

from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView
from leader.display.job_list import JobStatusPresenter
from leader.display.table import StyledText
from leader.display.top import key_hints
from leader.display.top.cluster_panels import cluster_panels
from leader.display.top.election_panel import election_panel
from leader.display.top.event_panel import event_panel
from leader.display.top.frames import Frame
from leader.display.top.header import DashboardHeaderData, render_header
from leader.display.top.layout import KEY_HINT_ROWS, MIN_WIDTH_FOR_RUNS, RUNS_WIDTH, Layout
from leader.display.top.lines import ScreenLine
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
    visible_columns,
)
from leader.display.top.runs_panel import runs_panel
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
        self._state = state
        self._orders = [RowOrder()] * len(PANES)
        self._arrangement = Layout()
        self._header, self._panels, self._runs = (
            LinesWidget(id=it) for it in ("header", "panels", "job-runs")
        )
        self._runs.styles.width = RUNS_WIDTH
        self._node_table = LiveTable(id="nodes", has_cursor=False)
        self._notification = Static(classes="hint", markup=False)

    def compose(self) -> ComposeResult:
        """Stack the parts."""
        yield from (self._header, self._panels, Horizontal(self.table, self._runs, id="tables"))
        yield from (self._node_table, self._notification, self.key_hints)

    @property
    def order(self) -> RowOrder:
        """The filter and the sort order of the table."""
        return self._orders[self.rows_pane]

    @order.setter
    def order(self, order: RowOrder) -> None:
        self._orders[self.rows_pane] = order

    @property
    def shows_runs(self) -> bool:
        """Whether the selected job's runs stand beside the jobs."""
        layout = self._arrangement
        return layout.has_panels and layout.width >= MIN_WIDTH_FOR_RUNS and self.rows_pane in (OVERVIEW, JOBS)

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
        view, verdict, jobs = state.status_at(now), state.verdict, state.listed_jobs()
        if view is None or verdict is None:
            return
        layout = self._arrangement = self._arrangement.updated(self.app.size, view, len(jobs))
        has_panels, dimmed = layout.has_panels and self.pane == OVERVIEW, not state.is_online
        self.rows_pane = ELECTIONS if self.pane == OVERVIEW and not jobs else self.pane
        history = state.history_at(now if state.is_online else state.status_ns)
        offline_message = status_line if dimmed else ""
        data = DashboardHeaderData(
            view, history, verdict, wall_ms, offline_message, state.safeguards, state.services, jobs
        )
        header = render_header(data, layout, has_panels=has_panels)
        other_rows = len(header) + -(-len(status_line) // layout.width)
        panels = self._draw_panels(data, other_rows) if has_panels else []
        self._header.show(header, dimmed=dimmed)
        self._panels.show(panels, dimmed=dimmed)
        self._draw_tables(view, wall_ms)
        job = self.selected_job()
        self._runs.display = self.shows_runs
        if self.shows_runs:
            height = layout.height - other_rows - len(panels) - KEY_HINT_ROWS
            job = job and job._replace(now_ms=wall_ms)
            self._runs.show(runs_panel(job, state.runs_of(job), height), dimmed=dimmed)
        self._draw_key_hints(view, job)

    def _draw_panels(self, data: DashboardHeaderData, other_rows: int) -> list[ScreenLine]:
        """Draw the panels above Jobs. Without the agent, the timeline ends at its last response."""
        layout, view = self._arrangement, data.agent
        now_ms = data.verdict.report.now_ms if data.offline_message else data.wall_ms
        lines = election_panel(view, data.history.leaderships, now_ms, layout.width)
        lines += cluster_panels(view, layout)
        if rows := layout.event_rows(other_rows, len(data.jobs) or len(view.elections)):
            lines += event_panel(view, data.history, now_ms, layout.width, rows)
        return lines

    def _draw_tables(self, view: ClusterStatusView, wall_ms: int) -> None:
        """Draw the pane's table. A small overview without jobs has the nodes below it."""
        state, pane, order = self._state, PANES[self.rows_pane], self.order
        events = state.all_events() if self.pane == EVENTS else ()
        data = DashboardPaneData(view, events, state.listed_jobs(), wall_ms)
        all_rows = pane.rows(data)
        rows = filter_and_sort(all_rows, order.query, order.column, reverse=order.is_reversed)
        columns = visible_columns(pane, data, order.column)
        if order.column is not None:  # this column is never dropped
            title = columns[order.column].title + ("v" if order.is_reversed else "^")
            columns[order.column] = replace(columns[order.column], title=title, rank=0, implied_value="")
        is_instead_of_jobs, is_framed = self.rows_pane != self.pane, self._arrangement.has_panels
        caption = describe_rows(self.rows_pane, view, len(rows), len(all_rows))
        if is_instead_of_jobs:
            caption = "no jobs" if is_framed else ""
        frame = (
            Frame(str(self.rows_pane or JOBS), pane.title, StyledText(caption, "dim")) if is_framed else None
        )
        self.table.show(columns, rows, dimmed=not state.is_online, caption=caption, frame=frame)

        has_nodes = self._node_table.display = is_instead_of_jobs and not is_framed
        max_height = 2 * (1 + len(rows)) if has_nodes else self._arrangement.height  # rows may wrap
        self.get_child_by_id("tables").styles.max_height = max_height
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
