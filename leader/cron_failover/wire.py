"""The encoding of the cron reports in a node's registry entry, and of the announcements of calls."""

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from leader.base.validators import (
    parse_timestamp_ms,
    require_list,
    require_name,
    require_string,
    require_strings,
)
from leader.cron_failover.readiness import (
    MAX_REPORTED_JOBS,
    CronHandoverBlockReason,
    CronReadiness,
    CronReadinessReport,
)
from leader.cron_failover.waiting_calls import MAX_ANNOUNCED_JOBS, CallAnnouncement, WaitingCall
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
        election: _encode_report(report)
        for election, report in {OTHER_ELECTIONS: common, **exceptions}.items()
    }


def _encode_report(report: CronReadinessReport) -> list[object]:
    fields: list[object] = [report.state, int(report.ranks_last), report.blocker or "", report.silent_term]
    # Released agents ignore further fields.
    return [*fields, list(report.blocking_jobs)] if report.blocking_jobs else fields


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
        state, ranks_last, blocker, term, *more = fields
        if isinstance(term, int) and 0 <= term <= MAX_TERM:
            return CronReadinessReport(
                CronReadiness(state),
                bool(ranks_last),
                CronHandoverBlockReason(blocker) if blocker else None,
                term,
                _decode_names(more[0])[:MAX_REPORTED_JOBS] if more else (),
            )
    except (ValueError, TypeError):
        pass
    return CronReadinessReport()


def _decode_names(values: object) -> tuple[str, ...]:
    return tuple(map(require_name, require_strings(values)))


def encode_calls(announcement: CallAnnouncement) -> str:
    """Serialize an announcement as `[node, election, [[job, time, shared minute], ...], [job, ...]]`."""
    waiting = [[call.job, str(call.tick_ms), str(call.shared_minute_ms)] for call in announcement.waiting]
    fields = [announcement.node, announcement.election, waiting, announcement.external_jobs]
    return json.dumps(fields, separators=(",", ":"))


def decode_calls(text: str) -> CallAnnouncement:
    """Parse an announcement of calls. Further fields, which a later version may add, are ignored.

    Raises:
        ValueError: the message is malformed or lists too many jobs.
        RecursionError: the message is nested too deeply.
    """
    node, election, waiting, external_jobs, *_ = require_list(json.loads(text))
    if max(len(require_list(waiting)), len(require_list(external_jobs))) > MAX_ANNOUNCED_JOBS:
        raise ValueError("too many jobs")
    return CallAnnouncement(
        require_name(require_string(node)),
        require_name(require_string(election)),
        tuple(map(_decode_call, require_list(waiting))),
        _decode_names(external_jobs),
    )


def _decode_call(fields: object) -> WaitingCall:
    job, tick_ms, shared_minute_ms, *_ = require_strings(fields)
    return WaitingCall(require_name(job), parse_timestamp_ms(tick_ms), parse_timestamp_ms(shared_minute_ms))
