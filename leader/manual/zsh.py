"""Zsh completion: `_arguments` for each command, with the help of each option."""

import re
from collections.abc import Iterator

from leader.manual.tree import CliCommandSpec, CliOptionSpec, ShellCompletionSource, completion_source

HEAD = r"""#compdef leader leader-once

# The first column of a table of `leader status` or `leader jobs`, by its heading (the last argument).
_leader_names() {
    local -a names
    local listing=status
    [[ $@[-1] != JOB ]] || listing=jobs
    names=(${(f)"$($program $listing --timeout 500ms 2>/dev/null | awk -v table="$@[-1]" '
        !NF { inside = 0 }
        inside { print $1 }
        $1 == table { inside = 1 }')"})
    compadd "$@[1,-2]" -a names
}

_leader() {
    local program=$words[1] curcontext="$curcontext" state line at
    typeset -A opt_args
    if [[ $service = leader-once ]]; then
        _arguments '-c[a line of a crontab]:line:_cmdstring'
        return
    fi
    at=${words[(i)--]}
    if (( at < CURRENT )); then
        shift $at words
        (( CURRENT -= at ))
        _normal
        return
    fi
"""


def script(tree: CliCommandSpec) -> str:
    """Render the zsh completion script."""
    return HEAD + "\n".join([*_level(tree, "    "), "}", "", '_leader "$@"']) + "\n"


def _level(command: CliCommandSpec, indent: str) -> Iterator[str]:
    """Yield the lines of the zsh completion script for a command that has subcommands."""
    yield f"{indent}_arguments -C \\"
    yield from (f"{indent}    {_option(option)} \\" for option in command.options)
    yield f"{indent}    '1: :->command' '*:: :->rest' && return"
    yield f"{indent}case $state in"
    yield f"{indent}    command)"
    yield f"{indent}        local -a commands=("
    for one in command.commands:
        yield f"{indent}            {_quoted(f'{one.name}:{one.summary}')}"
    yield f"{indent}        )"
    yield f"{indent}        _describe command commands ;;"
    yield f"{indent}    rest)"
    yield f"{indent}        case $words[1] in"
    for one in command.commands:
        yield f"{indent}            {one.name})"
        yield from _level(one, f"{indent}                ") if one.commands else _leaf(one, indent)
        yield f"{indent}                ;;"
    yield f"{indent}        esac ;;"
    yield f"{indent}esac"


def _leaf(command: CliCommandSpec, indent: str) -> Iterator[str]:
    argument = command.first_argument
    words = [_option(option) for option in command.options]
    if argument is not None:
        place = "*" if argument.is_variadic else "1"
        words.append(
            _quoted(f"{place}:{argument.metavar.lower()}:{_action(completion_source(argument.metavar))}")
        )
    yield f"{indent}                _arguments \\"
    yield from (f"{indent}                    {word} \\" for word in words[:-1])
    yield f"{indent}                    {words[-1]}"


def _option(option: CliOptionSpec) -> str:
    """Render one command-line option in the syntax of zsh's `_arguments` completion function."""
    text = f"[{_plain(option.help)}]"
    if option.metavar:
        text += f":{option.metavar.lower()}:{_action(completion_source(option.metavar))}"
    if len(option.names) == 1:
        return _quoted(option.names[0] + text)
    return f"'({' '.join(option.names)})'{{{','.join(option.names)}}}{_quoted(text)}"


def _action(kind: ShellCompletionSource) -> str:
    if kind.is_file:
        return "_files"
    return (
        f"_leader_names {kind.names}" if kind.names else f"({' '.join(kind.choices)})" if kind.choices else ""
    )


def _plain(text: str) -> str:
    """Escape brackets, colons and backslashes in help text for a zsh completion script."""
    return re.sub(r"([\[\]:\\])", r"\\\1", text)


def _quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"
