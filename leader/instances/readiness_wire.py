"""The encoding of the cron reports in a node's registry entry."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from leader.protocol.calls import MAX_TERM
from leader.protocol.cron_readiness import CronReadiness, CronReadinessReport, HandoverBlockReason

OTHER_ELECTIONS = "*"


def encode_readiness(reports: Mapping[str, CronReadinessReport] | None) -> dict[str, list[object]] | None:
    """Serialize a node's reports, one per election, on whether its cron can start jobs.

    The most common report is written only once, to keep the node's registry entry small.
    """
    if reports is None:
        return None
    common = CronReadinessReport() if not reports else Counter(reports.values()).most_common(1)[0][0]
    exceptions = {election: report for election, report in reports.items() if report != common}
    return {
        election: [report.state, int(report.ranks_last), report.blocker or "", report.silent_term]
        for election, report in {OTHER_ELECTIONS: common, **exceptions}.items()
    }


def decode_readiness(
    values: Mapping[str, Any] | None, elections: Iterable[str]
) -> dict[str, CronReadinessReport] | None:
    """Parse a node's reports, one per election, on whether its cron can start jobs.

    Return None if the node runs an older version that publishes no such reports.
    """
    if values is None:
        return None
    common = _decode_report(values.get(OTHER_ELECTIONS, []))
    return {name: _decode_report(values[name]) if name in values else common for name in elections}


def _decode_report(fields: list[Any]) -> CronReadinessReport:
    """Parse one report on whether a node's cron can start jobs.

    A report that is malformed or in a newer format gives the state `unknown`.
    """
    try:
        state, ranks_last, blocker, term, *_ = fields
        if isinstance(term, int) and 0 <= term <= MAX_TERM:
            return CronReadinessReport(
                CronReadiness(state),
                bool(ranks_last),
                HandoverBlockReason(blocker) if blocker else None,
                term,
            )
    except (ValueError, TypeError):
        pass
    return CronReadinessReport()
