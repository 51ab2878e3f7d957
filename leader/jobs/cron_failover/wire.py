"""The encoding of the announcements of calls."""

import json

from leader.base.validators import (
    parse_timestamp_ms,
    require_list,
    require_name,
    require_names,
    require_string,
    require_strings,
)
from leader.jobs.cron_failover.waiting_calls import MAX_ANNOUNCED_JOBS, CallAnnouncement, WaitingCall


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
        require_names(external_jobs),
    )


def _decode_call(fields: object) -> WaitingCall:
    job, tick_ms, shared_minute_ms, *_ = require_strings(fields)
    return WaitingCall(require_name(job), parse_timestamp_ms(tick_ms), parse_timestamp_ms(shared_minute_ms))
