"""Recognize a configuration file that a tool such as Ansible writes, by that tool's comments."""

import re

_BLOCK = re.compile(r"^# *BEGIN\b.*?^# *END\b[^\n]*", re.MULTILINE | re.DOTALL)
_MANAGED_COMMENT = re.compile(
    r"^[ \t]*#.*(\b(ansible|puppet|chef|salt(stack)?|cfengine|terraform)\b"
    r"|will be (overwritten|lost)|do not (edit|modify)(?! them here))",
    re.MULTILINE | re.IGNORECASE,
)
"""The comment of `leader setup` says "do not edit them here", and is no such mark."""


def find_overwrite_warnings(path: str, old_text: str, new_text: str) -> list[str]:
    """Return a warning if the edit from `old_text` to `new_text` changes a part that a tool manages."""
    # A tool that manages only a block leaves the rest of the file alone.
    changes_block = _BLOCK.findall(old_text) != _BLOCK.findall(new_text)
    is_managed_file = _MANAGED_COMMENT.search(_BLOCK.sub("", old_text))
    if old_text == new_text or not (changes_block or is_managed_file):
        return []
    return [f"{path} is managed by a tool that may overwrite this change: make it in that tool too"]
