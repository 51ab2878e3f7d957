"""Change one setting in the text of a configuration file, and verify that nothing else changes."""

import copy
import json
import re
import tomllib
from contextlib import suppress
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError

from leader.admin.reconfigure.setting_syntax import KeyPath, SettingChange
from leader.admin.setup.toml_edit import normalize, replace_key, restore_line_endings
from leader.config.jobs_tables import merge_jobs_tables
from leader.errors import Refused

type Document = dict[str, Any]


def parse_document(text: str) -> Document:
    """Parse a configuration file's text as the loader does.

    Raises:
        TOMLDecodeError: it is not TOML.
    """
    return tomllib.loads(merge_jobs_tables(normalize(text)))


def resolve_value(text: str, change: SettingChange) -> object:
    """Return the value that the key must have after `change`, given the configuration file's `text`."""
    if not (change.is_addition and isinstance(change.value, list)):
        return change.value
    current = _lookup(parse_document(text), change.path)
    if current is None:
        return change.value
    # A single value without brackets must not be lost. The loader checks the resulting list.
    items = current if isinstance(current, list) else [current]
    return [*items, *(item for item in change.value if item not in items)]


def edit_setting(text: str, path: KeyPath, value: object) -> str:
    """Return `text` with the key at `path` set to `value`, or removed if `value` is None.

    Comments, line endings and a byte-order mark are kept. If the key already has that value, so is all else.

    Raises:
        Refused: the file's layout cannot be edited safely.
    """
    before = parse_document(text)
    if _is_same(_lookup(before, path), value):
        return text
    # tomlkit mishandles some rare layouts, so its result is compared with a plain edit of the parsed file.
    with suppress(TOMLKitError, ValueError, TypeError, AttributeError, KeyError):
        expected = _edit_document(before, path, value)
        edited = _edit_text(normalize(text), path, value, expected)
        if _without_empty_tables(parse_document(edited)) == _without_empty_tables(expected):
            return restore_line_endings(text, edited)
    raise Refused(f"{'.'.join(path)} cannot be changed safely in a file of this layout: edit the file")


def _lookup(document: Document, path: KeyPath) -> object:
    value: object = document
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value


def _is_same(old: object, new: object) -> bool:
    """Compare two values, counting 1 and true as different."""
    return type(old) is type(new) and old == new


def _edit_document(document: Document, path: KeyPath, value: object) -> Document:
    """Return the parsed content that the edited file must have."""
    edited = table = copy.deepcopy(document)
    if path[0] == "elections" and not edited.get("elections"):
        # The default election exists only while the file names none. Losing it would stop its jobs.
        edited["elections"] = {"default": {}}
    for name in path[:-1]:
        table = table.setdefault(name, {})
    if value is None:
        del table[path[-1]]
    else:
        table[path[-1]] = value
    return edited


def _edit_text(text: str, path: KeyPath, value: object, expected: Document) -> str:
    text = replace_key(text if text.endswith("\n") else text + "\n", path, _to_toml(value))
    # An election without keys needs a table of its own, or it would not exist.
    for name in expected.get("elections", {}).keys() - parse_document(text).get("elections", {}).keys():
        text = _add_election(text, name)
    return text


def _add_election(text: str, name: str) -> str:
    header = f"\n[elections.{tomlkit.key(name).as_string()}]\n"
    with suppress(tomllib.TOMLDecodeError):
        parse_document(text + header)
        return text + header
    # `elections` is an inline table, which a header cannot extend.
    return replace_key(text, ("elections", name), {})


def _without_empty_tables(document: Document) -> Document:
    """Drop empty top-level tables. They mean nothing, and one of dotted keys vanishes with its last key."""
    return {name: value for name, value in document.items() if value != {}}


def _to_toml(value: object) -> object:
    """Choose the quotes of each string: single ones if they save escapes, so that commands stay readable."""
    if isinstance(value, list):
        return [_to_toml(item) for item in value]
    if not isinstance(value, str):
        return value
    if value.isprintable() and "'" not in value and re.search(r'["\\]', value):
        return tomlkit.string(value, literal=True)
    # tomlkit's own escapes include \e, which tomllib rejects.
    return tomlkit.value(json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f"))
