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
from leader.model.job_status import JobStatus
from leader.problems.safeguards import Safeguard, SafeguardReport
from leader.tui.job_list import RUN_MARKS_LEGEND
from leader.tui.safeguards import safeguard_table
from leader.tui.terminal import TerminalReportRenderer


def step_down_error(view: ClusterStatusView, election: ElectionView) -> str:
    """Return the error message for trying to step down on a node that is not the leader.

    The message names the actual leader, if known. Return "" if this node is the leader.
    """
    if election.role is ElectionRole.HOLDER:
        return ""
    name, leader = election.election, election.leader
    nobody = f"who does is unknown: {election.unknown}" if election.unknown else "nobody leads it"
    where = f"{leader} leads it: run `leader step-down {name}` there" if leader else nobody
    return f"{view.node} does not lead {name}; {where}"


def step_down_prompt(view: ClusterStatusView, election: ElectionView) -> str:
    """Return the confirmation prompt for stepping down."""
    return (
        f"{view.node} hands {election.election} over (term {election.term}) to the best-ranked "
        "other candidate. Jobs that run only while it leads are stopped first, "
        "and for one lease it does not contend."
    )


def pause_prompt(view: ClusterStatusView, lost: Iterable[Safeguard]) -> str:
    """Return the confirmation prompt for pausing this node, which switches the `lost` safeguards off."""
    led = [election.election for election in view.elections if election.role is ElectionRole.HOLDER]
    hand_over = f"hands over {', '.join(led)}, and " if led else ""
    warnings = "".join(f"\n\nWarning: with this pause, {safeguard.describe()}." for safeguard in lost)
    return f"{view.node} {hand_over}leads nothing until it is resumed, also after a restart.{warnings}"


def resume_prompt(view: ClusterStatusView) -> str:
    """Return the confirmation prompt for resuming this node."""
    return f"{view.node} may lead again, and contends by its priority."


def job_prompt(job: JobStatus, action: str) -> str:
    """Return the confirmation prompt for running, disabling, enabling or clearing a job."""
    prompts = {
        "run": f"Run {job.job} now on this node? Its output replaces this screen until it ends.",
        "disable": f"Disable {job.job}? All nodes skip its scheduled runs until it is enabled.",
        "enable": f"Enable {job.job}? It runs again at its next scheduled time.",
        "clear": f"Clear the alert of {job.job}? Its next failure alerts again.",
    }
    if any(line.guard == "leader-once" for line in job.lines):
        prompts["disable"] += " Without LEADER_JOB, editing its line renames the job, and it runs again."
    return printable(prompts[action])


def safeguard_details(report: SafeguardReport | None) -> RenderableType:
    """Return the table of the safeguards."""
    if report is None:
        return Text("the agent does not report its safeguards: see leader doctor")
    return TerminalReportRenderer([safeguard_table(report)])


JOB_KEYS = "? help enter open R run x disable/enable c clear q quit"
KEYS = "? help / filter s sort d step-down p pause u resume q quit"
OVERVIEW_KEYS = "? help 1-5 open d step-down p pause u resume q quit"
HELP = f"""\
0, escape             the overview;  enter: open the block
tab, shift+tab, 1-5   next, previous or that pane
arrows, page keys     move;  home, end: first, last
enter                 open the election or job
R                     run a job now (asks)
x, c                  disable or enable, clear a job (asks)
/                     filter this pane; empty shows all
s, r                  sort by the next column; reverse
d                     step down from the election (asks)
p, u                  pause, resume this node (asks)
g                     the safeguards, and why any is off
?                     help;  q, ctrl+c: quit
{RUN_MARKS_LEGEND}"""


def key_hints(line: str) -> Text:
    """Style a line of alternating keys and actions, with the keys in bold."""
    words = enumerate(line.split())
    return Text(" ").join(Text(word, style="" if index % 2 else "bold") for index, word in words)


class ConfirmationDialog(ModalScreen[bool]):
    """A dialog that describes an action and returns True only if the user presses y."""

    BINDINGS: ClassVar[list[BindingType]] = [
        ("y", "answer(True)"),
        ("n,escape,q,enter", "answer(False)"),
    ]

    def __init__(self, prompt: str) -> None:
        super().__init__()
        self._prompt = prompt

    def compose(self) -> ComposeResult:
        """Create the prompt with its two choices."""
        yield Static(f"{self._prompt}\n\ny: confirm    n: cancel", classes="dialog", markup=False)

    def action_answer(self, answer: bool) -> None:  # noqa: FBT001 - key bindings pass it by position
        """Close the dialog with the user's choice."""
        self.dismiss(answer)


class TextDialog(ModalScreen[None]):
    """A scrollable text dialog whose content is regenerated at each `draw`."""

    BINDINGS: ClassVar[list[BindingType]] = [("escape,q,enter,question_mark", "leave")]
    KEYS = "escape back"

    def __init__(self, content: Callable[[], RenderableType], status_line: Callable[[], str] = str) -> None:
        super().__init__()
        self._content, self._status_line = content, status_line
        self._footer = Static(key_hints(self.KEYS), classes="hint")
        self._text = Static(content(), markup=False)

    def compose(self) -> ComposeResult:
        """Create the scrolling text and the key hint."""
        with VerticalScroll(classes="page"):
            yield self._text
        yield self._footer

    def draw(self) -> None:
        """Refresh the content."""
        self._text.update(self._content())
        status = self._status_line()
        self._footer.update(Text.assemble((status and f"{status}\n", "bold"), key_hints(self.KEYS)))

    def action_leave(self) -> None:
        """Close the dialog."""
        self.dismiss(None)
