"""The encoding of the announcements of calls."""

import json

import msgspec

from leader.base.codec import encode_json
from leader.jobs.cron_failover.waiting_calls import CallAnnouncement


def encode_calls(announcement: CallAnnouncement) -> str:
    """Serialize an announcement as `[node, election, [[job, time, shared minute], ...], [job, ...]]`."""
    waiting = [[call.job, str(call.tick_ms), str(call.shared_minute_ms)] for call in announcement.waiting]
    return encode_json([announcement.node, announcement.election, waiting, announcement.external_jobs])


def decode_calls(text: str) -> CallAnnouncement:
    """Parse an announcement of calls. Further fields, which a later version may add, are ignored.

    Raises:
        ValueError: the message is malformed or lists too many jobs.
        RecursionError: the message is nested too deeply.
    """
    return msgspec.convert(json.loads(text), CallAnnouncement, strict=False)  # the times are strings
