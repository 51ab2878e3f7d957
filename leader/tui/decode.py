"""Decoding of the agent's JSON responses into the dataclasses of the read model.

The agent may be newer or older than the client. Unknown fields are ignored. A missing field takes its
default, or is an error if it has none.
"""

from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields
from typing import Any, TypeVar

from leader.protocol.snapshot import (
    AgentView,
    ElectionView,
    HistoryView,
    IncidentView,
    InstanceView,
    JobView,
    LeadershipView,
    NodeView,
    PauseView,
    Role,
    RunView,
    VitalsView,
    VoteView,
)

Value = TypeVar("Value")
Reader = Callable[[Any], object]


def _each(kind: type) -> Reader:
    return lambda said: tuple(_read(kind, one) for one in said)


def _perhaps(kind: type) -> Reader:
    return lambda said: None if said is None else _read(kind, said)


READERS: dict[type, dict[str, Reader]] = {
    AgentView: {
        "elections": _each(ElectionView),
        "instances": _each(InstanceView),
        "nodes": _each(NodeView),
        "jobs": _each(JobView),
        "pause": _perhaps(PauseView),
        "other_clusters": tuple,
    },
    ElectionView: {"role": Role, "votes": _each(VoteView)},
    HistoryView: {"leaderships": _each(LeadershipView), "incidents": _each(IncidentView)},
    InstanceView: {"last_round_trips_ms": tuple},
    JobView: {"runs": _each(RunView)},
    NodeView: {"vitals": _perhaps(VitalsView)},
}
"""Converters for the fields whose JSON value cannot be used directly."""


def read_agent(document: Mapping[str, Any]) -> AgentView:
    """Decode the response of `/v1/status`.

    Raises:
        ValueError: A field is missing or invalid.
    """
    return _whole(AgentView, document, "the status")


def read_job(document: Mapping[str, Any]) -> JobView:
    """Decode one entry of `/v1/jobs`; raise ValueError if it is invalid."""
    return _whole(JobView, document, "a job")


def read_history(document: Mapping[str, Any]) -> HistoryView:
    """Decode the response of `/v1/history`; raise ValueError if it is invalid."""
    return _whole(HistoryView, document, "the history")


def _whole(kind: type[Value], document: Mapping[str, Any], what: str) -> Value:
    try:
        return _read(kind, document)
    except (KeyError, TypeError) as error:
        raise ValueError(f"not {what} of an agent: {error}") from error


def _read(kind: type[Value], document: Mapping[str, Any]) -> Value:
    known = [f.name for f in fields(kind) if f.name in document or f.default is MISSING]  # type: ignore[arg-type]  # a dataclass
    values = {name: document[name] for name in known}
    for name, read in READERS.get(kind, {}).items():
        if name in values:
            values[name] = read(values[name])
    return kind(**values)
