"""Bash completion: one table-driven function that queries the agent only to complete names."""

from collections.abc import Iterator

from leader.manual.tree import CliCommandSpec, ShellCompletionSource, completion_source

HEAD = r"""# bash completion for leader

# The first column of a table of `leader status` or `leader jobs`, by its heading.
_leader_names() {
    local listing=status
    [ "$2" != JOB ] || listing=jobs
    "$1" "$listing" --timeout 500ms 2>/dev/null | awk -v table="$2" '
        !NF { inside = 0 }
        inside { print $1 }
        $1 == table { inside = 1 }'
}

# Words that begin as the one that is being typed.
_leader_offer() {
    local IFS=$' \t\n'
    COMPREPLY=($(compgen -W "$1" -- "$2"))
}

_leader_files() {
    local IFS=$'\n'
    COMPREPLY=($(compgen -f -- "$1"))
    compopt -o filenames 2>/dev/null
}

# What stands behind --: a command with words of its own.
_leader_command() {
    if declare -F _command_offset >/dev/null; then
        _command_offset "$1"
    elif [ "$COMP_CWORD" -eq "$1" ]; then
        COMPREPLY=($(compgen -c -- "$2"))
    else
        _leader_files "$2"
    fi
}

# The words of one kind.
_leader_value() {
    case $2 in
        file) _leader_files "$3" ;;
        ELECTION|NODE|JOB) _leader_offer "$(_leader_names "$1" "$2")" "$3" ;;
        *) _leader_offer "$2" "$3" ;;
    esac
}

_leader() {
    local program=$1 word=$2 before=$3 at command options argument=
    for ((at = 2; at < COMP_CWORD; at++)); do
        if [ "${COMP_WORDS[at]}" = -- ]; then
            _leader_command "$((at + 1))" "$word"
            return
        fi
    done
    command=${COMP_WORDS[1]}
    if [ "$COMP_CWORD" -eq 1 ]; then
"""
TAIL = r"""
    case $word in
        -*) _leader_offer "$options" "$word" ;;
        *) _leader_value "$program" "$argument" "$word" ;;
    esac
}

complete -F _leader leader
complete -W -c leader-once
"""


def script(tree: CliCommandSpec) -> str:
    """Render the bash completion script."""
    names = " ".join(command.name for command in tree.commands)
    own = " ".join(name for option in tree.options for name in option.names)
    lines = [f"        _leader_offer '{names} {own}' \"$word\"", "        return", "    fi"]
    for group in (command for command in tree.commands if command.commands):
        inner = " ".join(command.name for command in group.commands)
        lines += [f'    if [ "$command" = {group.name} ]; then', '        if [ "$COMP_CWORD" -eq 2 ]; then']
        lines += [f"            _leader_offer '{inner}' \"$word\"", "            return", "        fi"]
        lines += ['        command="$command ${COMP_WORDS[2]}"', "    fi"]
    lines += ['    case "$command" in', *(line for one in tree.leaves() for line in _case(one)), "    esac"]
    return HEAD + "\n".join(lines) + TAIL


def _case(command: CliCommandSpec) -> Iterator[str]:
    """Yield the `case` branch that completes one command's options, values and arguments."""
    argument = command.first_argument
    options = " ".join(name for option in command.options for name in option.names)
    yield f"        '{' '.join(command.path[1:])}')"
    source = _word(completion_source(argument.metavar)) if argument else ""
    yield f"            options='{options}' argument='{source}'"
    yield '            case "$before" in'
    for option in (option for option in command.options if option.metavar):
        kind = _word(completion_source(option.metavar))
        value = f'_leader_value "$program" \'{kind}\' "$word"; return' if kind else "return"
        yield f"                {'|'.join(option.names)}) {value} ;;"
    yield "            esac ;;"


def _word(kind: ShellCompletionSource) -> str:
    return "file" if kind.is_file else kind.names or " ".join(kind.choices)
