"""Parse the key and value of `leader config set`, as typed in a shell.

Only the value's type is decided here. The configuration loader checks its range and format.
No message quotes a command, because an alert command often contains a secret URL.
"""

import re
import shlex
import tomllib
from collections.abc import Sequence
from contextlib import suppress
from difflib import get_close_matches
from typing import NamedTuple

from leader.base.sanitize import NAME_RULE, is_valid_name
from leader.config.keys import COMMANDS, SECTIONS, ConfigKeyDoc
from leader.config.table import BOOLEANS
from leader.errors import UsageError

type KeyPath = Sequence[str]
"""A key's tables and its name, such as `("elections", "reports", "priority")`."""


class SettingChange(NamedTuple):
    """A requested change of one key. It is sent to other nodes as a JSON list."""

    path: KeyPath
    value: object
    """None removes the key."""
    is_addition: bool = False
    """Whether `value` is a list of items to add to the key's current list."""

    @property
    def key(self) -> str:
        """The key's dotted name."""
        return ".".join(self.path)


KEYS = {f"{section.name}.{key.name}".lstrip("."): key for section in SECTIONS for key in section.keys}
"""The documentation of each key by its full name. The keys of elections are under `elections.default`."""

QUORUM_OPTIONS = {"quorum.instances": "--set ADDRESS…", "quorum.lease": "--lease DURATION"}
"""The keys that `leader quorum` changes, with its option for each."""

SHELL_OPERATORS = frozenset({"|", "||", "&", "&&", ";", "<", ">", ">>", "2>&1", ">/dev/null", "2>/dev/null"})
_TOML_ARRAY_START = re.compile(r"""\[(\s*\]|["']|\s*\n)""")
"""Does not match a command that begins with the shell's `[ … ]` test."""


# Keys.


def split_assignment(key: str, words: list[str]) -> tuple[str, list[str]]:
    """Return the key and the value's words, also if they were typed as `KEY=VALUE` or `KEY = VALUE`."""
    key, _, first_word = key.partition("=")
    if first_word:
        return key.strip(), [first_word.strip(), *words]
    return key.strip(), words[1:] if words[:1] == ["="] else words


def parse_key(key: str, *, allow_election: bool = False) -> KeyPath:
    """Split a dotted key. With `allow_election`, the name of a whole election is accepted too.

    Raises:
        UsageError: there is no such key; the message suggests a similar one.
    """
    table, _, rest = key.partition(".")
    if table != "elections":
        if key not in KEYS:
            raise _unknown_key_error(key)
        return tuple(key.split("."))
    # An election's name may contain dots, so the key is split from the right.
    election, _, name = rest.rpartition(".")
    if election and f"elections.default.{name}" in KEYS:
        return table, _parse_election_name(election), name
    if re.fullmatch(r'[^."]+|"[^"]+"', rest) and f"elections.default.{rest}" not in KEYS:
        if allow_election:
            return table, _parse_election_name(rest)
        raise _unknown_key_error(key, rest)
    raise _unknown_key_error(key, election or "default")


def _parse_election_name(text: str) -> str:
    name = text.strip('"')
    if not is_valid_name(name):
        raise UsageError(f"an election's name must be {NAME_RULE}")
    return name


def _unknown_key_error(key: str, election: str = "default") -> UsageError:
    """Build the error for an unknown key, with the keys that the user may have meant."""
    if not re.fullmatch(r'[\w."-]+', key):
        # The key may have been left out, and this may be a secret value.
        return UsageError("give the key first, as in `leader config set jobs.users alice bob`")
    known = [name.replace("elections.default.", f"elections.{election}.") for name in KEYS]
    in_table = [name for name in known if name.startswith(f"{key}.")]
    if in_table:
        return UsageError(f"{key} is a table: name one of its keys, which are {', '.join(in_table)}")
    last_part = key.rpartition(".")[2]
    near_names = get_close_matches(last_part, {name.rpartition(".")[2] for name in known}, n=1)
    candidates = [name for name in known if name.rpartition(".")[2] in near_names]
    suggestion = get_close_matches(key, candidates, n=1, cutoff=0) or get_close_matches(key, known, n=1)
    if suggestion:
        return UsageError(f"there is no key {key}: did you mean {suggestion[0]}?")
    tables = ", ".join(dict.fromkeys(name.partition(".")[0] for name in known if "." in name))
    return UsageError(f"there is no key {key}: to list the keys of a table, give its name: {tables}")


def refuse_cluster_wide_key(key: str) -> None:
    """Refuse a key that cannot be changed one node at a time, and name the right way to change it.

    Raises:
        UsageError: the key is `cluster`, or in [quorum].
    """
    if key == "cluster":
        raise UsageError(
            "a new name makes a new cluster, without the job history: "
            "to rename the cluster, stop all agents and edit their files"
        )
    if key in QUORUM_OPTIONS:
        raise UsageError(
            f"{key} cannot be removed, because all nodes must agree on it: "
            f"change it with `leader quorum {QUORUM_OPTIONS[key]} --ssh USER@HOST`"
        )
    table, _, rest = key.partition(".")
    name = rest.partition(".")[0]
    if table == "quorum" and name in {"username", "password", "password_file", "tls"}:
        raise UsageError(
            "neither this command nor `leader quorum` changes the login or TLS settings in [quorum]: "
            "edit the file, then run `leader config check` and reload the agent"
        )
    if table == "quorum" and name in {"generation", "previous"}:
        raise UsageError(
            f"`leader quorum` writes quorum.{name} itself when it changes the servers or the lease"
        )


def check_list_key(key: str) -> None:
    """Refuse --add for a key that is not a list of independent items.

    Raises:
        UsageError: items cannot be added to this key.
    """
    if key == "quorum.instances":
        raise UsageError("--add does not work for quorum.instances: list all servers")
    # The health check's list is a single command.
    if key == "fitness.command" or not isinstance(_example_value(parse_key(key)), list):
        raise UsageError(f"{key} takes one value: leave out --add")


def holds_shell_commands(path: KeyPath) -> bool:
    """Return whether the key at `path` is a list of commands for /bin/sh."""
    return _documentation(path).takes == COMMANDS


def _documentation(path: KeyPath) -> ConfigKeyDoc:
    return KEYS[f"elections.default.{path[-1]}" if path[0] == "elections" else ".".join(path)]


def _example_value(path: KeyPath) -> object:
    """Return a value of the type that the key at `path` takes."""
    documentation = _documentation(path)
    return _parse_toml(documentation.example or documentation.default)


# Values.


def parse_quorum_value(key: str, words: Sequence[str]) -> tuple[list[str], str | None]:
    """Return the server addresses and the lease to pass to `leader quorum`, which validates them.

    `key` is one of `QUORUM_OPTIONS`. The result has no addresses for the lease, and no lease for the servers.

    Raises:
        UsageError: the value is missing, or there are several leases.
    """
    # A value that was copied from a configuration file is still TOML.
    copied = _parse_toml(" ".join(words))
    items = [copied] if isinstance(copied, str) else copied
    if isinstance(items, list) and all(isinstance(item, str) for item in items):
        words = items
    is_missing = not words or not all(word.strip() for word in words)
    if key == "quorum.lease":
        if is_missing or len(words) > 1:
            raise UsageError("quorum.lease takes one duration, such as 8s")
        return [], words[0]
    if is_missing:
        raise UsageError("quorum.instances takes the addresses of all Redis servers")
    return list(words), None


def parse_value(path: KeyPath, words: Sequence[str]) -> object:
    """Convert command-line words to a TOML value of the type that the key at `path` takes.

    Raises:
        UsageError: the words are missing, or cannot be read as that type.
    """
    key, documentation = ".".join(path), _documentation(path)
    if not words or not all(word.strip() for word in words):
        # An unset shell variable must not erase a setting.
        raise UsageError(f"{key} takes {documentation.takes}; to remove it, run `leader config unset {key}`")
    if any(re.search("[\0\ud800-\udfff]", word) for word in words):
        raise UsageError(f"the value of {key} must be text in UTF-8, without NUL")
    example = _example_value(path)
    if isinstance(example, list):
        return _parse_list(path, words)
    if isinstance(example, dict):
        return _parse_table(key, words)
    if len(words) > 1:
        raise UsageError(f"{key} takes one value: {documentation.takes}")
    return _parse_scalar(words[0].strip(), example)


def _parse_toml(text: str) -> object:
    """Return the TOML value in `text`, or None if it is not one."""
    with suppress(ValueError, RecursionError):
        document = tomllib.loads(f"value = {text}")
        if len(document) == 1:
            return document["value"]
    return None


def _parse_scalar(word: str, example: object) -> object:
    """Convert a word to the type of `example`. If that fails, return it for the loader to reject."""
    if isinstance(example, bool):
        return BOOLEANS.get(word.lower(), word)
    if isinstance(example, int | float):
        if re.fullmatch(r"-?[0-9]{1,18}", word):
            return int(word)
        return float(word) if re.fullmatch(r"-?[0-9]{0,18}\.[0-9]+", word) else word
    # A value that was copied from a configuration file still has its quotes.
    unquoted = _parse_toml(word)
    return unquoted if isinstance(unquoted, str) else word


def _parse_list(path: KeyPath, words: Sequence[str]) -> list[str]:
    key, text = ".".join(path), " ".join(words).strip()
    array = _parse_toml(text)
    if isinstance(array, list) and all(isinstance(item, str) and item and "\0" not in item for item in array):
        return array
    is_command = holds_shell_commands(path) or key == "fitness.command"
    # A shell removes the quotes from an unquoted ["alice","bob"].
    if _TOML_ARRAY_START.match(text) or (text.startswith("[") and not (is_command and " ]" in text)):
        raise UsageError(f"""{key}: write a TOML list of non-empty strings in quotes, as in '["a", "b"]'""")
    if holds_shell_commands(path):
        return _parse_shell_commands(key, words)
    if key == "fitness.command":
        return _parse_arguments(key, words)
    # The names of processes and mounts may contain spaces.
    separator = r"[,\s]" if key == "jobs.users" else r"[,\n]"
    items = [item.strip() for word in words for item in re.split(separator, word) if item.strip()]
    if not items:
        raise UsageError(f"the list is empty: to remove {key}, run `leader config unset {key}`")
    return list(dict.fromkeys(items))


def _parse_shell_commands(key: str, words: Sequence[str]) -> list[str]:
    """Return one command for each word. Commas do not separate commands."""
    if len(words) > 1 and any(len(word.split()) == 1 for word in words):
        # Otherwise each argument of an unquoted command would run as a command of its own.
        raise UsageError(
            f"{key}: put a whole command in single quotes, as in 'logger \"$LEADER_TEXT\"', "
            """or write several as a TOML list, as in '["/bin/first", "/bin/second"]'"""
        )
    return list(words)


def _parse_arguments(key: str, words: Sequence[str]) -> list[str]:
    """Return a program and its arguments. A single word is split as a shell would split it."""
    try:
        arguments = shlex.split(words[0]) if len(words) == 1 else list(words)
    except ValueError:
        raise UsageError(f"{key}: the command has an unclosed quote") from None
    if not all(arguments):
        raise UsageError(f"{key}: an argument is empty")
    if SHELL_OPERATORS.intersection(arguments) and len(words) == 1:
        raise UsageError(f"{key} runs without a shell: for pipes and redirections, give -- sh -c 'COMMAND'")
    return arguments


def _parse_table(key: str, words: Sequence[str]) -> dict[str, str]:
    """Parse `PATH=PERCENTAGE` pairs, or an inline TOML table."""
    table = _parse_toml(" ".join(words).strip())
    if isinstance(table, dict) and all(isinstance(item, str) for item in table.values()):
        return table
    pairs = [item.strip().rpartition("=") for word in words for item in word.split(",") if item.strip()]
    if not pairs or not all(name.startswith("/") and value for name, _, value in pairs):
        raise UsageError(f"{key} takes paths and percentages, as in /=2% /var=10%")
    return {name.strip(): value.strip() for name, _, value in pairs}
