"""The decoder of the reasons that the registry and the history file have as plain text.

Release 0.10 shows and compares that text, so it is all that these formats can have. This is the only place
that finds names and times in a finished sentence.
"""

import re
from functools import lru_cache

from leader.base.sentence import Mention, Sentence

MOVED_REASON = "it has moved"
"""The beginning of the reason why a node stands aside for its former cluster. 0.10 looks for it."""
FIRST_CHECK_PENDING = "its first health check has not finished yet"
"""The reason of a node that has just started. 0.10 compares it."""

MENTION = (
    r"(?P<author>this node)"
    r"|(?P<time>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)"
    r"|(?<![\w.@/-])(?:(?P<server>[\w.-]+:\d+/\d+)|(?P<node>[\w-]+(?:\.[\w-]+)+))"
)
"""Only a name with a domain can be shortened. A screen leaves the words alone that it does not know."""


@lru_cache(maxsize=512)
def decode_reason(text: str, author: str = "") -> str:
    """Mark the names and times in a stored reason. With an `author`, "this node" becomes that name."""
    parts: list[str | Mention] = []
    end = 0
    for found in re.finditer(MENTION, text):
        if found.lastgroup != "author" or author:
            mention = Mention("node", author) if found["author"] else Mention(str(found.lastgroup), found[0])
            parts += text[end : found.start()], mention
            end = found.end()
    return Sentence(*parts, text[end:]) if parts else text
