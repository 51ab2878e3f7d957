"""The requests for shared records on one Redis server, including the call of `records.lua`."""

from collections.abc import Sequence
from pathlib import Path

from redis.exceptions import RedisError, ResponseError

from leader.base import clock
from leader.base.capacity import MAX_SHARED_RECORDS
from leader.base.validators import require_list, require_strings
from leader.records.model import MAX_KEY_CHARS, STAMP_DIGITS, SharedRecord, SharedRecordRequest
from leader.redis_client.client import RedisServerClient, ReplyLimitError
from leader.redis_client.connection import RedisConnection
from leader.redis_client.paging import AdaptivePageSize
from leader.redis_client.script import LuaScript

RECORDS_SCRIPT = LuaScript.from_file(Path(__file__).with_name("records.lua"))

MIN_PAGE_CHARS, MAX_PAGE_CHARS = 4096, 262_144
MAX_SCANNED_CHARS = 2 * MAX_SHARED_RECORDS * (MAX_KEY_CHARS + STAMP_DIGITS)
"""Ends the scan of a server that sends stamps without end. HSCAN may return a stamp twice."""
_USUAL_STAMP_CHARS = 64
"""The size of a path with its stamp, until a page has shown it."""


async def call_records(
    instance: RedisServerClient, requests: Sequence[SharedRecordRequest], page_chars: int
) -> list[SharedRecord]:
    """Read, write or delete replicated records, such as job histories, and return them as stored.

    The server executes at least the first request, and stops once their JSON has reached `page_chars`.

    Raises:
        RedisNoReplyError: no reply in time; the requests may have run, or may still run.
        RedisRefusalError: the server refused.
    """
    arguments = [instance.keyspace.shared_record_channel, str(page_chars)]
    for operation, record in requests:
        arguments += operation, *record

    async def call(connection: RedisConnection) -> list[SharedRecord]:
        [reply] = await RECORDS_SCRIPT.execute(connection, instance.keyspace.shared_record_keys, arguments)
        stored = require_list(reply)
        pairs = zip(requests[: max(1, len(stored))], map(require_strings, stored), strict=True)
        return [SharedRecord(request.record.path, stamp, text) for request, (stamp, text) in pairs]

    return await instance.exchange_bulk(call)


async def read_record_stamps(instance: RedisServerClient, table: str = "") -> dict[str, str]:
    """Return the version stamp of each record on this server, or of those in one table, by path.

    A record that exists throughout the call is included, with a stamp at least as new as at the start.

    Raises:
        RedisNoReplyError: no reply in time.
        RedisRefusalError: the server refused.
    """
    scan = _StampScan(instance, f"{table}/" if table else "")
    while not await instance.exchange_bulk(scan.read_page):
        pass
    return scan.stamps


class _StampScan:
    """One pass over the stamps of a server, in pages."""

    def __init__(self, instance: RedisServerClient, prefix: str = "") -> None:
        self._prefix = prefix
        self.stamps: dict[str, str] = {}
        self._key, _values_key = instance.keyspace.shared_record_keys
        self._page = AdaptivePageSize(
            MIN_PAGE_CHARS, MAX_PAGE_CHARS, instance.timeout_ns, instance.min_round_trip_ns
        )
        self._connection: RedisConnection | None = None
        self._cursor = "0"
        self._stamp_chars = _USUAL_STAMP_CHARS
        self._scanned_chars = 0

    async def read_page(self, connection: RedisConnection) -> bool:
        """Add the next page to `stamps`, and return whether it was the last."""
        # A restarted server would misread the cursor, and skip records.
        if self._connection not in {None, connection}:
            raise RedisError("the connection was replaced")
        self._connection, sent_at = connection, clock.now_ns()
        cursor, fields = await self._request_page(connection)
        pairs = zip(fields[::2], fields[1::2], strict=True)
        self.stamps.update((path, stamp) for path, stamp in pairs if path.startswith(self._prefix))
        chars = sum(map(len, fields))
        # A filtered page is nearly empty. Counted by its content, it would never grow.
        self._page.on_page(self._page.size if self._prefix else chars, clock.now_ns() - sent_at)
        self._stamp_chars = max(STAMP_DIGITS, 2 * chars // len(fields)) if fields else self._stamp_chars
        self._scanned_chars += max(chars, MAX_KEY_CHARS)  # an empty page counts too
        if self._scanned_chars > MAX_SCANNED_CHARS:
            raise ReplyLimitError("too many shared records")
        self._cursor = cursor
        return cursor == "0"

    async def _request_page(self, connection: RedisConnection) -> tuple[str, list[str]]:
        count = max(1, self._page.size // self._stamp_chars)
        match = ("MATCH", f"{self._prefix}*") if self._prefix else ()
        try:
            reply = await connection.execute("HSCAN", self._key, self._cursor, "COUNT", str(count), *match)
        except ResponseError:
            # An ACL that was written for version 0.3 or earlier lacks HSCAN.
            return "0", require_strings(await connection.execute("HGETALL", self._key))
        cursor, fields = require_list(reply)
        return str(cursor), require_strings(fields)
