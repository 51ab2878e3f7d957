"""The encoding of the cron reports in a node's registry entry."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from leader.cron_failover.readiness import CronHandoverBlockReason, CronReadiness, CronReadinessReport
from leader.election.rules.calls import MAX_TERM

OTHER_ELECTIONS = "*"


def encode_readiness(reports: Mapping[str, CronReadinessReport] | None) -> dict[str, list[object]] | None:
    """Serialize the reports that say whether a node's cron can start each election's jobs.

    To save space, the most common report is stored once, under the key "*", as the default.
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
    """Parse the reports that say whether a node's cron can start each election's jobs.

    Return None if `values` is None, which means that the node's version is too old to publish reports.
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
                CronHandoverBlockReason(blocker) if blocker else None,
                term,
            )
    except (ValueError, TypeError):
        pass
    return CronReadinessReport()
