"""Lua scripts, as sent to a Redis server."""

import hashlib
from pathlib import Path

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
