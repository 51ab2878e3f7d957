"""Find the `leader` calls in a shell line, and the commands that escape their guard.

Commands after `--` or quoted after `-c` are parsed recursively. The line is then simulated twice, on a leader
and on a follower. A command that follows a guard in the same list and runs on both is unguarded.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise

from leader.cron.shell_parser import (
    CommandList,
    CompoundCommand,
    ShellPipeline,
    ShellSyntaxError,
    ShellToken,
    SimpleCommand,
    SourceMappedText,
    parse,
    unquote,
)
from leader.durations import parse_duration_ms

COMMANDS = ("is-leader", "run", "once", "wait", "fence", "status", "health", "jobs", "history")
OTHER_COMMANDS = (
    *("setup", "redis", "agent", "top", "step-down", "pause", "resume", "doctor"),
    *("quorum", "forget", "config", "demo", "help"),
)
WRAPPING_COMMANDS = ("run", "once", "fence")
SHELLS = {"sh", "bash", "dash", "ash", "ksh", "zsh"}
SHELL_LAUNCHERS = {"su", "runuser", "sg", "flock", "script"}
"""Other programs that take a shell line with -c, which need not be their first option."""

USER_CHANGERS = {"su", "sudo", "doas", "runuser", "setpriv"}
WRAPPERS = USER_CHANGERS | {
    *("env", "nice", "ionice", "nohup", "setsid", "timeout", "flock", "time", "command", "exec", "chronic"),
    *("cronic", "systemd-cat", "systemd-inhibit", "chrt", "taskset", "stdbuf", "busybox"),
}
"""Programs that run the command that follows them."""

ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
MAX_DEPTH = 8


@dataclass(frozen=True)
class GuardArguments:
    """The arguments of a `leader` call, as parsed by that command, without the wrapped command."""

    names: tuple[str, ...] = ()
    """The job or election name, including an implied default election."""
    values: Mapping[str, str] = field(default_factory=dict)
    """Option values by option name; a flag has an empty value."""
    error: str = ""
    """The usage error that makes the call fail on every node; empty if the call is valid."""

    needs_shell: bool = False
    """Whether the error is that the wrapped command begins with shell syntax or a builtin."""

    shell: str = ""
    """The full path of the shell that `leader-once` gives the line to."""


CallResolver = Callable[[str, Sequence[str]], GuardArguments]


@dataclass(frozen=True)
class LeaderInvocation:
    """An invocation of `leader` in a shell line, with its subcommand and arguments."""

    before: tuple[ShellToken, ...]
    program: ShellToken
    command: ShellToken
    arguments: tuple[ShellToken, ...]
    end: int
    """The end offset of the enclosing command list."""

    parsed: GuardArguments = GuardArguments()

    @property
    def name(self) -> str:
        """The subcommand, such as `once`."""
        return self.command.text

    @property
    def is_known(self) -> bool:
        """Whether `leader` has such a command."""
        return self.name in COMMANDS

    @cached_property
    def is_executed(self) -> bool:
        """Whether `leader` is certainly executed, rather than being an argument of another program."""
        programs = [program_name(word) for word in self.before if "=" not in word.text]
        return not programs or programs[0] in WRAPPERS

    @property
    def election(self) -> str:
        """The name of the election that the call uses."""
        if self.name == "once":
            return self.parsed.values.get("--election", "default")
        return (*self.parsed.names, "default")[0]

    @property
    def gap_ms(self) -> int:
        """The value of --gap; 0 if it is absent or depends on shell expansion."""
        try:
            return parse_duration_ms(self.parsed.values.get("--gap", ""))
        except ValueError:
            return 0

    @property
    def own_arguments(self) -> tuple[ShellToken, ...]:
        """The arguments before `--`."""
        return self.arguments[: self._dashes]

    @property
    def dashes(self) -> ShellToken | None:
        """The `--` before the wrapped command, if any."""
        return next(iter(self.arguments[self._dashes :]), None)

    @property
    def wrapped_command(self) -> tuple[ShellToken, ...]:
        """The wrapped command after `--`."""
        return self.arguments[self._dashes + 1 :]

    def option_words(self, option: str) -> tuple[ShellToken, ...]:
        """Return the one or two words that hold an option and its value."""
        at = next(at for at, word in enumerate(self.own_arguments) if word.text.partition("=")[0] == option)
        return (
            self.own_arguments[at : at + 1]
            if "=" in self.own_arguments[at].text
            else self.own_arguments[at : at + 2]
        )

    @cached_property
    def _dashes(self) -> int:
        return next((at for at, word in enumerate(self.arguments) if word.text == "--"), len(self.arguments))


@dataclass
class ShellScript:
    """A parsed shell line with its `leader` calls and nested shell lines."""

    text: SourceMappedText
    tree: CommandList
    quote: str = ""
    """The quote character around this line, if it is nested in another."""
    stops_on_error: bool = False
    unparsed: list[tuple[str, str]] = field(default_factory=list)
    """Nested lines that could not be parsed, as (shell name or "", line)."""
    calls: dict[int, LeaderInvocation] = field(default_factory=dict)
    nested: dict[int, "ShellScript"] = field(default_factory=dict)
    """Keyed by the `id()` of the command, as is `calls`."""

    def all_calls(self) -> Iterator[tuple["ShellScript", LeaderInvocation]]:
        """Yield every `leader` call, including nested ones, with the script that contains it."""
        for simple, _ in simple_commands(self.tree):
            if id(simple) in self.calls:
                yield self, self.calls[id(simple)]
            if id(simple) in self.nested:
                yield from self.nested[id(simple)].all_calls()

    def all_unparsed(self) -> Iterator[tuple[str, str]]:
        """Yield the shell name and text of every nested line that could not be parsed."""
        yield from self.unparsed
        for inner in self.nested.values():
            yield from inner.all_unparsed()


def parse_script(text: SourceMappedText, resolve: CallResolver, *, is_dash: bool) -> ShellScript:
    """Parse a shell line, including its `leader` calls and nested lines.

    Raises:
        ShellSyntaxError: the line cannot be parsed.
    """
    script = ShellScript(text, parse(text.text, is_dash=is_dash))
    _parse_nested(script, resolve, is_dash=is_dash, depth=0)
    return script


def simple_commands(tree: CommandList) -> Iterator[tuple[SimpleCommand, int]]:
    """Yield all simple commands recursively, each with the end offset of its command list."""
    for step in tree.pipelines:
        for part in step.parts:
            if isinstance(part, SimpleCommand):
                yield part, tree.end
            else:
                for each in part.lists:
                    yield from simple_commands(each)


def program_name(word: ShellToken) -> str:
    """Return a program's name without its directory."""
    return word.text.rpartition("/")[2]


def _parse_nested(script: ShellScript, resolve: CallResolver, *, is_dash: bool, depth: int) -> None:
    for simple, end in simple_commands(script.tree):
        call = _call(simple.words, end, resolve)
        if call:
            script.calls[id(simple)] = call
        inner = None
        if call and call.wrapped_command:
            alone = ShellPipeline([SimpleCommand(list(call.wrapped_command))], is_negated=False, pipes=[])
            inner = ShellScript(script.text, CommandList([alone], call.wrapped_command[-1].end), script.quote)
        elif line := _line_in(simple.words, call):
            inner = _quoted(script.text, line, simple.words, is_dash=is_dash)
            if inner is None and not line.is_expanded:
                shells = [program_name(word) for word in simple.words if program_name(word) in SHELLS]
                script.unparsed.append(((*shells, "")[0], line.text))
        if inner and depth < MAX_DEPTH:
            script.nested[id(simple)] = inner
            _parse_nested(inner, resolve, is_dash=is_dash, depth=depth + 1)


def _call(words: list[ShellToken], end: int, resolve: CallResolver) -> LeaderInvocation | None:
    """Find a `leader` call; an unknown subcommand counts only if `leader` is clearly the program."""
    named = [at for at, word in enumerate(words[:-1]) if program_name(word) == "leader"]
    program = next((at for at, word in enumerate(words) if "=" not in word.text), 0)
    at = next((at for at in named if words[at + 1].text in COMMANDS), program if program in named else None)
    if at is None or not words[at + 1].text[:1].isalpha() or words[at + 1].text in OTHER_COMMANDS:
        return None
    call = LeaderInvocation(tuple(words[:at]), words[at], words[at + 1], tuple(words[at + 2 :]), end)
    if not call.is_known:
        return call
    parsed = resolve(call.name, [word.text for word in call.arguments])
    first = [word for word in call.wrapped_command[:1] if not ASSIGNMENT.match(word.raw)]
    is_plain = not any(word.is_expanded for word in (*call.own_arguments, *first))
    return replace(
        call, parsed=parsed if is_plain and call.is_executed else replace(parsed, error="", needs_shell=False)
    )


def _line_in(words: list[ShellToken], call: LeaderInvocation | None) -> ShellToken | None:
    """Return the argument of -c if it is a shell line."""
    if call:
        words = list(call.own_arguments) if call.name == "once" else []
        return next((line for word, line in pairwise(words) if word.text == "-c"), None)
    at = next(
        (at for at, word in enumerate(words) if program_name(word) in SHELLS | SHELL_LAUNCHERS), len(words)
    )
    for before, word, line in zip(words[at:], words[at + 1 :], words[at + 2 :], strict=False):
        if word.text[:1] == "-" and word.text[:2] != "--":
            if "c" in word.text:
                return line
        elif program_name(words[at]) in SHELLS and before.text[-1:] != "o":
            return None  # a script's name; the word after -o is an option name
    return None


def _quoted(
    text: SourceMappedText, line: ShellToken, words: list[ShellToken], *, is_dash: bool
) -> ShellScript | None:
    """Parse a quoted word as a nested shell line; return None on a syntax error."""
    within = unquote(text, line.start, line.end)
    stops = any(word.text[:1] == "-" and "e" in word.text for word in words if word.end <= line.start)
    try:
        return ShellScript(within, parse(within.text, is_dash=is_dash), line.raw[:1], stops)
    except ShellSyntaxError:
        return None


GUARDS = ("is-leader", "run", "once", "wait")
OK, FAILED = frozenset({0}), frozenset({1})
EITHER = OK | FAILED
NEVER = frozenset[int]()
"""No exit code: the command never returns, so nothing after it runs."""

KNOWN_EXIT_CODES = {"true": OK, ":": OK, "false": FAILED, "exit": NEVER, "exec": NEVER, "return": NEVER}
HARMLESS = {
    *KNOWN_EXIT_CODES,
    *("cd", "set", "export", "umask", "sleep", "test", "[", "[[", ".", "source", "wait", "shift"),
}
FILTERS = {"logger", "systemd-cat", "tee", "cat", "ts", "grep", "egrep", "sed", "awk", "sort", "head", "tail"}
"""Programs that do nothing when their piped input is empty."""


@dataclass(frozen=True)
class IncompleteGuard:
    """A guard that does not cover all the commands that follow it."""

    script: ShellScript
    call: LeaderInvocation
    step: ShellPipeline
    later: tuple[ShellPipeline, ...]
    """The pipelines after the guard in the same list."""

    operator: str
    """The operator that ends the guard's effect."""

    is_next: bool
    """Whether that operator directly follows the guard."""


def find_incomplete_guards(script: ShellScript) -> Iterator[IncompleteGuard]:
    """Yield each guard that is followed by a command that runs on every node."""
    on_leader, on_follower = _ShellSimulator(leads=True), _ShellSimulator(leads=False)
    on_leader.script(script)
    on_follower.script(script)
    yield from _in_script(script, on_leader.ran & on_follower.ran)


def _in_script(script: ShellScript, ran: set[int]) -> Iterator[IncompleteGuard]:
    if not script.stops_on_error:
        yield from _in_command_list(script, script.tree, ran)
    for inner in script.nested.values():
        yield from _in_script(inner, ran)


def _in_command_list(script: ShellScript, commands: CommandList, ran: set[int]) -> Iterator[IncompleteGuard]:
    """Yield the first incomplete guard of each command list."""
    steps = commands.pipelines
    for compound in (part for step in steps for part in step.parts if isinstance(part, CompoundCommand)):
        for each in compound.lists:
            yield from _in_command_list(script, each, ran)
    are_unguarded = [
        any(_has_unguarded_effect(script, simple, ran) for simple in _simple_commands(step.parts))
        for step in steps
    ]
    last = max((at for at, is_unguarded in enumerate(are_unguarded) if is_unguarded), default=-1)
    for at, step in enumerate(steps):
        for call, piped in _guards(script, step):
            if any(
                _has_unguarded_effect(script, simple, ran, is_piped=call.name != "is-leader")
                for simple in piped
            ):
                first, operator = at + 1, "|"
            elif last > at:
                first = are_unguarded.index(True, at + 1)
                operator = steps[first - 1].operator
            else:
                continue
            later = tuple(steps[at + 1 :])
            if not any(
                "$?" in word.raw
                for other in later
                for one in _simple_commands(other.parts)
                for word in one.words
            ):
                yield IncompleteGuard(script, call, step, later, operator, is_next=first == at + 1)
            return  # a line that uses $? checks the result itself


def _guards(
    script: ShellScript, step: ShellPipeline
) -> Iterator[tuple[LeaderInvocation, list[SimpleCommand]]]:
    """Yield the guards in a pipeline, each with the commands that read its output.

    A leadership check followed by `||` is inverted on purpose, so it is skipped.
    """
    for at, part in enumerate(step.parts):
        call = script.calls.get(id(part))
        is_inverted = step.operator == "||" and call and call.name not in ("run", "once")
        if call and call.name in GUARDS and call.is_executed and not is_inverted:
            yield call, _simple_commands(step.parts[at + 1 :])


def _has_unguarded_effect(
    script: ShellScript, simple: SimpleCommand, ran: set[int], *, is_piped: bool = False
) -> bool:
    """Return whether a command runs on all nodes and has an effect."""
    programs = [word for word in simple.words if "=" not in word.text]
    if id(simple) not in ran or id(simple) in script.calls or not programs:
        return False
    is_silent = program_name(programs[0]) in FILTERS or any(word.text == "-E" for word in programs)
    return programs[0].text not in HARMLESS and not (is_piped and is_silent)


def _simple_commands(parts: Sequence[SimpleCommand | CompoundCommand]) -> list[SimpleCommand]:
    return [
        simple
        for simple, _ in simple_commands(
            CommandList([ShellPipeline(list(parts), is_negated=False, pipes=[])])
        )
    ]


class _ShellSimulator:
    """Simulate a shell line on a leader or a follower, collecting in `ran` the commands that may run.

    Each method returns the set of possible exit codes, with 1 representing any failure.
    """

    def __init__(self, *, leads: bool) -> None:
        self._leads = leads
        self.ran: set[int] = set()

    def script(self, script: ShellScript) -> frozenset[int]:
        """Simulate a line in its own shell, so that `exit` ends only this line."""
        return self._command_list(script, script.tree) or EITHER

    def _command_list(self, script: ShellScript, commands: CommandList) -> frozenset[int]:
        codes, operator = OK, ";"
        for step in commands.pipelines:
            if operator not in ("&&", "||"):
                codes = self._step(script, step)
            elif (wanted := OK if operator == "&&" else FAILED) <= codes:
                codes = (codes - wanted) | self._step(script, step)
            operator = step.operator
            if operator == "&":
                codes = OK
            if not codes and operator not in ("&&", "||"):
                return NEVER
        return codes

    def _step(self, script: ShellScript, step: ShellPipeline) -> frozenset[int]:
        codes = NEVER
        for part in step.parts:
            codes = self._part(script, part)
        if len(step.parts) > 1:
            codes = codes or EITHER  # each runs in a shell of its own
        return frozenset(1 - code for code in codes) if step.is_negated else codes

    def _part(self, script: ShellScript, part: SimpleCommand | CompoundCommand) -> frozenset[int]:
        if isinstance(part, SimpleCommand):
            return self._simple(script, part)
        if part.kind == "if":
            return self._if(script, part.lists)
        codes = [self._command_list(script, each) for each in part.lists]
        if part.kind == "{":
            return codes[0]
        return codes[0] or EITHER if part.kind == "(" else EITHER

    def _if(self, script: ShellScript, lists: list[CommandList]) -> frozenset[int]:
        """Simulate alternating conditions and branches, with an optional final `else` branch."""
        if not lists:
            return OK
        if len(lists) == 1:
            return self._command_list(script, lists[0])
        condition = self._command_list(script, lists[0])
        yes = self._command_list(script, lists[1]) if condition >= OK else NEVER
        return yes | (self._if(script, lists[2:]) if condition >= FAILED else NEVER)

    def _simple(self, script: ShellScript, simple: SimpleCommand) -> frozenset[int]:
        self.ran.add(id(simple))
        call, inside = script.calls.get(id(simple)), script.nested.get(id(simple))
        if call:
            return self._call(call, inside)
        if inside:
            return self.script(inside)
        programs = [word for word in simple.words if "=" not in word.text]
        return KNOWN_EXIT_CODES.get(program_name(programs[0]), EITHER) if programs else OK

    def _call(self, call: LeaderInvocation, inside: ShellScript | None) -> frozenset[int]:
        if call.parsed.error or not call.is_known:
            return FAILED
        values = call.parsed.values
        if call.name not in GUARDS or self._leads or "--any" in values:
            if inside:
                self.script(inside)
            return OK if call.name in ("is-leader", "wait") and "--any" not in values else EITHER
        if call.name == "once":
            return OK if values.get("--skipped-exit", "0") == "0" else FAILED
        return FAILED if call.name == "is-leader" or "--timeout" in values else NEVER
