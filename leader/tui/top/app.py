"""The screen of `leader top`, which shows the overview or one pane and handles keys.

All displayed data comes from `model.DashboardStateCache`. The caller supplies the agent client.
"""

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from typing import Any, ClassVar

from rich.console import RenderableType
from rich.text import Text
from textual import work
from textual.app import App, ComposeResult
from textual.binding import Binding, BindingType
from textual.filter import LineFilter
from textual.geometry import Size
from textual.widgets import Input, Static

from leader.base.clock import wall_ms
from leader.base.durations import SECOND_NS
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionView
from leader.tui.election import election_report
from leader.tui.job_list import JobStatusPresenter
from leader.tui.status import headline
from leader.tui.terminal import TerminalReportRenderer, to_text
from leader.tui.top import dialogs
from leader.tui.top.dialogs import HELP, ConfirmationDialog, TextDialog
from leader.tui.top.following import (
    INTERVAL_TO_COST_RATIO,
    AgentOfflineError,
    AgentRejectedRequestError,
    DashboardAgentClient,
    DashboardAgentPoller,
    fetch_safeguards_lost_by_pause,
)
from leader.tui.top.job_dialog import JobDialog
from leader.tui.top.lines import ScreenLine
from leader.tui.top.model import DashboardStateCache
from leader.tui.top.overview import DashboardOverviewData, render_overview, verdict_text
from leader.tui.top.panes import PANES, DashboardPaneData, filter_and_sort, job_key
from leader.tui.top.widgets import AsciiOutputFilter, LiveTable, OverviewWidget, update_if_changed

REDRAW_INTERVAL_S = 0.5
NOTIFICATION_S = 10
MIN_HEIGHT_FOR_EVENTS = 30
LATEST_EVENTS = 7
OVERVIEW, ELECTIONS, EVENTS, JOBS = 0, 1, 4, 5
"""The number keys of these panes, which are also their indexes in `PANES`."""
BLOCK_ORDER = (1, 5, 2, 3, 4)
"""The keys of the overview's blocks in reading order."""
OFFLINE_MESSAGE = "the agent does not answer, trying again"
NO_JOB_MESSAGE = "choose a job in pane 5 first"


class TopApp(App[None]):
    """The Textual application behind `leader top`."""

    ENABLE_COMMAND_PALETTE = False
    CSS = """
Screen { background: ansi_default; color: ansi_default; }
Static, Input { height: 1; background: ansi_default; color: ansi_default; }
#verdict { height: auto; max-height: 3; }
Input, Input:focus { border: none; padding: 0; display: none; }
#news { height: 8; display: none; margin: 1 0 0 0; }
#overview, #pane { height: 1fr; }
#overview { display: none; }
.overview #overview { display: block; }
.overview #head, .overview #tabs, .overview #pane { display: none; }
ModalScreen { align: center middle; background: ansi_default; }
.dialog { width: 56; height: auto; border: round; padding: 0 1; }
.page { height: 1fr; background: ansi_default; scrollbar-size: 0 0; }
.page Static, .hint { height: auto; }
"""
    BINDINGS: ClassVar[list[BindingType]] = [
        ("q", "quit"),
        Binding("ctrl+c", "quit", priority=True),
        *((str(number), f"pane({number})") for number in range(len(PANES))),
        ("slash", "filter"),
        ("escape", "unfilter"),
        ("s", "sort"),
        ("r", "reverse"),
        ("enter", "explain"),
        ("d", "step_down"),
        ("p", "pause"),
        ("u", "resume"),
        ("x", "toggle_job"),
        ("c", "clear_job"),
        ("R", "run_job"),
        ("g", "safeguards"),
        ("question_mark", "help"),
    ]

    def __init__(
        self,
        agent: DashboardAgentClient,
        now: Callable[[], int],
        wall_ms: Callable[[], int] = wall_ms,
        *,
        in_ascii: bool = False,
    ) -> None:
        super().__init__(ansi_color=True)
        self.state = DashboardStateCache()
        self._agent, self._now, self._wall_ms = agent, now, wall_ms
        self._poller = DashboardAgentPoller(agent, self.state, now, self.draw, self._show_notification)
        self._more_filters = [AsciiOutputFilter()] if in_ascii else []
        self._pane, self._selected_block = OVERVIEW, ELECTIONS
        self._row_filters = [""] * len(PANES)
        self._sorts: list[tuple[int | None, bool]] = [(None, False)] * len(PANES)
        self._notification = ""
        self._notification_ns = 0
        self._drawn_ns = self._draw_cost_ns = 0

    def get_line_filters(self) -> Sequence[LineFilter]:
        """Return the filters applied to each line before output."""
        return [*super().get_line_filters(), *self._more_filters]

    def compose(self) -> ComposeResult:
        """Create the status lines, tabs, panes, key hints and filter input."""
        for name in ("head", "verdict", "tabs"):
            yield Static(id=name, markup=False)
        yield OverviewWidget(id="overview")
        yield LiveTable(id="pane")
        yield LiveTable(id="news", has_cursor=False)
        yield Static(id="keys", markup=False)
        yield Input(placeholder="filter: enter keeps it, escape drops it", id="filter")

    def on_mount(self) -> None:
        """Show the overview and start polling the agent."""
        self.query_one("#news").can_focus = False
        self.action_pane(OVERVIEW)
        self.set_interval(REDRAW_INTERVAL_S, self._tick)
        self.run_worker(self._poller.run())

    # Drawing.

    def _tick(self) -> None:
        """Redraw the screen periodically so that countdowns advance, less often if drawing is slow."""
        if self._now() - self._drawn_ns >= INTERVAL_TO_COST_RATIO * self._draw_cost_ns:
            self.draw()

    def draw(self) -> None:
        """Redraw the screen and record how long that took.

        Do nothing during shutdown, when the redraw timer can fire after the widgets have been removed.
        """
        if not self.is_running:
            return
        before = self._now()
        self._draw()
        if isinstance(self.screen, TextDialog):
            self.screen.draw()
        self._drawn_ns = self._now()
        self._draw_cost_ns = self._drawn_ns - before

    def _draw(self) -> None:
        screen = self.screen_stack[0]
        view, is_online = self.state.status_at(self._now()), self.state.is_online
        verdict = Text(OFFLINE_MESSAGE, style="bold red")
        if view is not None:
            update_if_changed(screen.query_one("#head", Static), to_text(headline(view)))
            verdict = (
                verdict_text(self.state.verdict_at(view, self._now(), self._wall_ms()))
                if is_online
                else verdict
            )
        is_overview = self._pane == OVERVIEW
        if is_overview and view is not None:
            verdict = Text("")
        line = screen.query_one("#verdict", Static)
        update_if_changed(line, self._status_line(verdict))
        line.display = bool(line.content)
        update_if_changed(screen.query_one("#tabs", Static), self._tabs(view))
        events_table = screen.query_one("#news", LiveTable)
        events_table.display = self.size.height >= MIN_HEIGHT_FOR_EVENTS and self._pane not in (
            EVENTS,
            OVERVIEW,
        )
        if view is None:
            return
        if is_overview:
            screen.query_one("#overview", OverviewWidget).show(self._overview(view), dimmed=not is_online)
            return
        pane = PANES[self._pane]
        column, reverse = self._sorts[self._pane]
        events = (
            self.state.events_at(view, self._now()) if self._pane == EVENTS or events_table.display else []
        )
        data = DashboardPaneData(view, events, self._jobs() if self._pane == JOBS else ())
        rows = filter_and_sort(pane.rows(data), self._row_filters[self._pane], column, reverse=reverse)
        mark = "v" if reverse else "^"
        titles = tuple(f"{t}{mark}" if i == column else t for i, t in enumerate(pane.titles))
        screen.query_one("#pane", LiveTable).show(titles, rows, dimmed=not is_online)
        if events_table.display:
            events_table.show(
                PANES[EVENTS].titles,
                PANES[EVENTS].rows(DashboardPaneData(view, events[:LATEST_EVENTS])),
                dimmed=not is_online,
            )

    def _overview(self, view: ClusterStatusView) -> Callable[[Size], list[ScreenLine]]:
        """Return a function that renders the dashboard's cluster overview for a given widget size."""
        now = self._now()
        agent = replace(view, jobs=self.state.with_earlier_runs(view.jobs, now))
        data = DashboardOverviewData(
            agent,
            self.state.history_at(now),
            self.state.jobs_at(view, now, self._wall_ms()),
            self.state.verdict_at(view, now, self._wall_ms()),
            self._wall_ms(),
            "" if self.state.is_online else OFFLINE_MESSAGE,
            self.state.safeguards,
        )
        return lambda size: render_overview(data, size, self._selected_block)

    def _tabs(self, view: ClusterStatusView | None) -> Text:
        line = Text(no_wrap=True)
        for number, pane in enumerate(PANES):
            line.append(f"{number}:{pane.name}", style="bold reverse" if number == self._pane else "")
            line.append("  ")
        if self._row_filters[self._pane]:
            line.append(f"/{printable(self._row_filters[self._pane])}", style="bold yellow")
        return line if view is not None or not self.state.is_online else Text("")

    def _status_line(self, verdict: Text) -> Text:
        """Return the text for the dashboard's status line.

        This is normally `verdict`, the health summary. A recent notification replaces it, unless the agent
        is offline.
        """
        is_new = self._notification and self._now() - self._notification_ns < NOTIFICATION_S * SECOND_NS
        return Text(self._notification, style="bold") if is_new and self.state.is_online else verdict

    def _show_notification(self, message: str) -> None:
        self._notification, self._notification_ns = printable(message), self._now()
        self.draw()

    def on_resize(self) -> None:
        """Redraw for the new terminal size."""
        self.call_after_refresh(self.draw)

    # Navigation keys.

    def action_turn(self, by: int) -> None:
        """Switch to the next pane, or to the previous one if `by` is -1."""
        self.action_pane((self._pane + by) % len(PANES))

    def action_pane(self, number: int) -> None:
        """Switch to the pane with this number."""
        self._pane, self._notification = number, ""
        self.screen.set_class(number == OVERVIEW, "overview")
        self.query_one("#keys", Static).update(
            dialogs.key_hints(
                {OVERVIEW: dialogs.OVERVIEW_KEYS, JOBS: dialogs.JOB_KEYS}.get(number, dialogs.KEYS)
            )
        )
        self.query_one("#pane", LiveTable).reset()
        self._focus()
        self.draw()

    def _focus(self) -> None:
        self.query_one("#overview" if self._pane == OVERVIEW else "#pane").focus()

    def action_choose(self, by: int) -> None:
        """Select the next section of the overview screen, or the previous one if `by` is -1."""
        self._selected_block = BLOCK_ORDER[(BLOCK_ORDER.index(self._selected_block) + by) % len(BLOCK_ORDER)]
        self.draw()

    def _open_selected_block(self) -> None:
        """Open the detail pane for the section that is selected in the overview.

        Do nothing if the overview is not the current pane.
        """
        if self._pane == OVERVIEW:
            self.action_pane(self._selected_block)

    def action_filter(self) -> None:
        """Open the input for filtering rows."""
        self._open_selected_block()
        field = self.query_one("#filter", Input)
        field.value, field.display = self._row_filters[self._pane], True
        self.query_one("#keys").display = False
        field.focus()

    def on_input_changed(self, changed: Input.Changed) -> None:
        """Apply the filter as the user types."""
        if changed.input.display:
            self._row_filters[self._pane] = changed.value
            self.draw()

    def on_input_submitted(self) -> None:
        """Close the input and keep the filter."""
        self._close_filter()

    def action_unfilter(self) -> None:
        """Clear the filter and notification, or return to the overview if there is nothing to clear."""
        is_done = not (
            self._row_filters[self._pane] or self._notification or self.query_one("#filter").display
        )
        self._row_filters[self._pane], self._notification = "", ""
        self._close_filter()
        if is_done:
            self.action_pane(OVERVIEW)

    def _close_filter(self) -> None:
        self.query_one("#filter").display = False
        self.query_one("#keys").display = True
        self._focus()
        self.draw()

    def action_sort(self) -> None:
        """Sort the table by the next column or, after the last column, restore the original row order."""
        self._open_selected_block()
        column, _ = self._sorts[self._pane]
        next_column = 0 if column is None else column + 1
        self._sorts[self._pane] = (
            next_column if next_column < len(PANES[self._pane].titles) else None,
            False,
        )
        self.draw()

    def action_reverse(self) -> None:
        """Reverse the sort order."""
        self._open_selected_block()
        column, reverse = self._sorts[self._pane]
        self._sorts[self._pane] = (column or 0, not reverse)
        self.draw()

    def action_safeguards(self) -> None:
        """Show each safeguard with all its reasons."""
        self.push_screen(TextDialog(lambda: dialogs.safeguard_details(self.state.safeguards)))

    def action_help(self) -> None:
        """Show the key bindings."""
        self.push_screen(TextDialog(lambda: HELP))

    def action_explain(self) -> None:
        """Open the details of the selected election, job or overview section."""
        election = self._selected_election()
        if self._pane == OVERVIEW:
            self._open_selected_block()
        elif election is not None:
            name = election.election
            self.push_screen(TextDialog(lambda: self._election_details(name)))
        elif job := self._selected_job():
            key = job_key(job)
            self.push_screen(JobDialog(self._agent, lambda: self._find_job(key), self._dialog_status))

    def _dialog_status(self) -> str:
        return self._status_line(Text("" if self.state.is_online else OFFLINE_MESSAGE)).plain

    def _jobs(self) -> list[JobStatusPresenter]:
        view = self.state.status_at(self._now())
        return [] if view is None else self.state.jobs_at(view, self._now(), self._wall_ms())

    def _find_job(self, key: str) -> JobStatusPresenter | None:
        return next((job for job in self._jobs() if job_key(job) == key), None)

    def _selected_job(self) -> JobStatusPresenter | None:
        """Return the job shown in the open dialog, or else the job under the table cursor."""
        if isinstance(self.screen, JobDialog):
            return self.screen.find_job()
        return self._find_job(self.query_one("#pane", LiveTable).selected) if self._pane == JOBS else None

    def _election_details(self, name: str) -> RenderableType:
        view, election = self.state.status_at(self._now()), self._find_election(name)
        if view is None or election is None:
            return f"election {name} no longer exists"
        return TerminalReportRenderer(election_report(view, election))

    def _selected_election(self) -> ElectionView | None:
        """Return the election that the user has selected, or None.

        In the elections pane, this is the row under the cursor. In the overview, an election counts as
        selected if it is the only one.
        """
        view = self.state.status_at(self._now())
        if self._pane == OVERVIEW and view is not None and len(view.elections) == 1:
            return view.elections[0]
        return (
            self._find_election(self.query_one("#pane", LiveTable).selected)
            if self._pane == ELECTIONS
            else None
        )

    def _find_election(self, name: str) -> ElectionView | None:
        view = self.state.status_at(self._now())
        elections = () if view is None else view.elections
        return next((election for election in elections if election.election == name), None)

    # Control keys.

    def action_step_down(self) -> None:
        """Step down from the selected election after confirmation."""
        election, view = self._selected_election(), self.state.view
        if election is None or view is None:
            self._show_notification("choose an election in pane 1 first")
        elif error := dialogs.step_down_error(view, election):
            self._show_notification(error)
        else:
            name = election.election
            self._confirm_and_send(
                dialogs.step_down_prompt(view, election),
                lambda: self._agent.step_down(name),
                lambda response: f"{response.get('successor') or 'another node'} may lead {name} now",
            )

    def action_pause(self) -> None:
        """Pause this node after confirmation."""
        view = self.state.view
        if view is not None:
            self._confirm_pause(view)

    # Exclusive, so that a second key press during the requests opens no second dialog.
    @work(group="pause", exclusive=True)
    async def _confirm_pause(self, view: ClusterStatusView) -> None:
        prompt = dialogs.pause_prompt(view, await fetch_safeguards_lost_by_pause(self._agent))
        self._confirm_and_send(prompt, self._agent.pause, lambda _: f"{view.node} is paused; u resumes it")

    def action_resume(self) -> None:
        """Resume this node after confirmation."""
        view = self.state.view
        if view is not None:
            message = {True: f"{view.node} may lead again", False: f"{view.node} is not paused"}
            self._confirm_and_send(
                dialogs.resume_prompt(view),
                self._agent.resume,
                lambda response: message[bool(response.get("resumed"))],
            )

    def action_toggle_job(self) -> None:
        """Disable or enable the selected job after confirmation."""
        job = self._selected_job()
        self._change_job(job, "enable" if job and job.status.disabled else "disable")

    def action_clear_job(self) -> None:
        """Clear the selected job's alert after confirmation."""
        self._change_job(self._selected_job(), "clear")

    def action_run_job(self) -> None:
        """Run the selected job after confirmation, with its output on the terminal."""
        job = self._selected_job()
        if job is None:
            self._show_notification(NO_JOB_MESSAGE)
            return
        name, election = job.status.job, job.status.election

        async def run() -> int:
            # The call blocks on purpose: nothing may redraw the screen while the job writes to it.
            with self.suspend():
                return self._agent.run_job(name, election)

        self._confirm_and_send(
            dialogs.job_prompt(job.status, "run"),
            run,
            lambda code: f"leader job run {name} ended with exit code {code}",
        )

    def _change_job(self, job: JobStatusPresenter | None, action: str) -> None:
        if job is None:
            self._show_notification(NO_JOB_MESSAGE)
            return
        name, election = job.status.job, job.status.election
        result = {"disable": "disabled; x enables it", "enable": "enabled", "clear": "cleared"}[action]
        self._confirm_and_send(
            dialogs.job_prompt(job.status, action),
            lambda: self._agent.job_action(name, election, action),
            lambda response: response.get("warning") or f"{name} is {result}",
        )

    def _confirm_and_send(
        self,
        prompt: str,
        send: Callable[[], Coroutine[Any, Any, Any]],
        describe: Callable[[Any], str],
    ) -> None:
        async def confirm() -> None:
            if not await self.push_screen_wait(ConfirmationDialog(prompt)):
                self._show_notification("nothing was done")
                return
            self._show_notification("asking the agent ...")
            try:
                self._show_notification(describe(await send()))
            except (AgentOfflineError, AgentRejectedRequestError) as error:
                self._show_notification(str(error))
            self._poller.refresh_now()

        self.run_worker(confirm())
