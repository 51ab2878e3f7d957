"""The commands that the tests of help and manual go through."""

from leader.manual.tree import CliCommandSpec, read_tree


def leaf_commands() -> list[CliCommandSpec]:
    """Return all commands, replacing each group, such as `config`, with its own subcommands."""
    return [leaf for command in read_tree().commands for leaf in command.commands or (command,)]
