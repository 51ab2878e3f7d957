"""Decoding of the agent's status, verdict and history. Each function raises ValueError for an invalid one."""

from collections.abc import Mapping
from typing import Any

from leader.base.documents import decode_document
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict


def read_agent(document: Mapping[str, Any]) -> ClusterStatusView:
    """Decode the response of `/v1/status`, or the status in a verdict."""
    return decode_document(ClusterStatusView, document)


def read_problem(document: Mapping[str, Any]) -> Problem:
    """Decode a problem. An agent of 0.10, which has not been reloaded yet, sends no `fault`."""
    return decode_document(Problem, document) if "fault" in document else Problem.from_json(document)


def read_verdict(document: Mapping[str, Any]) -> Verdict:
    """Decode the response of `/v1/verdict`."""
    try:
        view = read_agent(document["status"])
        problems = tuple(map(read_problem, document["problems"]))
        report = ProblemReport(document["node"], document["now_ms"], problems)
    except (KeyError, TypeError) as error:
        raise ValueError(f"not the verdict of an agent: {error}") from error
    reminders, drain = (printable(str(document.get(key, ""))) for key in ("mute", "drain"))
    is_pending, is_scanned = bool(document.get("is_pending")), bool(document.get("is_scanned"))
    return Verdict(view, report, is_pending, reminders, drain, is_scanned)


def read_history(document: Mapping[str, Any]) -> LeadershipHistoryView:
    """Decode the response of `/v1/history`."""
    return decode_document(LeadershipHistoryView, document)
