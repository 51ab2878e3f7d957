"""Edit the [quorum] section in the text of a configuration file, keeping comments and all other keys.

A *step* of a quorum change is the values of `STEP_KEYS`, which all nodes share.
"""

import tomllib
from collections.abc import Mapping
from typing import Any

import tomlkit

STEP_KEYS = ("instances", "lease", "generation", "previous")

QuorumStep = Mapping[str, Any]
"""The TOML values of `STEP_KEYS`. Omitted keys have their defaults."""


def read_step(text: str) -> QuorumStep:
    """Extract the step from a valid configuration file."""
    quorum = tomllib.loads(text).get("quorum", {})
    return {key: quorum[key] for key in STEP_KEYS if key in quorum}


def write_step(text: str, step: QuorumStep) -> str:
    """Return a valid configuration file with its step replaced."""
    for key in STEP_KEYS:
        if read_step(text).get(key) != step.get(key):
            text = _replace_key(text, key, step.get(key))
    return text


def _replace_key(text: str, key: str, value: object) -> str:
    """Set a key of [quorum], or remove it if `value` is None."""
    document = tomlkit.parse(text)
    quorum = document.setdefault("quorum", {})
    if value is None:
        del quorum[key]
    else:
        quorum[key] = _inline(value)
    return tomlkit.dumps(document)


def _inline(value: object) -> object:
    """Write tables inline: a section would own the comments after it, and be removed with them."""
    if not isinstance(value, Mapping):
        return value
    table = tomlkit.inline_table()
    table.update({key: _inline(item) for key, item in value.items()})
    return table
