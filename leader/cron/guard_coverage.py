"""Find the commands of a shell line that escape their guard.

The line is simulated twice, on a leader and on a follower. A command that follows a guard in the same list
and runs on both is unguarded.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from leader.cron.guarded_lines import GUARDS, LeaderInvocation, ShellScript, program_name, simple_commands
from leader.cron.shell_parser import CommandList, CompoundCommand, ShellPipeline, SimpleCommand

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
