"""Rules for jobs whose recorded exit code does not show whether they succeeded."""

import re
from collections.abc import Iterator
from itertools import takewhile

from leader.cron.guarded_lines import (
    ParsedShellLine,
    command_name,
    simple_commands,
)
from leader.cron.parser import CrontabLine, ParsedCrontab
from leader.cron.shell_parser import (
    CompoundShellCommand,
    ShellCommandList,
    ShellPipeline,
    SimpleShellCommand,
    TextEdit,
)
from leader.doctor.cron_problem import (
    INFO,
    WARNING,
    CrontabProblem,
)

TEXT_SOURCES = {"", "echo", "printf", "date", "yes", "true", "hostname"}
"""Programs before a pipe whose exit code is not the job's result."""
TESTS = {"[", "[[", "test"}
DATE_COMMAND = re.compile(r"[(`/ ](?:date|cal)\b")
LEADING_SETTINGS = re.compile(r"(?:LEADER_\w+=[\w./-]*;?[ \t]+)*")


def check_pipes(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report pipelines that hide the failure of a job."""
    for line in crontab.guarded:
        options = line.entry.line + line.entry.settings.get("SHELLOPTS", "")
        if "pipefail" in options or "PIPESTATUS" in options:
            continue
        for script in _recorded_scripts(line):
            if program := next(_piped_programs(script.tree), ""):
                summary = f"a pipe hides the exit code of {program}"
                impact = "if it fails, the run is still recorded as done, and no alert is sent"
                edits = _enable_pipefail(line) if script is line.script else ()
                remedy = "" if edits else "run the pipeline with bash -o pipefail -c 'LINE'"
                yield CrontabProblem(
                    WARNING, "crontab-pipe", line.entry.number, summary, impact, remedy, edits
                )


def _piped_programs(commands: ShellCommandList) -> Iterator[str]:
    """Yield the programs whose failure a pipe would hide, such as `backup` in `backup | gzip`.

    Trivial programs such as `echo` are skipped. Pipelines that end in grep or head are skipped too: those
    programs may close the pipe early, so the usual fix (`pipefail`) would report false failures.
    """
    for pipeline in commands.pipelines:
        *sources, last = pipeline.parts
        if isinstance(last, CompoundShellCommand):
            for body in last.lists:
                yield from _piped_programs(body)
        elif command_name(last) in ("grep", "head"):
            continue
        for command, _ in simple_commands(
            ShellCommandList([ShellPipeline(sources, is_negated=False, pipes=[])])
        ):
            if command_name(command) not in TEXT_SOURCES:
                yield command_name(command)


def _enable_pipefail(line: CrontabLine) -> tuple[TextEdit, ...]:
    """Return an edit that turns on the shell's `pipefail` option in a crontab line.

    The option goes after the leading LEADER_* assignments, which must stay at the start of the line.
    Return no edit if such a variable also appears later in the line.
    """
    settings = LEADING_SETTINGS.match(line.entry.line, line.entry.start)
    if settings is None or "LEADER_" in line.entry.line[settings.end() :]:
        return ()
    shell = "" if line.interpreter in ("bash", "ksh", "zsh") else "LEADER_SHELL=/bin/bash; "
    return (TextEdit(settings.end(), settings.end(), f"{shell}set -o pipefail; "),)


def check_conditions(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report lines of the form `TEST && job`, which count as failed runs whenever the test is false.

    A test of the date, for example, is regularly false without anything being wrong.
    """
    for line in crontab.guarded:
        for script in _recorded_scripts(line):
            tests = list(_final_tests(script.tree))
            date_tests = [test for test in tests if any(DATE_COMMAND.search(word.raw) for word in test.words)]
            number, summary = line.entry.number, "the job exits with 1 whenever its test is false"
            impact = "such a run is recorded as failed, and raises an alert"
            if date_tests:
                edits = tuple(edit for test in date_tests for edit in _exit_if_false(script, test))
                yield CrontabProblem(WARNING, "crontab-condition", number, summary, impact, edits=edits)
            elif tests:
                remedy = "if that is not a failure, write: TEST || exit 0; COMMAND"
                yield CrontabProblem(INFO, "crontab-condition", number, summary, impact, remedy)


def _exit_if_false(script: ParsedShellLine, test: SimpleShellCommand) -> tuple[TextEdit, ...]:
    """Return edits that make a job exit successfully when its precondition `test` is false.

    The failure of an earlier command still makes the job fail.
    """
    text, first = script.text, script.tree.pipelines[0]
    if first.parts[0] is test:
        return (text.replace_range(first.start, first.start + len("&&"), "|| exit 0;"),)
    start, end = test.words[0].start, test.words[-1].end
    return text.replace_range(start, start + 1, "{ " + text.text[start]), text.insert_after(
        end, " || exit 0; }"
    )


def _final_tests(commands: ShellCommandList) -> Iterator[SimpleShellCommand]:
    """Yield the test commands that the last command depends on, such as `[ -f x ]` in `[ -f x ] && job`."""
    for pipeline in takewhile(lambda pipeline: pipeline.operator == "&&", reversed(commands.pipelines[:-1])):
        match pipeline.parts:
            case [SimpleShellCommand() as command] if (
                command_name(command) in TESTS and not pipeline.is_negated
            ):
                yield command


def _recorded_scripts(line: CrontabLine) -> Iterator[ParsedShellLine]:
    """Yield the shell scripts in a crontab line that run under `leader once` or SHELL=leader-once.

    Their exit codes determine whether the job is recorded as successful.
    """
    if line.script and line.job:
        yield from line.script.all_scripts()
    elif line.script:
        for script in line.script.all_scripts():
            for command_id, call in script.calls.items():
                if call.name == "once" and command_id in script.nested:
                    yield from script.nested[command_id].all_scripts()


RULES = (check_pipes, check_conditions)
