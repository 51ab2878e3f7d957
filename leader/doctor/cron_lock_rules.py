"""Rules for `flock` in guarded lines. Its lock is local, and the guard knows nothing of it."""

import re
from collections.abc import Iterator
from itertools import takewhile

from leader.base.shell_parser import SimpleShellCommand
from leader.cron.guarded_lines import WRAPPERS, ParsedShellLine, command_name, program_name, simple_commands
from leader.cron.parser import CrontabLine, ParsedCrontab
from leader.doctor.cron_problem import INFO, WARNING, CrontabProblem

# These match flock's options, joined by spaces. Source: flock(1).
GIVES_UP = re.compile(r"(?:^| )(?:-[a-z]*[nw]|--(?:nb|nonblock|wait|timeout))")
SUCCEEDS_ON_CONFLICT = re.compile(r"(?:^| )(?:-[a-z]*E ?|--conflict-exit-code[ =])0(?: |$)")
IS_NOT_EXCLUSIVE = re.compile(r"(?:^| )(?:-[a-z]*[su]|--(?:shared|unlock))")
LOCAL_LOCK = "the lock is local, so after a hand-over a second copy can start on another node"


def check_flock(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report `flock` that is used against overlapping runs of a job under `leader once`."""
    for line in crontab.guarded:
        if line.script is None or not line.once_jobs:
            continue
        problems = [
            problem
            for script in line.script.all_scripts()
            for command, _ in simple_commands(script.tree)
            if (problem := _check_command(line, script, command))
        ]
        yield from sorted(problems, key=lambda problem: problem.severity is INFO)[:1]


def _check_command(
    line: CrontabLine, script: ParsedShellLine, command: SimpleShellCommand
) -> CrontabProblem | None:
    options = _flock_options(script, command)
    if options is None or IS_NOT_EXCLUSIVE.search(options):
        return None
    setting = "LEADER_OVERLAP=skip at the start of the command" if line.job else "leader once --overlap skip"
    severity, remedy = WARNING, f"replace flock with {setting}"
    if not line.job and _wraps_guard(script, command):
        summary = "flock is outside the guard, and keeps the leader from calling it while a run is active"
        impact = "the other nodes then report a missed run"
    elif all(job.skips_overlapping_runs for job in line.once_jobs):
        return None  # the guard prevents overlaps, so this lock is against other programs
    elif (
        GIVES_UP.search(options) and not SUCCEEDS_ON_CONFLICT.search(options) and "||" not in script.text.text
    ):
        summary = "flock fails while the previous run is active"
        impact = f"the skipped run raises an alert; and {LOCAL_LOCK}"
    else:
        severity, summary, impact = INFO, "flock prevents overlapping runs only on one node", LOCAL_LOCK
        remedy = f"if it is meant to prevent them, use {setting}"
    return CrontabProblem(severity, "crontab-flock", line.entry.number, summary, impact, remedy)


def _flock_options(script: ParsedShellLine, command: SimpleShellCommand) -> str | None:
    """Return the options of the `flock` that a command runs, or None if it runs none."""
    call = script.calls.get(id(command))
    # A flock after `leader once --` is found in the nested script instead.
    words = call.before if call else command.words
    names = [program_name(word) for word in words]
    if command_name(command) not in WRAPPERS or "flock" not in names:
        return None
    arguments = (word.text for word in words[names.index("flock") + 1 :])
    return " ".join(takewhile(re.compile(r"-.+|[\d.]+").fullmatch, arguments))


def _wraps_guard(script: ParsedShellLine, command: SimpleShellCommand) -> bool:
    call, inner = script.calls.get(id(command)), script.nested.get(id(command))
    if call:
        return call.name == "once"
    return inner is not None and any(nested.name == "once" for _, nested in inner.all_calls())


RULES = (check_flock,)
