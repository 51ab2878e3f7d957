"""Formatting of single values: durations, roles and untrusted text from other machines."""

from collections.abc import Iterable, Iterator

from leader.base.durations import HOUR_MS, MINUTE_MS, SECOND_MS, format_duration
from leader.base.plurals import list_names
from leader.base.sanitize import printable
from leader.base.snapshot import ElectionView
from leader.base.versions import is_same_version
from leader.display.short_names import ShortNames
from leader.display.table import EMPTY_VALUE, StyledText

TENTHS_BELOW_MS = 10 * SECOND_MS
MINUTES_FROM_MS = 600 * SECOND_MS
HOURS_FROM_MS = 48 * HOUR_MS

DEFAULT_ELECTION = "default"
NO_MAJORITY_CONSEQUENCE = ", so no job can start here"
NOTE_STYLE = "dim"
"""For what may be intended, such as a mute or a disabled job. It must not compete with a fault."""
ROLE_STYLES = {"holder": "bold green", "observer": "dim"}


def short_duration(milliseconds: int | None) -> str:
    """Format a duration compactly, rounding down: `42ms`, `8.1s`, `3m12s`, `5h2m`."""
    if milliseconds is None:
        return EMPTY_VALUE
    if milliseconds < SECOND_MS:
        return f"{milliseconds}ms"
    if milliseconds < TENTHS_BELOW_MS:
        return f"{milliseconds // 100 / 10:.1f}s"
    unit_ms = SECOND_MS
    if milliseconds >= HOURS_FROM_MS:
        unit_ms = HOUR_MS
    elif milliseconds >= MINUTES_FROM_MS:
        unit_ms = MINUTE_MS
    return format_duration(milliseconds // unit_ms * unit_ms)


def whole_duration(milliseconds: int | None) -> str:
    """Format a duration like `short_duration`, but without fractions of a second, which would flicker."""
    if milliseconds is None or milliseconds >= TENTHS_BELOW_MS:
        return short_duration(milliseconds)
    return f"{milliseconds // SECOND_MS}s"


def shorten(text: str, max_chars: int) -> str:
    """End text with an ellipsis if it has more characters."""
    return text if len(text) <= max_chars else f"{text[: max_chars - 1]}…"


def format_age(milliseconds: int | None) -> str:
    """Format an age as `3m ago`, or as `never` for None."""
    return "never" if milliseconds is None else f"{short_duration(milliseconds)} ago"


def has_only_default(elections: Iterable[ElectionView]) -> bool:
    """Return whether `default` is the only election, so that screens need not name it."""
    return all(entry.election == DEFAULT_ELECTION for entry in elections)


def election_suffix(elections: Iterable[ElectionView], *names: str) -> str:
    """Return the text that follows a verb such as "leads": the names, or nothing if they need no mention."""
    return "" if has_only_default(elections) else f" {list_names(list(names))}"


def describe_leaderless(elections: Iterable[ElectionView]) -> Iterator[str]:
    """Yield one message for the elections without a leader and one for those whose leader is unknown.

    An election's `unknown` says why this node cannot tell who leads. The first such reason stands for all.
    """
    leaderless = [election for election in elections if not election.leader]
    if vacant := [election.election for election in leaderless if not election.unknown]:
        yield f"nobody leads {list_names(vacant)}"
    if unknown := [election.election for election in leaderless if election.unknown]:
        reason = next(election.unknown for election in leaderless if election.unknown)
        yield f"who leads {list_names(unknown)} is unknown: {reason}"


def cell(text: str, style: str = "") -> StyledText:
    """Create a cell from untrusted text, made printable; empty text becomes `-`."""
    return StyledText(printable(text) or EMPTY_VALUE, style)


def piped_only_cell(text: str) -> StyledText:
    """Create a cell for scripts. A terminal and the page drop an optional column of such cells."""
    return StyledText(EMPTY_VALUE, piped_text=printable(text))


def short_version(version: str, own_version: str) -> str:
    """Leave out a version's build number, unless only that tells it from this node's version."""
    release = version.partition(".post")[0]
    is_other_build = is_same_version(release, own_version) and not is_same_version(version, own_version)
    return version if is_other_build else release


def leader_cell(election: ElectionView, names: ShortNames | None = None) -> StyledText:
    """Return a cell with the leader's name, `nobody` or `unknown`."""
    if election.leader:
        return (names or ShortNames()).node_cell(election.leader, "bold green")
    return cell("unknown", "bold yellow") if election.unknown else cell("nobody", "bold red")


def role_cell(role: str) -> StyledText:
    """Return a coloured table cell for a node's role in an election.

    The API calls the leader's role `holder`. A terminal shows "leader", while piped output keeps "holder".
    """
    if role == "holder":
        return StyledText("leader", ROLE_STYLES[role], piped_text=role)
    return cell(role, ROLE_STYLES.get(role, ""))
