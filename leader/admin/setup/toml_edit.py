"""Edit one key in the text of a configuration file, keeping comments and all other keys."""

import re
import tomllib
from collections.abc import Mapping, Sequence
from difflib import SequenceMatcher
from typing import Any
from uuid import uuid4

import tomlkit
from tomlkit.items import Comment, InlineTable, Table, Whitespace

from leader.config.jobs_tables import split_at_repeated_jobs_tables

BYTE_ORDER_MARK = "\ufeff"
_LINE_ENDING = re.compile(r"\r\n?|\n")


def normalize(text: str) -> str:
    """Remove a byte-order mark, and end all lines with LF, as the loader does."""
    return _LINE_ENDING.sub("\n", text.removeprefix(BYTE_ORDER_MARK))


def restore_line_endings(original: str, edited: str) -> str:
    """Give `edited`, an edit of the normalized `original`, its line endings and byte-order mark back.

    Unchanged lines keep their own ending, and new ones get the most common one.
    """
    mark = BYTE_ORDER_MARK if original.startswith(BYTE_ORDER_MARK) else ""
    if "\r" not in original:
        return mark + edited
    old_endings = _LINE_ENDING.findall(original)
    *old_lines, _ = normalize(original).split("\n")
    *new_lines, unterminated = edited.split("\n")
    endings = [max(("\n", "\r\n"), key=old_endings.count)] * len(new_lines)
    for old, new, size in SequenceMatcher(None, old_lines, new_lines).get_matching_blocks():
        endings[new : new + size] = old_endings[old : old + size]
    lines = (line + ending for line, ending in zip(new_lines, endings, strict=True))
    return mark + "".join(lines) + unterminated


def replace_key(text: str, path: Sequence[str], value: object) -> str:
    """Set the key at `path`, such as `("jobs", "users")`, or remove it if `value` is None.

    Missing tables are created. A key that is removed must exist.
    """
    tables, jobs = split_at_repeated_jobs_tables(text)
    if not jobs:
        return _replace_key(text, path, value)
    if path[0] == "jobs":
        index = next((index for index in jobs if path[1] in tomllib.loads(tables[index])["jobs"]), jobs[0])
        tables[index] = _replace_key(tables[index], path, value)
        return "".join(tables)
    # Merging the tables would move one out of the markers of the tool that appended it.
    # tomlkit rejects repeated tables, so each has a unique name during the edit.
    aliases = {index: f"[jobs-{uuid4().hex}]" for index in jobs}
    for index, alias in aliases.items():
        tables[index] = tables[index].replace("[jobs]", alias, 1)
    edited = _replace_key("".join(tables), path, value)
    for alias in aliases.values():
        edited = edited.replace(alias, "[jobs]")
    return edited


def _replace_key(text: str, path: Sequence[str], value: object) -> str:
    document = tomlkit.parse(text)
    *table_names, key = path
    table: Any = document
    for name in table_names:
        # An inline table cannot contain a [section].
        table = table.setdefault(name, tomlkit.inline_table() if isinstance(table, InlineTable) else {})
    old = table.get(key)
    if isinstance(old, list) and isinstance(value, list):
        _update_array(old, value)
    elif isinstance(old, Table) and isinstance(value, Mapping):
        for name in old.keys() - value.keys():
            del old[name]
        old.update({name: _inline(item) for name, item in value.items() if old.get(name) != item})
    elif old is None and isinstance(table, Table):
        _add_key(table, key, _inline(value))
    elif value is not None:
        table[key] = _inline(value)
    else:
        del table[key]
        for _, item in old.value.body if isinstance(old, Table) else ():
            if isinstance(item, Comment):  # it may introduce the next section
                (table if isinstance(table, Table) and not table.is_super_table() else document).add(item)
    return tomlkit.dumps(document)


def _add_key(table: Table, key: str, value: object) -> None:
    """Add a key above the table's final comments, which may introduce the next section."""
    body, trailing = table.value.body, []
    while body and isinstance(body[-1][1], Comment | Whitespace):
        trailing.append(body.pop()[1])
    table[key] = value
    for item in reversed(trailing):
        table.append(None, item)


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
