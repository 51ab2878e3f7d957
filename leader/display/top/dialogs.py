"""The modal dialogs of `leader top`, with their confirmation prompts and help text."""

from collections.abc import Callable, Iterable
from typing import ClassVar

from rich.console import RenderableType
from rich.text import Text
from textual.app import ComposeResult
from textual.binding import BindingType
from textual.containers import VerticalScroll
from textual.screen import ModalScreen
from textual.widgets import Static

from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView
from leader.display.formatting import election_suffix
from leader.display.job_list import RUN_MARKS_LEGEND, JobStatusPresenter
from leader.display.safeguards import safeguard_table
from leader.display.screen_data import ScreenData
from leader.display.short_names import ShortNames
from leader.display.terminal import TerminalReportRenderer
from leader.display.top import key_hints
from leader.display.top.widgets import update_if_changed
from leader.problems.safeguards import Safeguard


def own_name(view: ClusterStatusView) -> str:
    """Return this node's short name."""
    return ShortNames.of(view).node(view.node)


def step_down_prompt(view: ClusterStatusView, election: ElectionView) -> str:
    """Return the confirmation prompt for stepping down."""
    return (
        f"{own_name(view)} hands{election_suffix(view.elections, election.election)} over to the best-ranked "
        "other candidate. Jobs that run only while it leads are stopped first, "
        "and for one lease it does not contend."
    )


def pause_prompt(view: ClusterStatusView, lost: Iterable[Safeguard]) -> str:
    """Return the confirmation prompt for pausing this node, which switches the `lost` safeguards off."""
    led = [election.election for election in view.elections if election.role is ElectionRole.HOLDER]
    hand_over = f"hands over{election_suffix(view.elections, *led)}, and " if led else ""
    warnings = "".join(f"\n\nWarning: with this pause, {safeguard.describe()}." for safeguard in lost)
    return f"{own_name(view)} {hand_over}leads nothing until it is resumed, also after a restart.{warnings}"


def job_prompt(job: JobStatusPresenter, action: str) -> str:
    """Return the confirmation prompt for running, disabling, enabling or clearing a job."""
    # A chosen name identifies the job, so its command, which may hold a secret, is left out.
    name = f"{job.short_name} ({job.command})" if job.short_name and job.command else job.displayed_name
    prompts = {
        "run": f"Run {name} now on this node? Its output replaces this screen until it ends.",
        "disable": f"Disable {name}? All nodes skip its scheduled runs until it is enabled.",
        "enable": f"Enable {name}? It runs again at its next scheduled time.",
        "clear": f"Clear the alert of {name}? Its next failure alerts again.",
    }
    return printable(prompts[action])


def safeguard_details(data: ScreenData | None) -> RenderableType:
    """Return the table of the safeguards."""
    if data is None or data.safeguards is None:
        return Text("the agent does not report its safeguards: see leader doctor")
    return TerminalReportRenderer([safeguard_table(data.safeguards, ShortNames())])


HELP = f"""\
0, escape             the overview;  back
1-5, tab, shift+tab   enlarge that, the next or previous panel
arrows, page keys     move;  home, end: first, last
enter                 open the election, job or run
R                     run a job now (asks)
x, c                  disable or enable, clear a job (asks)
/                     filter this pane; empty shows all
s, r                  sort by the next column; reverse
d                     step down from the election (asks)
p, u                  pause, resume this node (asks)
g                     the safeguards against lost runs
?                     help;  q, ctrl+c: quit
{"  ".join(RUN_MARKS_LEGEND)}
● vote  ○ no vote  ┃ new leader  ░ no leader  ? unknown"""


class ConfirmationDialog(ModalScreen[bool]):
    """A dialog that describes an action and returns True only if the user presses y."""

    BINDINGS: ClassVar[list[BindingType]] = [
        ("y", "dismiss(True)"),
        ("n,escape,q,enter", "dismiss(False)"),
    ]

    def __init__(self, prompt: str) -> None:
        super().__init__()
        self._prompt = prompt

    def compose(self) -> ComposeResult:
        """Create the prompt with its two choices."""
        yield Static(f"{self._prompt}\n\ny: confirm    n: cancel", classes="dialog", markup=False)


class LiveDialog(ModalScreen[None]):
    """A full-screen dialog that is redrawn periodically. `status_line` returns an action's result."""

    BINDINGS: ClassVar[list[BindingType]] = [("escape,q", "dismiss")]

    def __init__(self, status_line: Callable[[], str] = str) -> None:
        super().__init__()
        self._status_line = status_line
        self._footer = Static(classes="hint footer")

    def on_screen_resume(self) -> None:
        """Draw at once when the dialog opens, or is uncovered."""
        self.draw()

    def hints(self) -> list[key_hints.KeyHint]:
        """Return the key hints."""
        return [("escape", "back")]

    def draw(self) -> None:
        """Refresh the footer."""
        status, hints = self._status_line(), key_hints.render(self.hints(), self.app.size.width)
        update_if_changed(self._footer, Text.assemble((status and f"{status}\n", "bold"), hints))


class TextDialog(LiveDialog):
    """A scrollable text dialog whose content is regenerated at each `draw`."""

    BINDINGS: ClassVar[list[BindingType]] = [("enter,question_mark", "dismiss")]

    def __init__(self, content: Callable[[], RenderableType]) -> None:
        super().__init__()
        self._content = content
        self._text = Static(content(), markup=False)

    def compose(self) -> ComposeResult:
        """Create the scrolling text and the key hint."""
        yield from (VerticalScroll(self._text, classes="page"), self._footer)

    def draw(self) -> None:
        """Refresh the content."""
        super().draw()
        self._text.update(self._content())
