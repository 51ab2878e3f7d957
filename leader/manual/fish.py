"""Fish completion: one line per command and option."""

from collections.abc import Iterator

from leader.manual.tree import CliCommandSpec, CliOptionSpec, ShellCompletionSource, completion_source

HEAD = r"""# fish completion for leader

# The first column of a table of `leader status` or `leader jobs`, by its heading.
function __leader_names
    set -l words (commandline -opc)
    set -l listing status
    test $argv[1] != JOB; or set listing jobs
    $words[1] $listing --timeout 500ms 2>/dev/null | awk -v table=$argv[1] '
        !NF { inside = 0 }
        inside { print $1 }
        $1 == table { inside = 1 }'
end

# Whether these are the words behind `leader`, and no command has begun behind --.
function __leader_is
    set -l words (commandline -opc)
    set -l last (math 1 + (count $argv))
    not contains -- -- $words; and test (count $words) -ge $last; and test "$words[2..$last]" = "$argv"
end

# Whether a word behind exactly these comes next.
function __leader_ends
    set -l words (commandline -opc)
    test (count $words) -eq (math 1 + (count $argv)); and __leader_is $argv
end

# What a command behind -- takes.
function __leader_command
    set -l words (commandline -opc)
    set -l at (contains -i -- -- $words); or return
    set -e words[1..$at]
    complete -C (string join ' ' -- (string escape -- $words) (commandline -ct))
end

complete -c leader-once -x -s c -d 'a line of a crontab'
complete -c leader -f
complete -c leader -n 'contains -- -- (commandline -opc)' -a '(__leader_command)'
"""


def script(tree: CliCommandSpec) -> str:
    """Render the fish completion script."""
    lines = [*_names(tree, "test (count (commandline -opc)) -eq 1")]
    for group in (command for command in tree.commands if command.commands):
        lines += _names(group, f"__leader_ends {group.name}")
    for command in tree.leaves():
        lines += _words(command)
    return HEAD + "\n".join(lines) + "\n"


def _names(command: CliCommandSpec, condition: str) -> Iterator[str]:
    for one in command.commands:
        yield f"complete -c leader -n '{condition}' -a {one.name} -d {_quoted(one.summary)}"
    yield from (_option(option, condition) for option in command.options)


def _words(command: CliCommandSpec) -> Iterator[str]:
    condition = f"__leader_is {' '.join(command.path[1:])}"
    argument = command.first_argument
    if argument is not None:
        yield f"complete -c leader -n '{condition}'{_value(completion_source(argument.metavar))}"
    yield from (_option(option, condition) for option in command.options)


def _option(option: CliOptionSpec, condition: str) -> str:
    names = "".join(
        f" -l {name[2:]}" if name.startswith("--") else f" -s {name[1:]}" for name in option.names
    )
    value = _option_value(completion_source(option.metavar)) if option.metavar else ""
    return f"complete -c leader -n '{condition}'{names}{value} -d {_quoted(option.help)}"


def _option_value(kind: ShellCompletionSource) -> str:
    """Return the flags that tell fish's `complete` command how to complete an option's value."""
    return " -r -F" if kind.is_file else f" -x{_value(kind)}"


def _value(kind: ShellCompletionSource) -> str:
    if kind.is_file:
        return " -F"
    if kind.names:
        return f" -a '(__leader_names {kind.names})'"
    return f" -a '{' '.join(kind.choices)}'" if kind.choices else ""


def _quoted(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"
