"""How a crontab rule is declared, and the helpers that the rules share.

    @rule(Scope.GUARDED)
    def check_sudo(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
        if "sudo" in line.entry.line:
            yield DoctorFinding(WARNING, "crontab-sudo", "what is wrong", "what it costs", "what to do")

This rule is called for each guarded line, and its findings get that line's number. The rules of a module run
in the order of their definitions. Its docstring must describe the code for the manual: see
`manual/findings.py`.

The rules' terms, for the line `0 3 * * * nice leader once dump -c 'pg_dump | gzip' && echo ok`:

- A guard restricts a command to the leader. It is either a call of `leader once`, `run`, `is-leader` or
  `wait`, or a `SHELL=/usr/bin/leader-once` above the line, which makes the whole line one job.
- `line.job` has the name and options of that whole-line job. It is None under any other shell, as here.
  `line.once_jobs` has the valid jobs of both leader-once and `leader once`.
- `line.entry` is what cron reads. Its `schedule` is None for `@reboot`, and its `settings` are the variables
  on the lines above. `line.assignments` are the variables at the start of the command.
- `line.script` is the parsed command, or None if it cannot be parsed. A nested script is one that a command
  wraps: `pg_dump | gzip`. `script.quote` is the quote around it, and "" for the line's own script.
- A call is a `leader` command: `call.before` is `nice`, `call.program` is `leader`, `call.name` is `once`,
  and `call.parsed` has its options or its usage error. `line.calls` has each call with its script.
- `script.calls` and `script.nested` give a command's call and nested script, if it has them. Their key is
  `id(command)`, because equal commands may occur twice. Sets of commands hold such IDs too.
- A script is a list of pipelines, whose `parts` are the commands between the pipes. `pipeline.operator` is
  the operator after it, such as `&&`, and `pipeline.start` is that operator's offset.
- A word's `raw` form has its quotes, and its `text` does not.
- A finding's `edits` correct the line. "write line N as: …" is then appended to its remedy, which is
  therefore empty, or ends with a word such as "or ".
- `host.scheduler` is set if `leader cron` replaces the system's cron, as in a container.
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
