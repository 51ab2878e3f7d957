"""The encoding of the cron reports in a node's registry entry."""

from collections.abc import Mapping
from typing import Any

from leader.protocol.calls import MAX_TERM
from leader.protocol.cron_readiness import CronReport, CronState, HandoverBlocker
from leader.sanitize import is_valid_name


def encode_readiness(reports: Mapping[str, CronReport] | None) -> dict[str, list[object]] | None:
    """Encode the reports by election as short lists, since a registration's size is limited."""
    if reports is None:
        return None
    return {
        election: [report.state, int(report.ranks_last), report.blocker or "", report.silent_term]
        for election, report in reports.items()
        if report != CronReport()
    }


def decode_readiness(values: Mapping[str, Any] | None) -> dict[str, CronReport] | None:
    """Decode the reports by election; return None for an older agent, which publishes none."""
    if values is None:
        return None
    return {
        election: _decode_report(fields) for election, fields in values.items() if is_valid_name(election)
    }


def _decode_report(fields: list[Any]) -> CronReport:
    """Decode one report. One that is malformed, or from a newer version, counts as unknown."""
    try:
        state, ranks_last, blocker, term, *_ = fields
        if isinstance(term, int) and 0 <= term <= MAX_TERM:
            return CronReport(
                CronState(state), bool(ranks_last), HandoverBlocker(blocker) if blocker else None, term
            )
    except (ValueError, TypeError):
        pass
    return CronReport()
