"""Decoding of the agent's JSON responses into the dataclasses of the read model.

The agent may be newer or older than the client. Unknown fields are ignored. A missing field takes its
default, or is an error if it has none.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields
from functools import cache
from typing import Any, TypeVar, cast

from leader.base.sanitize import printable
from leader.base.snapshot import (
    ClusterStatusView,
    DetailedStatusView,
    ElectionRole,
    ElectionView,
    HostResourceUsage,
    JobView,
    LeadershipHistoryView,
    LeadershipPeriodView,
    NodeDetails,
    NodeFaultView,
    NodePauseView,
    NodeView,
    RedisServerView,
    RunView,
    ServerLeaseView,
    StallOrClockJumpView,
    StoppedNodeView,
)
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict

Value = TypeVar("Value")
FieldDecoder = Callable[[Any], object]


def _tuple_of(model: type) -> FieldDecoder:
    return lambda value: tuple([_decode_dataclass(model, item) for item in value]) if value else ()


def _optional(model: type) -> FieldDecoder:
    return lambda value: None if value is None else _decode_dataclass(model, value)


STATUS_DECODERS: dict[str, FieldDecoder] = {
    "elections": _tuple_of(ElectionView),
    "instances": _tuple_of(RedisServerView),
    "nodes": _tuple_of(NodeView),
    "jobs": _tuple_of(JobView),
    "pause": _optional(NodePauseView),
    "other_clusters": tuple,
}
FIELD_DECODERS: dict[type, dict[str, FieldDecoder]] = {
    ClusterStatusView: STATUS_DECODERS,
    DetailedStatusView: STATUS_DECODERS
    | {"node_details": lambda value: _decode_dataclass(NodeDetails, value)},
    NodeDetails: {"faults": _tuple_of(NodeFaultView), "stopped": _tuple_of(StoppedNodeView)},
    NodeFaultView: {"rivals": tuple},
    ElectionView: {"role": ElectionRole, "votes": _tuple_of(ServerLeaseView)},
    LeadershipHistoryView: {
        "leaderships": _tuple_of(LeadershipPeriodView),
        "incidents": _tuple_of(StallOrClockJumpView),
    },
    RedisServerView: {"last_round_trips_ms": tuple},
    JobView: {"runs": _tuple_of(RunView)},
    ProblemReport: {"problems": lambda value: tuple(map(Problem.from_verdict_json, value))},
    NodeView: {"vitals": _optional(HostResourceUsage)},
}
"""Converters for the fields whose JSON value cannot be used directly."""


def read_agent(document: Mapping[str, Any]) -> ClusterStatusView:
    """Decode the response of `/v1/status`, or the status in a verdict.

    Raises:
        ValueError: A field is missing or invalid.
    """
    model = DetailedStatusView if "node_details" in document else ClusterStatusView
    return _decode_response(model, document, "the status")


def read_job(document: Mapping[str, Any]) -> JobView:
    """Decode one entry of `/v1/jobs`; raise ValueError if it is invalid."""
    return _decode_response(JobView, document, "a job")


def read_verdict(document: Mapping[str, Any]) -> Verdict:
    """Decode the response of `/v1/verdict`; raise ValueError if it is invalid."""
    view = read_agent(document.get("status", {}))
    reminders, drain = (printable(str(document.get(key, ""))) for key in ("mute", "drain"))
    report = _decode_response(ProblemReport, document, "the problems")
    is_pending = bool(document.get("is_pending"))
    # An agent of 0.8 lacks this field, but its verdict is pending during the first scan.
    is_scanned = bool(document.get("is_scanned", not is_pending))
    return Verdict(view, report, is_pending, reminders, drain, is_scanned)


def read_history(document: Mapping[str, Any]) -> LeadershipHistoryView:
    """Decode the response of `/v1/history`; raise ValueError if it is invalid."""
    return _decode_response(LeadershipHistoryView, document, "the history")


def _decode_response(model: type[Value], document: Mapping[str, Any], description: str) -> Value:
    try:
        return _decode_dataclass(model, document)
    except (KeyError, TypeError) as error:
        raise ValueError(f"not {description} of an agent: {error}") from error


@cache
def _field_names(model: type) -> tuple[str, ...]:
    return tuple(field.name for field in fields(model))


def _decode_dataclass(model: type[Value], document: Mapping[str, Any]) -> Value:
    values = {name: document[name] for name in _field_names(cast("type", model)) if name in document}
    for name, read in FIELD_DECODERS.get(model, {}).items():
        if name in values:
            values[name] = read(values[name])
    return model(**values)
