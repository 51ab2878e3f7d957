"""Rules for ways to prevent overlapping runs: `flock`, whose lock is local, and skips that lose work."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import NamedTuple

from leader.api.job_settings import LOCK
from leader.base.shell_parser import SimpleShellCommand
from leader.doctor.cron.finding import INFO, WARNING, CrontabFinding
from leader.jobs.crontab.crontab_file import CrontabFile
from leader.jobs.crontab.guarded_lines import (
    WRAPPERS,
    ParsedShellLine,
    command_name,
    program_name,
    simple_commands,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

# These match flock's options, joined by spaces. Source: flock(1).
GIVES_UP = re.compile(r"(?:^| )(?:-[a-z]*[nw]|--(?:nb|nonblock|wait|timeout))")
SUCCEEDS_ON_CONFLICT = re.compile(r"(?:^| )(?:-[a-z]*E ?|--conflict-exit-code[ =])0(?: |$)")
IS_NOT_EXCLUSIVE = re.compile(r"(?:^| )(?:-[a-z]*[su]|--(?:shared|unlock))")
LOCAL_LOCK = "the lock is local, so after a hand-over a second copy can start on another node"
PATH_WORD = re.compile(r"""[^\s"';&|()<>]+""")

LARAVEL_SCHEDULER = re.compile(r"""\bartisan["']?\s+["']?schedule:run\b""")
LOST_TASKS = "Laravel starts only the tasks of the current minute, so those of a skipped run are lost"
LARAVEL_REMEDY = "let the runs overlap, and use withoutOverlapping() on the slow tasks"


class _Flock(NamedTuple):
    options: str
    path: str
    """The lock file; empty if it is unknown."""


def find_flock_lines(files: Iterable[CrontabFile]) -> Iterator[tuple[str, str]]:
    """Yield the file name and text of each line that mentions flock, except comments."""
    for file in files:
        lines = (line for line in file.text.split("\n") if not line.lstrip().startswith("#"))
        yield from ((file.name, line) for line in lines if "flock" in line)


def check_skipped_scheduler(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report a framework's scheduler whose runs the guard skips, unless cron would skip them anyway."""
    for line in crontab.guarded if crontab.host.cron.starts_overlapping_runs else ():
        skips = any(job.prevents_overlap for job in line.once_jobs)
        if skips and LARAVEL_SCHEDULER.search(line.entry.line):
            summary = "schedule:run is skipped while one of its tasks is still running"
            yield CrontabFinding(
                INFO, "crontab-skipped-tasks", line.entry.number, summary, LOST_TASKS, LARAVEL_REMEDY
            )


def check_flock(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report `flock` in the line of a job under `leader once`."""
    shared_words = _shared_words(crontab)
    for line in crontab.guarded:
        if line.script is None or not line.once_jobs:
            continue
        findings = [
            finding
            for script in line.script.all_scripts()
            for command, _ in simple_commands(script.tree)
            if (finding := _check_command(line, script, command, shared_words))
        ]
        yield from sorted(findings, key=lambda finding: finding.severity is INFO)[:1]


def _shared_words(crontab: ParsedCrontab) -> set[str]:
    """Return the words that occur in the flock lines of several jobs, which include shared lock files."""
    texts: dict[object, str] = defaultdict(str)
    for line in crontab.lines:
        if "flock" in line.entry.line:
            job = tuple(job.names for job in line.once_jobs) or line.entry.number
            texts[job] += f" {line.entry.line}"
    own_lines = {line.entry.line for line in crontab.lines}
    texts |= {
        text: text
        for name, text in crontab.host.flock_lines
        if name != crontab.name and text not in own_lines
    }
    counts = Counter(*set(PATH_WORD.findall(text)) for text in texts.values())
    return {word for word, count in counts.items() if count > 1}


def _check_command(
    line: CrontabLine, script: ParsedShellLine, command: SimpleShellCommand, shared_words: set[str]
) -> CrontabFinding | None:
    flock = _parse_flock(script, command)
    if flock is None or IS_NOT_EXCLUSIVE.search(flock.options):
        return None
    is_shared = bool(flock.path) and shared_words.issuperset(PATH_WORD.findall(flock.path))
    hides_conflict = SUCCEEDS_ON_CONFLICT.search(flock.options) or "||" in script.text.text
    fails = GIVES_UP.search(flock.options) and not hides_conflict
    setting = "LEADER_OVERLAP=skip at the start of the command" if line.job else "leader once --overlap skip"
    severity, remedy = WARNING, f"replace flock with {setting}"
    if is_shared:
        setting = "LEADER_LOCK=NAME" if line.job else "leader once --lock NAME (LEADER_LOCK)"
        remedy = f"use {setting} with one name for all these jobs; keep flock only against unguarded programs"
    if not line.job and _wraps_guard(script, command):
        summary = "flock is outside the guard, and keeps the leader from calling it while a run is active"
        impact = "the other nodes then report a missed run"
        if is_shared:
            remedy += ", and then inside the guard"
    elif all(job.settings[LOCK] if is_shared else job.prevents_overlap for job in line.once_jobs):
        return None  # the guard prevents overlaps, so this lock is against other programs
    elif is_shared:
        severity, summary = INFO, f"another job shares the lock {flock.path}"
        impact = "a local lock keeps them apart only on one node, so they can overlap after a hand-over"
    elif fails:
        summary = "flock fails while the previous run is active"
        impact = f"the skipped run raises an alert; and {LOCAL_LOCK}"
    else:
        severity, summary, impact = INFO, "flock prevents overlapping runs only on one node", LOCAL_LOCK
        remedy = f"if it is meant to prevent them, use {setting}"
    if not is_shared and LARAVEL_SCHEDULER.search(line.entry.line):
        impact, remedy = LOST_TASKS, f"remove flock, {LARAVEL_REMEDY}"
    return CrontabFinding(severity, "crontab-flock", line.entry.number, summary, impact, remedy)


def _parse_flock(script: ParsedShellLine, command: SimpleShellCommand) -> _Flock | None:
    """Return the `flock` that a command runs, or None if it runs none."""
    call = script.calls.get(id(command))
    # A flock after `leader once --` is found in the nested script instead.
    words = call.before if call else command.words
    names = [program_name(word) for word in words]
    if command_name(command) not in WRAPPERS or "flock" not in names:
        return None
    arguments = [word.text for word in words[names.index("flock") + 1 :]]
    options = list(takewhile(re.compile(r"-.+|[\d.]+").fullmatch, arguments))
    paths = arguments[len(options) :]
    if options and not paths:  # a file descriptor, as in `(flock 9; job) 9>FILE`
        redirection = rf"""\b{re.escape(options[-1])}[<>]+\s*["']?({PATH_WORD.pattern})"""
        paths = re.findall(redirection, script.text.text)
    return _Flock(" ".join(options), paths[0] if paths else "")


def _wraps_guard(script: ParsedShellLine, command: SimpleShellCommand) -> bool:
    call, inner = script.calls.get(id(command)), script.nested.get(id(command))
    if call:
        return call.name == "once"
    return inner is not None and any(nested.name == "once" for _, nested in inner.all_calls())


RULES = (check_flock, check_skipped_scheduler)
