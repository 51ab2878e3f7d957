"""Edit the [quorum] section in the text of a configuration file, keeping comments and all other keys.

A *step* of a quorum change is the values of `STEP_KEYS`, which all nodes share.
"""

import tomllib
from collections.abc import Mapping
from typing import Any

import tomlkit
from tomlkit.items import Comment, Table

from leader.config.jobs_tables import merge_jobs_tables

STEP_KEYS = ("instances", "lease", "generation", "previous")

QuorumStep = Mapping[str, Any]
"""The TOML values of `STEP_KEYS`. Omitted keys have their defaults."""


def read_step(text: str) -> QuorumStep:
    """Parse a configuration file's text, and return the settings that a quorum change edits.

    These include the Redis server list and the lease duration.
    """
    quorum = tomllib.loads(merge_jobs_tables(text)).get("quorum", {})
    return {key: quorum[key] for key in STEP_KEYS if key in quorum}


def write_step(text: str, step: QuorumStep) -> str:
    """Return the configuration text with its reconfigurable [quorum] settings replaced by `step`."""
    for key in STEP_KEYS:
        if read_step(text).get(key) != step.get(key):
            text = _replace_key(text, key, step.get(key))
    return text


def _replace_key(text: str, key: str, value: object) -> str:
    """Set a key of [quorum], or remove it if `value` is None."""
    document = tomlkit.parse(merge_jobs_tables(text))
    quorum = document.setdefault("quorum", {})
    old = quorum.get(key)
    if isinstance(old, list) and isinstance(value, list):
        _update_array(old, value)
    elif isinstance(old, Table) and isinstance(value, Mapping):
        for name in old.keys() - value.keys():
            del old[name]
        old.update({name: _inline(item) for name, item in value.items() if old.get(name) != item})
    elif value is not None:
        quorum[key] = _inline(value)
    else:
        del quorum[key]
        for _, item in old.value.body if isinstance(old, Table) else ():
            if isinstance(item, Comment):  # it may introduce the next section
                (quorum if isinstance(quorum, Table) else document).add(item)
    return tomlkit.dumps(document)


def _update_array(array: list[str], values: list[str]) -> None:
    """Edit a TOML array in place to equal `values`, keeping the comments of the entries that remain."""
    for entry in [entry for entry in array if entry not in values]:
        array.remove(entry)
    for index, value in enumerate(values):
        if index == len(array) or array[index] != value:
            array.insert(index, value)
    while len(array) > len(values):
        del array[len(values)]


def _inline(value: object) -> object:
    """Convert a mapping to an inline TOML table, and return any other value unchanged.

    A regular [section] is avoided because deleting it later would also delete the comments that follow it.
    """
    if not isinstance(value, Mapping):
        return value
    table = tomlkit.inline_table()
    table.update({key: _inline(item) for key, item in value.items()})
    return table
