"""Encoding of arguments and decoding of replies for the heartbeat script, without I/O.

The top of `beat.lua` documents the layout. Replies are untrusted: a wrong shape or size raises ValueError,
so the server does not vote and its data goes no further.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import assert_never, cast

from leader.clock import LATEST_MS
from leader.protocol.calls import (
    FORMAT,
    LARGEST_TERM,
    Announcement,
    Answer,
    Call,
    Configuration,
    Holder,
    Notice,
    Observe,
    Record,
    Release,
    Renew,
    Reply,
    Resume,
    State,
    Take,
    Verdict,
    Version,
)
from leader.sanitize import is_name

REMOVE_REGISTRATION = "-"
"""The registration value that removes this node's entry. An empty value keeps the entry."""

_LARGEST_GENERATION = 2**31 - 1
_RECORD_FIELDS = 9
_REPLY_PARTS = 6
_STAMP_BYTES = 6

_LONGEST_WORD = 256
"""Length limit for strings such as process identities and fingerprints."""
_LONGEST_NUMBER = len(str(LARGEST_TERM))


@dataclass(frozen=True, slots=True)
class Caller:
    """A node's identity on one Redis server, and the key and channel names derived from it."""

    cluster: str
    node: str
    database: int
    configuration: Configuration

    @property
    def own(self) -> str:
        """The ACL pattern that matches all keys and channels of the cluster."""
        return f"leader:{self.cluster}:*"

    @property
    def channel(self) -> str:
        """The channel for record changes. It includes the database number, because Pub/Sub is global."""
        return f"leader:{self.cluster}:{self.database}"

    def keys(self, elections: Iterable[str]) -> list[str]:
        """Return the keys of the configuration, the two registry hashes and each election's record."""
        return [
            f"leader:{self.cluster}:configuration",
            self.nodes_key,
            self.about_key,
            *(self.record_key(e) for e in elections),
        ]

    @property
    def nodes_key(self) -> str:
        """The key of the registry index, which holds a timestamp and payload digest per node."""
        return f"leader:{self.cluster}:nodes"

    @property
    def about_key(self) -> str:
        """The key of the nodes' registration payloads."""
        return f"leader:{self.cluster}:about"

    def record_key(self, election: str) -> str:
        """Return the key of an election's record."""
        return f"leader:{self.cluster}:election:{election}"

    @property
    def jobs_key(self) -> str:
        """The key of all jobs' runs."""
        return f"leader:{self.cluster}:jobs"

    @property
    def heirs_channel(self) -> str:
        """The channel for successor announcements."""
        return f"{self.channel}:heirs"

    @property
    def jobs_channel(self) -> str:
        """The channel for job run updates."""
        return f"{self.channel}:jobs"


@dataclass(frozen=True, slots=True)
class RefusedBeat:
    """A heartbeat that the server did not execute, with the reason why it cannot vote."""

    eligibility: str


@dataclass(frozen=True, slots=True)
class CarriedOut:
    """The reply to an executed heartbeat. `publish_error` is set if notices could not be published."""

    reply: Reply
    unpublished: str = ""


def encode(caller: Caller, calls: Sequence[Call], registration: str) -> tuple[list[str], list[str]]:
    """Build KEYS and ARGV for the heartbeat script."""
    elections = list(dict.fromkeys(call.election for call in calls))
    index = {election: position for position, election in enumerate(elections, start=4)}
    own = caller.configuration
    arguments = [
        str(FORMAT),
        caller.channel,
        str(own.generation),
        own.fingerprint,
        _encode_previous(own),
        str(own.lease_ms),
        caller.node,
        registration,
        stamp_of(registration),
    ]
    for call in calls:
        arguments += _encode_call(call, index[call.election])
    return caller.keys(elections), arguments


def stamp_of(registration: str) -> str:
    """Hash a registration so that readers can cache it. Return "" for a removal or no change."""
    if registration in ("", REMOVE_REGISTRATION):
        return ""
    return hashlib.blake2b(registration.encode(), digest_size=_STAMP_BYTES).hexdigest()


def _encode_previous(own: Configuration) -> str:
    """Encode the fingerprint and lease from before a quorum change; empty if none is in progress."""
    return f"{own.previous}:{own.previous_lease_ms}" if own.previous else ""


def _encode_call(call: Call, index: int) -> list[str]:
    kind, expected, holder, lease_ms, extra = _encode_operation(call)
    return [kind, str(index), call.nonce, str(call.known_term), expected, holder, str(lease_ms), extra]


def _encode_operation(call: Call) -> tuple[str, str, str, int, str]:
    match call.operation:
        case Observe():
            return "observe", "", "", 0, ""
        case Take(expected, holder, lease_ms, released, sitting, updates):
            flags = {"released": released, "sitting": sitting, "updates": updates}
            return (
                "take",
                str(expected),
                str(holder),
                lease_ms,
                ",".join(flag for flag, on in flags.items() if on),
            )
        case Renew(holder, lease_ms):
            return "renew", "", str(holder), lease_ms, ""
        case Resume(holder, incarnation, lease_ms):
            return "resume", "", str(holder), lease_ms, incarnation
        case Release(holder, successor):
            return "release", "", str(holder), 0, successor or ""
    assert_never(call.operation)


def decode(reply: object, calls: Sequence[Call]) -> CarriedOut | RefusedBeat:
    """Decode the heartbeat script's reply.

    Raises:
        ValueError: the reply is malformed or does not match `calls`.
    """
    parts = array(reply)
    if len(parts) < _REPLY_PARTS:
        raise ValueError(f"a reply of {len(parts)} parts")
    eligibility = word(text(parts[1]))
    if eligibility != "ok":
        return RefusedBeat(eligibility)
    configuration, configured_by = _decode_configuration(tuple(texts(parts[4])))
    answers = _decode_answers(array(parts[5]), calls)
    return CarriedOut(
        Reply(
            process=process(text(parts[2])),
            wall_ms=instant(text(parts[3])),
            configuration=configuration,
            configured_by=configured_by,
            answers=answers,
        ),
        text(parts[_REPLY_PARTS]) if len(parts) > _REPLY_PARTS else "",
    )


def decode_notice(values: object) -> Notice:
    """Decode a published record change, or raise ValueError."""
    election, *fields = texts(values)
    return Notice(name(election), _decode_record(fields))


def encode_announcement(announcement: Announcement) -> list[str]:
    """Flatten an announcement into the node name followed by election and successor pairs."""
    return [announcement.node, *(word for pair in announcement.heirs.items() for word in pair)]


def decode_announcement(values: object) -> Announcement:
    """Decode a published successor announcement, or raise ValueError."""
    node, *words = map(name, texts(values))
    return Announcement(node, dict(zip(words[::2], words[1::2], strict=True)))


def _decode_answers(values: list[object], calls: Sequence[Call]) -> tuple[Answer, ...]:
    """Decode one result per call, checking that each grant echoes its call's nonce (rule R8)."""
    if len(values) != len(calls):
        raise ValueError(f"{len(values)} answers to {len(calls)} calls")
    answers = tuple(_decode_answer(texts(value)) for value in values)
    for answer, call in zip(answers, calls, strict=True):
        if answer.verdict is Verdict.GRANTED and answer.record.version.nonce != call.nonce:
            raise ValueError("an answer to another call")
    return answers


def _decode_answer(fields: list[str]) -> Answer:
    verdict, *record = fields
    return Answer(Verdict(verdict), _decode_record(record))


def _decode_record(fields: list[str]) -> Record:
    if len(fields) != _RECORD_FIELDS:
        raise ValueError(f"a record of {len(fields)} fields")
    _, process, sequence, nonce, state, term, holder, lease_ms, successor = fields
    return Record(
        process=word(process),
        version=Version(whole(sequence), name(nonce)),
        state=State(state),
        term=whole(term),
        holder=_decode_holder(holder) if holder else None,
        lease_ms=whole(lease_ms),
        successor=name(successor) if successor else None,
    )


@lru_cache(maxsize=256)
def _decode_holder(said: str) -> Holder:
    node, incarnation, term = said.split(":")
    return Holder(name(node), name(incarnation), whole(term))


@lru_cache(maxsize=64)
def _decode_configuration(fields: tuple[str, ...]) -> tuple[Configuration | None, str]:
    if not fields:
        return None, ""
    generation, fingerprint, previous, lease_ms, node = fields
    before, _, before_ms = previous.partition(":")
    found = Configuration(
        whole(generation, _LARGEST_GENERATION),
        word(fingerprint),
        whole(lease_ms),
        word(before),
        whole(before_ms or "0"),
    )
    return found, name(node)


# Validators for single values.


def array(value: object) -> list[object]:
    """Return the value if it is a list, or raise ValueError."""
    if not isinstance(value, list):
        raise ValueError(f"{type(value).__name__} where an array belongs")  # noqa: TRY004  a shape, not a bug
    return value


def text(value: object) -> str:
    """Return the value if it is a string, or raise ValueError."""
    if not isinstance(value, str):
        raise ValueError(f"{type(value).__name__} where a text belongs")  # noqa: TRY004  a shape, not a bug
    return value


def texts(value: object) -> list[str]:
    """Return the value if it is a list of strings, or raise ValueError."""
    items = array(value)
    if set(map(type, items)) <= {str}:
        return cast("list[str]", items)
    return [text(item) for item in items]


def whole(said: str, greatest: int = LARGEST_TERM) -> int:
    """Parse ASCII digits as an integer up to `maximum`, or raise ValueError."""
    if not (said.isascii() and said.isdecimal()) or len(said) > _LONGEST_NUMBER or int(said) > greatest:
        raise ValueError("invalid or out-of-range integer")
    return int(said)


def difference(said: str) -> int:
    """Parse a bounded, possibly negative integer, or raise ValueError."""
    return -whole(said[1:]) if said.startswith("-") else whole(said)


def instant(said: str) -> int:
    """Parse Unix milliseconds within the range of calendar dates, or raise ValueError."""
    return whole(said, LATEST_MS)


def name(said: str) -> str:
    """Return the string if it is a valid name, or raise ValueError."""
    if not is_name(said):
        raise ValueError("invalid name")
    return said


def word(said: str) -> str:
    """Return the string if it is short and has no control characters, or raise ValueError."""
    if len(said) > _LONGEST_WORD or not said.isprintable():
        raise ValueError("string too long or not printable")
    return said


def process(said: str) -> str:
    """Validate a server process identity, or raise ValueError. Votes are counted per process."""
    if not said:
        raise ValueError("no process")
    return word(said)
