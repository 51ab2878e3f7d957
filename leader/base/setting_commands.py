"""`leader config set` commands for remedies, quoted so that they can be pasted into a shell."""

import json
from collections.abc import Sequence


def add_job_user_command(user: str) -> str:
    """Return the command that allows `user` to run jobs, and keeps the other users."""
    return f"leader config set jobs.users --add {format_list_arguments([user])}"


def observe_election_advice(election: str) -> str:
    """Say how to add an election to the nodes that lack it, without letting them run its jobs."""
    return f"add it there with priority = 0: leader config set elections.{election}.priority 0"


def enable_output_advice(keys: Sequence[str], *, is_replica: bool) -> str:
    """Say how to turn on `jobs.keep_output` or `jobs.log_output`. A replica has variables for them."""
    if is_replica:
        variables = (f"LEADER_{key.removeprefix('jobs.').upper()}=true" for key in keys)
        return f"deploy all replicas with {' and '.join(variables)}"
    return f"run {' and '.join(f'`leader config set {key} true`' for key in keys)} on every node"


def format_list_arguments(items: Sequence[str]) -> str:
    """Return the arguments that `leader config set` reads as the list `items`."""
    if items and all(map(_is_plain_word, items)):
        return " ".join(items)
    # In a TOML list, an item is neither split at spaces and commas nor taken as an option.
    toml_list = json.dumps(list(items), ensure_ascii=False)
    # A literal single quote would end the shell's quoting, so it is written as a TOML escape.
    return "'" + toml_list.replace("'", r"\u0027") + "'"


def _is_plain_word(item: str) -> bool:
    """Return whether both a shell and `leader config set` read `item` literally."""
    return bool(item) and not item.startswith("-") and all(char.isalnum() or char in "_/.@-" for char in item)
