"""The requests for shared records on one Redis server, including the call of `records.lua`."""

from collections.abc import Sequence
from pathlib import Path

from leader.base.validators import require_list, require_strings
from leader.records.model import SharedRecord, SharedRecordRequest
from leader.redis_client.client import RedisServerClient
from leader.redis_client.connection import RedisConnection
from leader.redis_client.script import LuaScript

RECORDS_SCRIPT = LuaScript.from_file(Path(__file__).with_name("records.lua"))


async def call_records(
    instance: RedisServerClient, requests: Sequence[SharedRecordRequest], timeout_ns: int
) -> list[SharedRecord]:
    """Read, write or delete replicated records, such as job histories, and return them as stored.

    Raises:
        RedisNoReplyError: no reply within `timeout_ns`; the requests may have run, or may still run.
        RedisRefusalError: the server refused.
    """
    arguments = [instance.keyspace.shared_record_channel]
    for operation, record in requests:
        arguments += operation, *record

    def decode(reply: object) -> list[SharedRecord]:
        pairs = zip(requests, map(require_strings, require_list(reply)), strict=True)
        return [SharedRecord(request.record.path, stamp, text) for request, (stamp, text) in pairs]

    keys = instance.keyspace.shared_record_keys
    return await instance.call_script(RECORDS_SCRIPT, keys, arguments, decode, timeout_ns=timeout_ns)


async def read_record_stamps(instance: RedisServerClient, timeout_ns: int) -> dict[str, str]:
    """Return the version stamp of each replicated record on this server, keyed by record path.

    Raises:
        RedisNoReplyError: no reply within `timeout_ns`.
        RedisRefusalError: the server refused.
    """
    stamps_key, _values_key = instance.keyspace.shared_record_keys

    async def read(connection: RedisConnection) -> dict[str, str]:
        fields = require_strings(await connection.execute("HGETALL", stamps_key))
        return dict(zip(fields[::2], fields[1::2], strict=True))

    return await instance.exchange(read, timeout_ns)
