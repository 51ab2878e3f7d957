"""The screen of `leader top`, which shows the overview or one pane and handles keys.

All displayed data comes from `model.AgentStateCache`. The caller supplies the agent client.
"""

from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from itertools import islice
from typing import Any, ClassVar

from rich.console import RenderableType
from rich.text import Text
from textual.app import App, ComposeResult
from textual.binding import Binding, BindingType
from textual.filter import LineFilter
from textual.geometry import Size
from textual.widgets import Input, Static

from leader.clock import SECOND_NS, wall_ms
from leader.protocol.snapshot import AgentView, ElectionView
from leader.sanitize import printable
from leader.tui.election import explanation
from leader.tui.status import headline, verdict_line
from leader.tui.terminal import TerminalPage, to_text
from leader.tui.top import dialogs
from leader.tui.top.dialogs import HELP, Question, TextDialog
from leader.tui.top.following import COST_SHARE, AgentOfTop, Away, Declined, Following
from leader.tui.top.lines import Line
from leader.tui.top.model import LastHeard
from leader.tui.top.overview import Known, overview
from leader.tui.top.panes import PANES, shown
from leader.tui.top.widgets import Ascii, Board, LiveTable, put

TICK_S = 0.5
NEWS_S = 10
ROOM_FOR_EVENTS = 30
LATEST_EVENTS = 7
OVERVIEW, ELECTIONS, EVENTS = 0, 1, 4
"""The number keys of these panes, which are also their indexes in `PANES`."""
ORDER = (1, 5, 2, 3, 4)
"""The keys of the overview's blocks in reading order."""
AWAY = "the agent does not answer, trying again"


class Top(App[None]):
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
.page Static { height: auto; }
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
        ("question_mark", "help"),
    ]

    def __init__(
        self,
        agent: AgentOfTop,
        now: Callable[[], int],
        wall_ms: Callable[[], int] = wall_ms,
        *,
        in_ascii: bool = False,
    ) -> None:
        super().__init__(ansi_color=True)
        self.state = LastHeard()
        self._agent, self._now, self._wall_ms = agent, now, wall_ms
        self._following = Following(agent, self.state, now, self.draw, self._tell)
        self._more_filters = [Ascii()] if in_ascii else []
        self._pane, self._chosen = OVERVIEW, ELECTIONS
        self._wanted = [""] * len(PANES)
        self._sorts: list[tuple[int | None, bool]] = [(None, False)] * len(PANES)
        self._news = ""
        self._news_ns = 0
        self._drawn_ns = self._draw_ns = 0

    def get_line_filters(self) -> Sequence[LineFilter]:
        """Return the filters applied to each line before output."""
        return [*super().get_line_filters(), *self._more_filters]

    def compose(self) -> ComposeResult:
        """Create the status lines, tabs, panes, key hints and filter input."""
        for name in ("head", "verdict", "tabs"):
            yield Static(id=name, markup=False)
        yield Board(id="overview")
        yield LiveTable(id="pane")
        yield LiveTable(id="news", has_cursor=False)
        yield Static(id="keys", markup=False)
        yield Input(placeholder="filter: enter keeps it, escape drops it", id="filter")

    def on_mount(self) -> None:
        """Show the overview and start polling the agent."""
        self.query_one("#news").can_focus = False
        self.action_pane(OVERVIEW)
        self.set_interval(TICK_S, self._tick)
        self.run_worker(self._following.run())

    # Drawing.

    def _tick(self) -> None:
        """Redraw the countdowns, less often if drawing is expensive."""
        if self._now() - self._drawn_ns >= COST_SHARE * self._draw_ns:
            self.draw()

    def draw(self) -> None:
        """Redraw the screen, except during shutdown, when the timer still fires but the widgets are gone."""
        if not self.is_running:
            return
        before = self._now()
        self._draw()
        if isinstance(self.screen, TextDialog):
            self.screen.draw()
        self._drawn_ns = self._now()
        self._draw_ns = self._drawn_ns - before

    def _draw(self) -> None:
        screen = self.screen_stack[0]
        view, answers = self.state.aged(self._now()), self.state.answers
        verdict = Text(AWAY, style="bold red")
        if view is not None:
            put(screen.query_one("#head", Static), to_text(headline(view)))
            verdict = verdict_of(view) if answers else verdict
        is_overview = self._pane == OVERVIEW
        if is_overview and view is not None:
            verdict = Text("")
        line = screen.query_one("#verdict", Static)
        put(line, self._line(verdict))
        line.display = bool(line.content)
        put(screen.query_one("#tabs", Static), self._tabs(view))
        news = screen.query_one("#news", LiveTable)
        news.display = self.size.height >= ROOM_FOR_EVENTS and self._pane not in (EVENTS, OVERVIEW)
        if view is None:
            return
        if is_overview:
            screen.query_one("#overview", Board).show(self._overview(view), dims=not answers)
            return
        pane = PANES[self._pane]
        column, backwards = self._sorts[self._pane]
        rows = shown(
            pane.rows(view, self.state.events), self._wanted[self._pane], column, backwards=backwards
        )
        mark = "v" if backwards else "^"
        titles = tuple(f"{t}{mark}" if i == column else t for i, t in enumerate(pane.titles))
        screen.query_one("#pane", LiveTable).show(titles, rows, dims=not answers)
        if news.display:
            latest = [*islice(self.state.events, LATEST_EVENTS)]
            news.show(PANES[EVENTS].titles, PANES[EVENTS].rows(view, latest), dims=not answers)

    def _overview(self, view: AgentView) -> Callable[[Size], list[Line]]:
        """Return a function that lays out the overview for a given size."""
        now = self._now()
        agent = replace(view, jobs=self.state.runs(view.jobs, now))
        known = Known(agent, self.state.past(now), self._wall_ms(), "" if self.state.answers else AWAY)
        return lambda size: overview(known, size, self._chosen)

    def _tabs(self, view: AgentView | None) -> Text:
        line = Text(no_wrap=True)
        for number, pane in enumerate(PANES):
            line.append(f"{number}:{pane.name}", style="bold reverse" if number == self._pane else "")
            line.append("  ")
        if self._wanted[self._pane]:
            line.append(f"/{printable(self._wanted[self._pane])}", style="bold yellow")
        return line if view is not None or not self.state.answers else Text("")

    def _line(self, verdict: Text) -> Text:
        """Return the latest notification while it is recent and the agent responds, else the verdict."""
        is_new = self._news and self._now() - self._news_ns < NEWS_S * SECOND_NS
        return Text(self._news, style="bold") if is_new and self.state.answers else verdict

    def _tell(self, sentence: str) -> None:
        self._news, self._news_ns = printable(sentence), self._now()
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
        self._pane, self._news = number, ""
        self.screen.set_class(number == OVERVIEW, "overview")
        self.query_one("#keys", Static).update(
            dialogs.keys(dialogs.OVERVIEW_KEYS if number == OVERVIEW else dialogs.KEYS)
        )
        self.query_one("#pane", LiveTable).begin()
        self._focus()
        self.draw()

    def _focus(self) -> None:
        self.query_one("#overview" if self._pane == OVERVIEW else "#pane").focus()

    def action_choose(self, by: int) -> None:
        """Move the selection among the blocks of the overview."""
        self._chosen = ORDER[(ORDER.index(self._chosen) + by) % len(ORDER)]
        self.draw()

    def _open(self) -> None:
        """Open the pane of the selected block if the overview is showing."""
        if self._pane == OVERVIEW:
            self.action_pane(self._chosen)

    def action_filter(self) -> None:
        """Open the input for filtering rows."""
        self._open()
        field = self.query_one("#filter", Input)
        field.value, field.display = self._wanted[self._pane], True
        self.query_one("#keys").display = False
        field.focus()

    def on_input_changed(self, changed: Input.Changed) -> None:
        """Apply the filter as the user types."""
        if changed.input.display:
            self._wanted[self._pane] = changed.value
            self.draw()

    def on_input_submitted(self) -> None:
        """Close the input and keep the filter."""
        self._close_filter()

    def action_unfilter(self) -> None:
        """Clear the filter and notification, or return to the overview if there is nothing to clear."""
        is_done = not (self._wanted[self._pane] or self._news or self.query_one("#filter").display)
        self._wanted[self._pane], self._news = "", ""
        self._close_filter()
        if is_done:
            self.action_pane(OVERVIEW)

    def _close_filter(self) -> None:
        self.query_one("#filter").display = False
        self.query_one("#keys").display = True
        self._focus()
        self.draw()

    def action_sort(self) -> None:
        """Sort by the next column; after the last one, restore the agent's order."""
        self._open()
        column, _ = self._sorts[self._pane]
        following = 0 if column is None else column + 1
        self._sorts[self._pane] = (following if following < len(PANES[self._pane].titles) else None, False)
        self.draw()

    def action_reverse(self) -> None:
        """Reverse the sort order."""
        self._open()
        column, backwards = self._sorts[self._pane]
        self._sorts[self._pane] = (column or 0, not backwards)
        self.draw()

    def action_help(self) -> None:
        """Show the key bindings."""
        self.push_screen(TextDialog(lambda: HELP))

    def action_explain(self) -> None:
        """Show details of the selected election or, in the overview, open the selected block."""
        election = self._election()
        if self._pane == OVERVIEW:
            self._open()
        elif election is not None:
            name = election.election
            self.push_screen(TextDialog(lambda: self._explained(name)))

    def _explained(self, name: str) -> RenderableType:
        view, election = self.state.aged(self._now()), self._named(name)
        if view is None or election is None:
            return f"election {name} no longer exists"
        return TerminalPage(explanation(view, election))

    def _election(self) -> ElectionView | None:
        """Return the election under the cursor or, in the overview, the cluster's only election."""
        view = self.state.aged(self._now())
        if self._pane == OVERVIEW and view is not None and len(view.elections) == 1:
            return view.elections[0]
        return self._named(self.query_one("#pane", LiveTable).selected) if self._pane == ELECTIONS else None

    def _named(self, name: str) -> ElectionView | None:
        view = self.state.aged(self._now())
        elections = () if view is None else view.elections
        return next((election for election in elections if election.election == name), None)

    # Control keys.

    def action_step_down(self) -> None:
        """Step down from the selected election after confirmation."""
        election, view = self._election(), self.state.view
        if election is None or view is None:
            self._tell("choose an election in pane 1 first")
        elif why := dialogs.elsewhere(view, election):
            self._tell(why)
        else:
            name = election.election
            self._ask(
                dialogs.step_down(view, election),
                lambda: self._agent.step_down(name),
                lambda answer: f"{answer.get('successor') or 'another node'} may lead {name} now",
            )

    def action_pause(self) -> None:
        """Pause this node after confirmation."""
        view = self.state.view
        if view is not None:
            told = f"{view.node} is paused; u resumes it"
            self._ask(dialogs.pause(view), self._agent.pause, lambda _: told)

    def action_resume(self) -> None:
        """Resume this node after confirmation."""
        view = self.state.view
        if view is not None:
            told = {True: f"{view.node} may lead again", False: f"{view.node} is not paused"}
            self._ask(
                dialogs.resume(view), self._agent.resume, lambda answer: told[bool(answer.get("resumed"))]
            )

    def _ask(
        self,
        sentence: str,
        act: Callable[[], Coroutine[Any, Any, Any]],
        told: Callable[[Any], str],
    ) -> None:
        async def ask() -> None:
            if not await self.push_screen_wait(Question(sentence)):
                self._tell("nothing was done")
                return
            self._tell("asking the agent ...")
            try:
                self._tell(told(await act()))
            except (Away, Declined) as error:
                self._tell(str(error))
            self._following.ask_anew()

        self.run_worker(ask())


def verdict_of(view: AgentView) -> Text:
    """Return the quorum summary, with a warning if this node is paused or fails its health check."""
    line = to_text(verdict_line(view))
    if view.pause is not None:
        line.append(f"; {view.node} is paused: {printable(view.pause.reason) or 'no reason given'}", "yellow")
    if view.unfit:
        line.append(f"; {view.node} fails its health check: {printable(view.unfit)}", "yellow")
    return line
