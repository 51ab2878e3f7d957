"""How a crontab rule is declared, and the helpers that the rules share.

    @rule(Scope.GUARDED)
    def check_sudo(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
        if "sudo" in line.entry.line:
            yield DoctorFinding(WARNING, "crontab-sudo", "what is wrong", "what it costs", "what to do")

This rule is called for each guarded line, and its findings get that line's number. The rules of a module run
in the order of their definitions.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from enum import StrEnum
from operator import attrgetter
from typing import NamedTuple

from leader.base.plurals import MAX_DETAILED_NAMES, list_names
from leader.base.shell_parser import (
    CompoundShellCommand,
    ShellCommandList,
    ShellPipeline,
    SimpleShellCommand,
    SourceMappedText,
    TextEdit,
)
from leader.doctor import INFO, WARNING, Findings, FindingSeverity
from leader.jobs.crontab.guarded_lines import ParsedShellLine, simple_commands
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

USUAL_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
type ShellCommand = SimpleShellCommand | CompoundShellCommand


class Scope(StrEnum):
    """What a rule is called for. The values name attributes of `ParsedCrontab`."""

    FILE = ""
    """The rule gets only the crontab, and sets the line numbers of its findings itself."""
    SETTINGS = "crontab.settings"
    LINES = "lines"
    CHECKED = "checked_lines"
    CALLING = "calling"
    GUARDED = "guarded"


class Rule(NamedTuple):
    """A lint rule for crontabs."""

    check: Callable[..., Findings]
    scope: Scope
    is_advisory: bool = False
    """Whether it has no critical finding. The agent's scan then skips it, because its CPU time is limited."""
    needs_system_cron: bool = False
    """Whether it is about cron's directories, its mail or lines without a guard. `leader cron` has none."""

    def run(self, crontab: ParsedCrontab) -> Findings:
        """Return the rule's findings about a crontab."""
        if self.scope is Scope.FILE:
            return self.check(crontab)
        items = attrgetter(self.scope)(crontab)
        return (replace(each, number=item.number) for item in items for each in self.check(crontab, item))


def rule(scope: Scope, **properties: bool) -> Callable[[Callable[..., Findings]], Rule]:
    """Turn a function into a `Rule` with these properties."""
    return lambda check: Rule(check, scope, **properties)


def commands_in(*pipelines: ShellPipeline) -> list[SimpleShellCommand]:
    """Return the simple commands of pipelines, including those in braces, loops and conditions."""
    return [command for command, _ in simple_commands(ShellCommandList(list(pipelines)))]


def all_commands(root: ParsedShellLine) -> Iterator[tuple[ParsedShellLine, SimpleShellCommand]]:
    """Yield the simple commands of a script, and then those of its nested scripts, each with its script."""
    return ((script, each) for script in root.all_scripts() for each, _ in simple_commands(script.tree))


def quote_until(text: SourceMappedText, start: int, end: int, quote: str = "'") -> list[TextEdit]:
    r"""Return edits that close at `end` a quote which is open at `start`. Each ' between becomes '\''."""
    inner = (index for index in range(start, end) if text.text[index] == quote)
    return [*(text.replace_range(at, at + 1, "'\\''") for at in inner), text.insert_after(end, quote)]


def missing_program_severity(crontab: ParsedCrontab) -> FindingSeverity:
    """Return the highest severity that does not change the doctor's exit code.

    The application may be deployed after its crontab, or this may be a build machine.
    """
    return WARNING if crontab.host.is_deploy_check else INFO


def format_line_numbers(lines: list[CrontabLine]) -> str:
    """Return a phrase such as `lines 2, 5`."""
    numbers = list_names([str(line.number) for line in lines], MAX_DETAILED_NAMES)
    return f"line {numbers}" if len(lines) == 1 else f"lines {numbers}"
