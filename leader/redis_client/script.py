"""Lua scripts, as sent to a Redis server."""

import hashlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from redis.exceptions import ResponseError

from leader.redis_client.connection import RedisConnection

_HELPERS = Path(__file__).with_name("common.lua")


class LuaScript:
    """A script's source with the helpers of `common.lua` prepended, and its SHA-1 digest for EVALSHA."""

    def __init__(self, body: str) -> None:
        self.source = _HELPERS.read_text(encoding="utf-8") + body
        self.sha = hashlib.sha1(self.source.encode(), usedforsecurity=False).hexdigest()

    @classmethod
    def from_file(cls, path: Path) -> "LuaScript":
        """Read a script from a file."""
        return cls(path.read_text(encoding="utf-8"))

    async def execute(
        self,
        connection: RedisConnection,
        keys: Sequence[str],
        arguments: Sequence[str],
        *more: tuple[str, ...],
    ) -> list[Any]:
        """Run the script once, followed by the commands `more`, and return all replies.

        Raises:
            RedisError: the script failed, or the connection did.
        """
        commands = ("EVALSHA", self.sha, str(len(keys)), *keys, *arguments), *more
        replies = (
            await connection.execute_pipeline(*commands) if self.sha in connection.loaded_scripts else []
        )
        # After NOSCRIPT the script was not executed, so resending is safe (R8).
        if not replies or _is_script_missing(replies[0]):
            # A new connection may lead to a restarted server, and a slow link allows only one round trip.
            connection.loaded_scripts.add(self.sha)
            loaded, *replies = await connection.execute_pipeline(("SCRIPT", "LOAD", self.source), *commands)
            if isinstance(loaded, ResponseError) and _is_script_missing(replies[0]):
                raise loaded
        if isinstance(replies[0], ResponseError):
            raise replies[0]
        return replies


def _is_script_missing(reply: object) -> bool:
    return isinstance(reply, ResponseError) and str(reply).startswith("NOSCRIPT")
