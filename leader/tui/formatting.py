"""How single values are shown: durations for people, roles, text that other machines wrote."""

from collections.abc import Iterable, Iterator

from leader.durations import format_duration
from leader.protocol.snapshot import ElectionView
from leader.sanitize import printable
from leader.tui.table import NOTHING, Cell

NAMED = 3
"""How many elections a sentence names, at most."""
SECOND_MS = 1000
FINE_BELOW_MS = 10 * SECOND_MS
MINUTES_FROM_MS = 600 * SECOND_MS
HOURS_FROM_MS = 48 * 3600 * SECOND_MS

ROLE_STYLES = {"holder": "bold green", "observer": "dim"}


def brief(milliseconds: int | None) -> str:
    """A duration as short as it may be and never longer than it is: `42ms`, `8.1s`, `3m12s`, `5h2m`."""
    if milliseconds is None:
        return NOTHING
    if milliseconds < SECOND_MS:
        return f"{milliseconds}ms"
    if milliseconds < FINE_BELOW_MS:
        return f"{milliseconds // 100 / 10:.1f}s"
    unit_ms = SECOND_MS
    if milliseconds >= HOURS_FROM_MS:
        unit_ms = 3600 * SECOND_MS
    elif milliseconds >= MINUTES_FROM_MS:
        unit_ms = 60 * SECOND_MS
    return format_duration(milliseconds // unit_ms * unit_ms)


def ago(milliseconds: int | None) -> str:
    """How long ago something was; None is never."""
    return "never" if milliseconds is None else f"{brief(milliseconds)} ago"


def who_leads(elections: Iterable[ElectionView]) -> Iterator[str]:
    """The elections without a leader: those that nobody leads, and those where that is unknown here."""
    without = [election for election in elections if not election.leader]
    if vacant := [election.election for election in without if not election.unknown]:
        yield f"nobody leads {_some(vacant)}"
    if unseen := [election.election for election in without if election.unknown]:
        yield f"who leads {_some(unseen)} is unknown: {next(e.unknown for e in without if e.unknown)}"


def _some(names: list[str]) -> str:
    rest = len(names) - NAMED
    return ", ".join(names[:NAMED]) + (f" and {rest} more" if rest > 0 else "")


def cell(text: str, style: str = "") -> Cell:
    """One value, taken literally; an empty one is shown as `-`."""
    return Cell(printable(text) or NOTHING, style)


def leader_cell(election: ElectionView) -> Cell:
    """Who leads, as far as that is known."""
    if election.leader:
        return cell(election.leader, "bold green")
    return cell("unknown", "bold yellow") if election.unknown else cell("nobody", "bold red")


def role_cell(role: str) -> Cell:
    """A role in its colour."""
    return cell(role, ROLE_STYLES.get(role, ""))
