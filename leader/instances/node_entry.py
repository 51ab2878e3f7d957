"""A node's entry in the registry, and its JSON encoding."""

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from itertools import accumulate
from typing import Any

from leader.protocol.snapshot import VitalsView
from leader.sanitize import is_name, printable

LONGEST_REASON, LONGEST_CAUSE = 500, 40
"""Characters of what another node says."""
MOST_TOLD, BESIDE_REASON = 16_384, 200
"""Characters of all that is told, half of a registration; and of one end at most, beside its reason."""
LARGEST_NUMBER = 2**53


@dataclass(frozen=True, slots=True)
class EndTold:
    """How a leadership ended, as its own node registers it."""

    election: str
    term: int
    cause: str
    reason: str


def as_many_as_are_read(ends: Sequence[EndTold]) -> tuple[EndTold, ...]:
    """The newest, which stand last, that have room: a registration that is too long is read by nobody."""
    lengths = accumulate(len(json.dumps(end.reason)) + BESIDE_REASON for end in reversed(ends))
    return tuple(ends[len(ends) - sum(length < MOST_TOLD for length in lengths) :])


def read_ends(values: Iterable[Mapping[str, object]]) -> tuple[EndTold, ...]:
    """What a node registered about its leaderships.

    Raises:
        KeyError: something is missing; ValueError, TypeError: something is not what it should be.
    """
    return tuple(map(_read_end, values))


def _read_end(value: Mapping[str, object]) -> EndTold:
    election, term = str(value["election"]), int(str(value["term"]))
    if not is_name(election) or not 0 <= term <= LARGEST_NUMBER:
        raise ValueError("no leadership")
    cause, reason = (
        printable(str(value["cause"]), LONGEST_CAUSE),
        printable(str(value["reason"]), LONGEST_REASON),
    )
    return EndTold(election, term, cause, reason)


HIGHEST_PRIORITY = 10_000
LONGEST_WORD = 100
LONGEST_PATH = 4096


@dataclass(frozen=True, slots=True)
class Entry:
    """What one node registered. `processes` maps an instance's address to the process that answers there.

    `started_ms` is when its agent began to run that generation, by its node's wall clock.
    `reason` is why it is paused or unfit, `ended` how the last leaderships of this node have ended.
    `ahead_s` is by how much its wall clock is ahead of most instances', None where it does not say.
    `leaves`: it waits for another node to follow it, and will begin anew.
    """

    node: str
    version: str
    generation: int
    started_ms: int
    incarnation: str
    contends: bool
    sees_majority: bool
    paused: bool = False
    fit: bool = True
    reason: str = ""
    vitals: VitalsView | None = None
    priorities: Mapping[str, int] = field(default_factory=dict)
    roles: Mapping[str, str] = field(default_factory=dict)
    processes: Mapping[str, str] = field(default_factory=dict)
    ended: tuple[EndTold, ...] = ()
    ahead_s: int | None = None
    leaves: bool = False


def encode(entry: Entry) -> str:
    """The text to register: all but the name, which is the key that it stands under."""
    values = asdict(entry)
    del values["node"]
    return json.dumps(values, separators=(",", ":"))


def decode(node: str, text: str) -> Entry | None:
    """Read what a node registered; None if it is nothing that this version understands."""
    try:
        values = json.loads(text)
        return Entry(
            node=node,
            version=_word(values["version"]),
            generation=_whole(values["generation"]),
            started_ms=_whole(values["started_ms"]),
            incarnation=_word(values["incarnation"]),
            contends=bool(values["contends"]),
            sees_majority=bool(values["sees_majority"]),
            paused=bool(values.get("paused", False)),
            fit=bool(values.get("fit", True)),
            reason=printable(str(values.get("reason", "")), LONGEST_REASON),
            vitals=_vitals(values.get("vitals")),
            priorities={e: _priority(v) for e, v in _elections(values["priorities"]).items()},
            roles={e: _word(v) for e, v in _elections(values["roles"]).items()},
            processes={printable(a, LONGEST_PATH): _word(p) for a, p in values["processes"].items()},
            ended=read_ends(values.get("ended", ())),
            ahead_s=_perhaps_negative(values.get("ahead_s")),
            leaves=bool(values.get("leaves", False)),
        )
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError):
        return None


def _vitals(values: dict[str, Any] | None) -> VitalsView | None:
    if values is None:
        return None
    free = {
        printable(path, LONGEST_PATH): _figure(share) for path, share in values["free_disk_percent"].items()
    }
    return VitalsView(_figure(values["load_per_cpu"]), _figure(values["memory_percent"]), free)


def _word(value: object) -> str:
    return printable(str(value), LONGEST_WORD)


def _priority(value: object) -> int:
    """Raise a ValueError at what the configuration would not allow: nobody outranks everybody."""
    if not isinstance(value, int) or not 0 <= value <= HIGHEST_PRIORITY:
        raise ValueError("no priority")
    return value


def _whole(value: object) -> int:
    """Raise a ValueError at what is no number of anything."""
    if not isinstance(value, int) or not 0 <= value <= LARGEST_NUMBER:
        raise ValueError("no whole number, or one out of bounds")
    return value


def _perhaps_negative(value: object) -> int | None:
    """Raise a ValueError at what is no number of anything, in either direction."""
    if value is None:
        return None
    return -_whole(-value) if isinstance(value, int) and value < 0 else _whole(value)


def _figure(value: float) -> float:
    """Raise a ValueError at what JSON cannot say to whoever asks for the status."""
    if not math.isfinite(value):
        raise ValueError("no figure")
    return float(value)


def _elections(values: Mapping[str, object]) -> Mapping[str, object]:
    if not all(map(is_name, values)):
        raise ValueError("no names of elections")
    return values
