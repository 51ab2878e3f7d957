"""Find the `leader` calls in a shell line, and the commands that escape their guard.

Commands after `--` or quoted after `-c` are parsed recursively. The line is then simulated twice, on a leader
and on a follower. A command that follows a guard in the same list and runs on both is unguarded.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise

from leader.cron.shell_parser import Compound, NotRead, Pipeline, Sequel, Simple, Text, Word, parse, unquote
from leader.durations import parse_duration_ms

COMMANDS = ("is-leader", "run", "once", "wait", "fence", "status", "health", "jobs", "history")
OTHER_COMMANDS = (
    *("setup", "redis", "agent", "top", "step-down", "pause", "resume", "doctor"),
    *("quorum", "forget", "config", "demo", "help"),
)
STARTING = ("run", "once", "fence")
SHELLS = {"sh", "bash", "dash", "ash", "ksh", "zsh"}
LINE_TAKERS = {"su", "runuser", "sg", "flock", "script"}
"""Other programs that take a shell line with -c, which need not be their first option."""

USER_CHANGERS = {"su", "sudo", "doas", "runuser", "setpriv"}
WRAPPERS = USER_CHANGERS | {
    *("env", "nice", "ionice", "nohup", "setsid", "timeout", "flock", "time", "command", "exec", "chronic"),
    *("cronic", "systemd-cat", "systemd-inhibit", "chrt", "taskset", "stdbuf", "busybox"),
}
"""Programs that run the command that follows them."""

ASSIGNMENT = re.compile(r"[A-Za-z_]\w*=")
DEEPEST = 8


@dataclass(frozen=True)
class Said:
    """The arguments of a `leader` call, as parsed by that command, without the wrapped command."""

    names: tuple[str, ...] = ()
    """The job or election name, including an implied default election."""
    values: Mapping[str, str] = field(default_factory=dict)
    """Option values by option name; a flag has an empty value."""
    refusal: str = ""
    """The usage error that makes the call fail on every node; empty if the call is valid."""

    wants_shell: bool = False
    """Whether the error is that the wrapped command begins with shell syntax or a builtin."""

    shell: str = ""
    """The full path of the shell that `leader-once` gives the line to."""


Understands = Callable[[str, Sequence[str]], Said]


@dataclass(frozen=True)
class LeaderCall:
    """An invocation of `leader` in a shell line, with its subcommand and arguments."""

    before: tuple[Word, ...]
    program: Word
    command: Word
    arguments: tuple[Word, ...]
    end: int
    """The end offset of the enclosing command list."""

    said: Said = Said()

    @property
    def name(self) -> str:
        """The subcommand, such as `once`."""
        return self.command.text

    @property
    def is_known(self) -> bool:
        """Whether `leader` has such a command."""
        return self.name in COMMANDS

    @cached_property
    def is_started(self) -> bool:
        """Whether `leader` is certainly executed, rather than being an argument of another program."""
        programs = [name_of(word) for word in self.before if "=" not in word.text]
        return not programs or programs[0] in WRAPPERS

    @property
    def election(self) -> str:
        """The name of the election that the call uses."""
        if self.name == "once":
            return self.said.values.get("--election", "default")
        return (*self.said.names, "default")[0]

    @property
    def gap_ms(self) -> int:
        """The value of --gap; 0 if it is absent or depends on shell expansion."""
        try:
            return parse_duration_ms(self.said.values.get("--gap", ""))
        except ValueError:
            return 0

    @property
    def own(self) -> tuple[Word, ...]:
        """The arguments before `--`."""
        return self.arguments[: self._dashes]

    @property
    def dashes(self) -> Word | None:
        """The `--` before the wrapped command, if any."""
        return next(iter(self.arguments[self._dashes :]), None)

    @property
    def started(self) -> tuple[Word, ...]:
        """The wrapped command after `--`."""
        return self.arguments[self._dashes + 1 :]

    def words_of(self, option: str) -> tuple[Word, ...]:
        """Return the one or two words that hold an option and its value."""
        at = next(at for at, word in enumerate(self.own) if word.text.partition("=")[0] == option)
        return self.own[at : at + 1] if "=" in self.own[at].text else self.own[at : at + 2]

    @cached_property
    def _dashes(self) -> int:
        return next((at for at, word in enumerate(self.arguments) if word.text == "--"), len(self.arguments))


@dataclass
class Script:
    """A parsed shell line with its `leader` calls and nested shell lines."""

    text: Text
    tree: Sequel
    quote: str = ""
    """The quote character around this line, if it is nested in another."""
    stops_on_error: bool = False
    unread: list[tuple[str, str]] = field(default_factory=list)
    """Nested lines that could not be parsed, as (shell name or "", line)."""
    calls: dict[int, LeaderCall] = field(default_factory=dict)
    inside: dict[int, "Script"] = field(default_factory=dict)
    """Keyed by the `id()` of the command, as is `calls`."""

    def all_calls(self) -> Iterator[tuple["Script", LeaderCall]]:
        """Yield every `leader` call, including nested ones, with the script that contains it."""
        for simple, _ in simples(self.tree):
            if id(simple) in self.calls:
                yield self, self.calls[id(simple)]
            if id(simple) in self.inside:
                yield from self.inside[id(simple)].all_calls()

    def all_unread(self) -> Iterator[tuple[str, str]]:
        """Yield the shell name and text of every nested line that could not be parsed."""
        yield from self.unread
        for inner in self.inside.values():
            yield from inner.all_unread()


def read_script(text: Text, understands: Understands, *, is_dash: bool) -> Script:
    """Parse a shell line, including its `leader` calls and nested lines.

    Raises:
        ShellSyntaxError: the line cannot be parsed.
    """
    script = Script(text, parse(text.text, is_dash=is_dash))
    _look_inside(script, understands, is_dash=is_dash, depth=0)
    return script


def simples(tree: Sequel) -> Iterator[tuple[Simple, int]]:
    """Yield all simple commands recursively, each with the end offset of its command list."""
    for step in tree.steps:
        for part in step.parts:
            if isinstance(part, Simple):
                yield part, tree.end
            else:
                for each in part.lists:
                    yield from simples(each)


def name_of(word: Word) -> str:
    """Return a program's name without its directory."""
    return word.text.rpartition("/")[2]


def _look_inside(script: Script, understands: Understands, *, is_dash: bool, depth: int) -> None:
    for simple, end in simples(script.tree):
        call = _call(simple.words, end, understands)
        if call:
            script.calls[id(simple)] = call
        inner = None
        if call and call.started:
            alone = Pipeline([Simple(list(call.started))], is_negated=False, pipes=[])
            inner = Script(script.text, Sequel([alone], call.started[-1].end), script.quote)
        elif line := _line_in(simple.words, call):
            inner = _quoted(script.text, line, simple.words, is_dash=is_dash)
            if inner is None and not line.is_expanded:
                shells = [name_of(word) for word in simple.words if name_of(word) in SHELLS]
                script.unread.append(((*shells, "")[0], line.text))
        if inner and depth < DEEPEST:
            script.inside[id(simple)] = inner
            _look_inside(inner, understands, is_dash=is_dash, depth=depth + 1)


def _call(words: list[Word], end: int, understands: Understands) -> LeaderCall | None:
    """Find a `leader` call; an unknown subcommand counts only if `leader` is clearly the program."""
    named = [at for at, word in enumerate(words[:-1]) if name_of(word) == "leader"]
    program = next((at for at, word in enumerate(words) if "=" not in word.text), 0)
    at = next((at for at in named if words[at + 1].text in COMMANDS), program if program in named else None)
    if at is None or not words[at + 1].text[:1].isalpha() or words[at + 1].text in OTHER_COMMANDS:
        return None
    call = LeaderCall(tuple(words[:at]), words[at], words[at + 1], tuple(words[at + 2 :]), end)
    if not call.is_known:
        return call
    said = understands(call.name, [word.text for word in call.arguments])
    first = [word for word in call.started[:1] if not ASSIGNMENT.match(word.raw)]
    is_plain = not any(word.is_expanded for word in (*call.own, *first))
    return replace(
        call, said=said if is_plain and call.is_started else replace(said, refusal="", wants_shell=False)
    )


def _line_in(words: list[Word], call: LeaderCall | None) -> Word | None:
    """Return the argument of -c if it is a shell line."""
    if call:
        words = list(call.own) if call.name == "once" else []
        return next((line for word, line in pairwise(words) if word.text == "-c"), None)
    at = next((at for at, word in enumerate(words) if name_of(word) in SHELLS | LINE_TAKERS), len(words))
    for before, word, line in zip(words[at:], words[at + 1 :], words[at + 2 :], strict=False):
        if word.text[:1] == "-" and word.text[:2] != "--":
            if "c" in word.text:
                return line
        elif name_of(words[at]) in SHELLS and before.text[-1:] != "o":
            return None  # a script's name; the word after -o is an option name
    return None


def _quoted(text: Text, line: Word, words: list[Word], *, is_dash: bool) -> Script | None:
    """Parse a quoted word as a nested shell line; return None on a syntax error."""
    within = unquote(text, line.start, line.end)
    stops = any(word.text[:1] == "-" and "e" in word.text for word in words if word.end <= line.start)
    try:
        return Script(within, parse(within.text, is_dash=is_dash), line.raw[:1], stops)
    except NotRead:
        return None


GUARDS = ("is-leader", "run", "once", "wait")
OK, FAILED = frozenset({0}), frozenset({1})
EITHER = OK | FAILED
NEVER = frozenset[int]()
"""No exit code: the command never returns, so nothing after it runs."""

ENDINGS = {"true": OK, ":": OK, "false": FAILED, "exit": NEVER, "exec": NEVER, "return": NEVER}
HARMLESS = {
    *ENDINGS,
    *("cd", "set", "export", "umask", "sleep", "test", "[", "[[", ".", "source", "wait", "shift"),
}
FILTERS = {"logger", "systemd-cat", "tee", "cat", "ts", "grep", "egrep", "sed", "awk", "sort", "head", "tail"}
"""Programs that do nothing when their piped input is empty."""


@dataclass(frozen=True)
class Loose:
    """A guard that does not cover all the commands that follow it."""

    script: Script
    call: LeaderCall
    step: Pipeline
    later: tuple[Pipeline, ...]
    """The pipelines after the guard in the same list."""

    sign: str
    """The operator that ends the guard's effect."""

    is_next: bool
    """Whether that operator directly follows the guard."""


def loose_ends(script: Script) -> Iterator[Loose]:
    """Yield each guard that is followed by a command that runs on every node."""
    on_leader, on_others = _Run(leads=True), _Run(leads=False)
    on_leader.script(script)
    on_others.script(script)
    yield from _in_script(script, on_leader.ran & on_others.ran)


def _in_script(script: Script, ran: set[int]) -> Iterator[Loose]:
    if not script.stops_on_error:
        yield from _in_sequel(script, script.tree, ran)
    for inner in script.inside.values():
        yield from _in_script(inner, ran)


def _in_sequel(script: Script, sequel: Sequel, ran: set[int]) -> Iterator[Loose]:
    """Yield the first incomplete guard of each command list."""
    steps = sequel.steps
    for compound in (part for step in steps for part in step.parts if isinstance(part, Compound)):
        for each in compound.lists:
            yield from _in_sequel(script, each, ran)
    are_loose = [any(_matters(script, simple, ran) for simple in _simples(step.parts)) for step in steps]
    last = max((at for at, is_loose in enumerate(are_loose) if is_loose), default=-1)
    for at, step in enumerate(steps):
        for call, piped in _guards(script, step):
            if any(_matters(script, simple, ran, is_piped=call.name != "is-leader") for simple in piped):
                first, sign = at + 1, "|"
            elif last > at:
                first = are_loose.index(True, at + 1)
                sign = steps[first - 1].operator
            else:
                continue
            later = tuple(steps[at + 1 :])
            if not any(
                "$?" in word.raw for other in later for one in _simples(other.parts) for word in one.words
            ):
                yield Loose(script, call, step, later, sign, is_next=first == at + 1)
            return  # a line that uses $? checks the result itself


def _guards(script: Script, step: Pipeline) -> Iterator[tuple[LeaderCall, list[Simple]]]:
    """Yield the guards in a pipeline, each with the commands that read its output.

    A leadership check followed by `||` is inverted on purpose, so it is skipped.
    """
    for at, part in enumerate(step.parts):
        call = script.calls.get(id(part))
        is_turned = step.operator == "||" and call and call.name not in ("run", "once")
        if call and call.name in GUARDS and call.is_started and not is_turned:
            yield call, _simples(step.parts[at + 1 :])


def _matters(script: Script, simple: Simple, ran: set[int], *, is_piped: bool = False) -> bool:
    """Return whether a command runs on all nodes and has an effect."""
    programs = [word for word in simple.words if "=" not in word.text]
    if id(simple) not in ran or id(simple) in script.calls or not programs:
        return False
    says_nothing = name_of(programs[0]) in FILTERS or any(word.text == "-E" for word in programs)
    return programs[0].text not in HARMLESS and not (is_piped and says_nothing)


def _simples(parts: Sequence[Simple | Compound]) -> list[Simple]:
    return [simple for simple, _ in simples(Sequel([Pipeline(list(parts), is_negated=False, pipes=[])]))]


class _Run:
    """Simulate a shell line on a leader or a follower, collecting in `ran` the commands that may run.

    Each method returns the set of possible exit codes, with 1 representing any failure.
    """

    def __init__(self, *, leads: bool) -> None:
        self._leads = leads
        self.ran: set[int] = set()

    def script(self, script: Script) -> frozenset[int]:
        """Simulate a line in its own shell, so that `exit` ends only this line."""
        return self._sequel(script, script.tree) or EITHER

    def _sequel(self, script: Script, sequel: Sequel) -> frozenset[int]:
        codes, operator = OK, ";"
        for step in sequel.steps:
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

    def _step(self, script: Script, step: Pipeline) -> frozenset[int]:
        codes = NEVER
        for part in step.parts:
            codes = self._part(script, part)
        if len(step.parts) > 1:
            codes = codes or EITHER  # each runs in a shell of its own
        return frozenset(1 - code for code in codes) if step.is_negated else codes

    def _part(self, script: Script, part: Simple | Compound) -> frozenset[int]:
        if isinstance(part, Simple):
            return self._simple(script, part)
        if part.kind == "if":
            return self._if(script, part.lists)
        codes = [self._sequel(script, each) for each in part.lists]
        if part.kind == "{":
            return codes[0]
        return codes[0] or EITHER if part.kind == "(" else EITHER

    def _if(self, script: Script, lists: list[Sequel]) -> frozenset[int]:
        """Simulate alternating conditions and branches, with an optional final `else` branch."""
        if not lists:
            return OK
        if len(lists) == 1:
            return self._sequel(script, lists[0])
        asked = self._sequel(script, lists[0])
        yes = self._sequel(script, lists[1]) if asked >= OK else NEVER
        return yes | (self._if(script, lists[2:]) if asked >= FAILED else NEVER)

    def _simple(self, script: Script, simple: Simple) -> frozenset[int]:
        self.ran.add(id(simple))
        call, inside = script.calls.get(id(simple)), script.inside.get(id(simple))
        if call:
            return self._call(call, inside)
        if inside:
            return self.script(inside)
        programs = [word for word in simple.words if "=" not in word.text]
        return ENDINGS.get(name_of(programs[0]), EITHER) if programs else OK

    def _call(self, call: LeaderCall, inside: Script | None) -> frozenset[int]:
        if call.said.refusal or not call.is_known:
            return FAILED
        values = call.said.values
        if call.name not in GUARDS or self._leads or "--any" in values:
            if inside:
                self.script(inside)
            return OK if call.name in ("is-leader", "wait") and "--any" not in values else EITHER
        if call.name == "once":
            return OK if values.get("--skipped-exit", "0") == "0" else FAILED
        return FAILED if call.name == "is-leader" or "--timeout" in values else NEVER
