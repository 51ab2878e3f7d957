"""Decoding of the agent's JSON responses into the dataclasses of the read model.

The agent may be newer or older than the client. Unknown fields are ignored. A missing field takes its
default, or is an error if it has none.
"""

from collections.abc import Callable, Mapping
from dataclasses import MISSING, fields
from typing import Any, TypeVar

from leader.protocol.snapshot import (
    AgentView,
    ElectionRole,
    ElectionView,
    HistoryView,
    IncidentView,
    InstanceView,
    JobView,
    LeadershipView,
    NodeView,
    PauseView,
    RunView,
    VitalsView,
    VoteView,
)

Value = TypeVar("Value")
FieldDecoder = Callable[[Any], object]


def _tuple_of(model: type) -> FieldDecoder:
    return lambda value: tuple(_decode_dataclass(model, item) for item in value)


def _optional(model: type) -> FieldDecoder:
    return lambda value: None if value is None else _decode_dataclass(model, value)


FIELD_DECODERS: dict[type, dict[str, FieldDecoder]] = {
    AgentView: {
        "elections": _tuple_of(ElectionView),
        "instances": _tuple_of(InstanceView),
        "nodes": _tuple_of(NodeView),
        "jobs": _tuple_of(JobView),
        "pause": _optional(PauseView),
        "other_clusters": tuple,
    },
    ElectionView: {"role": ElectionRole, "votes": _tuple_of(VoteView)},
    HistoryView: {"leaderships": _tuple_of(LeadershipView), "incidents": _tuple_of(IncidentView)},
    InstanceView: {"last_round_trips_ms": tuple},
    JobView: {"runs": _tuple_of(RunView)},
    NodeView: {"vitals": _optional(VitalsView)},
}
"""Converters for the fields whose JSON value cannot be used directly."""


def read_agent(document: Mapping[str, Any]) -> AgentView:
    """Decode the response of `/v1/status`.

    Raises:
        ValueError: A field is missing or invalid.
    """
    return _decode_response(AgentView, document, "the status")


def read_job(document: Mapping[str, Any]) -> JobView:
    """Decode one entry of `/v1/jobs`; raise ValueError if it is invalid."""
    return _decode_response(JobView, document, "a job")


def read_history(document: Mapping[str, Any]) -> HistoryView:
    """Decode the response of `/v1/history`; raise ValueError if it is invalid."""
    return _decode_response(HistoryView, document, "the history")


def _decode_response(model: type[Value], document: Mapping[str, Any], description: str) -> Value:
    try:
        return _decode_dataclass(model, document)
    except (KeyError, TypeError) as error:
        raise ValueError(f"not {description} of an agent: {error}") from error


def _decode_dataclass(model: type[Value], document: Mapping[str, Any]) -> Value:
    known = [f.name for f in fields(model) if f.name in document or f.default is MISSING]  # type: ignore[arg-type]  # a dataclass
    values = {name: document[name] for name in known}
    for name, read in FIELD_DECODERS.get(model, {}).items():
        if name in values:
            values[name] = read(values[name])
    return model(**values)
