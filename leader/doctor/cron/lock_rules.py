"""Rules for ways to prevent overlapping runs: `flock`, whose lock is local, and skips that lose work.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from itertools import takewhile

from leader.api.job_settings import LOCK
from leader.base.shell_parser import SimpleShellCommand
from leader.doctor import (
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    all_commands,
    rule,
)
from leader.jobs.crontab.crontab_file import CrontabFile
from leader.jobs.crontab.guarded_lines import (
    WRAPPERS,
    ParsedShellLine,
    command_name,
    program_name,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

# These match flock's options, joined by spaces. Source: flock(1).
GIVES_UP = re.compile(r"(?:^| )(?:-[a-z]*[nw]|--(?:nb|nonblock|wait|timeout))")
SUCCEEDS_ON_CONFLICT = re.compile(r"(?:^| )(?:-[a-z]*E ?|--conflict-exit-code[ =])0(?: |$)")
IS_NOT_EXCLUSIVE = re.compile(r"(?:^| )(?:-[a-z]*[su]|--(?:shared|unlock))")
OPTION_OR_NUMBER = re.compile(r"-.+|[\d.]+")
"""Matches one argument before the lock file: an option, its value as in `-w 0.5`, or a file descriptor."""
LOCAL_LOCK = "the lock is local, so after a hand-over a second copy can start on another node"
PATH_WORD = re.compile(r"""[^\s"';&|()<>]+""")

LARAVEL_SCHEDULER = re.compile(r"""\bartisan["']?\s+["']?schedule:run\b""")
LOST_TASKS = "Laravel starts only the tasks of the current minute, so those of a skipped run are lost"
LARAVEL_REMEDY = "let the runs overlap, and use withoutOverlapping() on the slow tasks"


def find_flock_lines(files: Iterable[CrontabFile]) -> Iterator[tuple[str, str]]:
    """Yield the file name and text of each line that mentions flock, except comments."""
    for file in files:
        lines = (line for line in file.text.split("\n") if not line.lstrip().startswith("#"))
        yield from ((file.name, line) for line in lines if "flock" in line)


@rule(Scope.FILE, is_advisory=True)
def check_flock(crontab: ParsedCrontab) -> Findings:
    """Report `flock` in the line of a job under `leader once`.

    Finding `crontab-flock`: A `leader once` or `leader-once` job uses `flock`, which locks only one node, so
    runs on two nodes can overlap. As a warning, it also causes false alerts.
    """
    shared_words = _shared_words(crontab)
    for line in crontab.guarded:
        if line.script is None or not line.once_jobs:
            continue
        findings = [
            finding
            for script, command in all_commands(line.script)
            if (finding := _check_flock_command(line, script, command, shared_words))
        ]
        # A line with several flocks gets one finding, a warning if there is any.
        yield from sorted(findings, key=lambda finding: finding.severity is INFO)[:1]


@rule(Scope.GUARDED, is_advisory=True)
def check_skipped_scheduler(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a framework's scheduler whose runs the guard skips, unless cron would skip them anyway.

    Finding `crontab-skipped-tasks`: Laravel's `schedule:run` is skipped while its previous run is active, so
    the tasks of that minute are lost.
    """
    skips = any(job.prevents_overlap for job in line.once_jobs)
    if skips and crontab.host.cron.starts_overlapping_runs and LARAVEL_SCHEDULER.search(line.entry.line):
        summary = "schedule:run is skipped while one of its tasks is still running"
        yield DoctorFinding(INFO, "crontab-skipped-tasks", summary, LOST_TASKS, LARAVEL_REMEDY)


def _shared_words(crontab: ParsedCrontab) -> set[str]:
    """Return the words that occur in the flock lines of several jobs, which include shared lock files.

    The lines of one job count as one text, and so do identical lines in several files, such as a draft and
    its installed copy.
    """
    texts: dict[object, str] = defaultdict(str)
    for line in crontab.lines:
        if "flock" in line.entry.line:
            # A line without a job, such as an unguarded one, counts by itself.
            job = tuple(job.names for job in line.once_jobs) or line.number
            texts[job] += f" {line.entry.line}"
    own_lines = {line.entry.line for line in crontab.lines}
    texts |= {  # the flock lines of the other files that are checked
        text: text
        for name, text in crontab.host.flock_lines
        if name != crontab.name and text not in own_lines
    }
    counts = Counter(*set(PATH_WORD.findall(text)) for text in texts.values())
    return {word for word, count in counts.items() if count > 1}


def _check_flock_command(
    line: CrontabLine, script: ParsedShellLine, command: SimpleShellCommand, shared_words: set[str]
) -> DoctorFinding | None:
    """Judge one `flock`, and name the guard's setting that works across nodes.

    `flock -n /run/a.lock job` keeps a job from overlapping itself, like `LEADER_OVERLAP=skip`. If another job
    has the same file, it keeps the two apart, like `LEADER_LOCK`. It is a warning if it causes false alerts:
    outside the guard, or if it fails on a conflict, as `-n` does without `-E 0` or `|| true`.
    """
    options, path = _parse_flock(script, command) or (None, "")
    if options is None or IS_NOT_EXCLUSIVE.search(options):  # `flock -s` and `flock -u` prevent no overlap
        return None
    # A path such as `$(pwd)/a.lock` has several words, and another job must have them all.
    is_shared = bool(path) and shared_words.issuperset(PATH_WORD.findall(path))
    hides_conflict = SUCCEEDS_ON_CONFLICT.search(options) or "||" in script.text.text
    fails = GIVES_UP.search(options) and not hides_conflict
    # A line under SHELL=leader-once (`line.job`) is configured by variables, and `leader once` by options.
    setting = "LEADER_OVERLAP=skip at the start of the command" if line.job else "leader once --overlap skip"
    severity, remedy = WARNING, f"replace flock with {setting}"
    if is_shared:
        setting = "LEADER_LOCK=NAME" if line.job else "leader once --lock NAME (LEADER_LOCK)"
        remedy = f"use {setting} with one name for all these jobs; keep flock only against unguarded programs"
    if not line.job and _wraps_guard(script, command):  # flock FILE leader once …
        summary = "flock is outside the guard, and keeps the leader from calling it while a run is active"
        impact = "the other nodes then report a missed run"
        if is_shared:
            remedy += ", and then inside the guard"
    # Only a named lock keeps two jobs apart. For a single job, LEADER_OVERLAP is enough.
    elif all(job.settings[LOCK] if is_shared else job.prevents_overlap for job in line.once_jobs):
        return None  # the guard prevents overlaps, so this lock is against other programs
    elif is_shared:
        severity, summary = INFO, f"another job shares the lock {path}"
        impact = "a local lock keeps them apart only on one node, so they can overlap after a hand-over"
    elif fails:
        summary = "flock fails while the previous run is active"
        impact = f"the skipped run raises an alert; and {LOCAL_LOCK}"
    else:
        severity, summary, impact = INFO, "flock prevents overlapping runs only on one node", LOCAL_LOCK
        remedy = f"if it is meant to prevent them, use {setting}"
    # For Laravel's scheduler, skipping is the harm, so the guard's setting would be no better.
    if not is_shared and LARAVEL_SCHEDULER.search(line.entry.line):
        impact, remedy = LOST_TASKS, f"remove flock, {LARAVEL_REMEDY}"
    return DoctorFinding(severity, "crontab-flock", summary, impact, remedy, number=line.number)


def _parse_flock(script: ParsedShellLine, command: SimpleShellCommand) -> tuple[str, str] | None:
    """Return the options and the lock file ("" if unknown) of a command's `flock`, or None if it has none.

    For `nice flock -w 5 /run/a.lock job`, they are "-w 5" and "/run/a.lock".
    """
    # If the command calls `leader`, search only the words before that, as in `flock FILE leader once …`. The
    # flock in `leader once a -- flock FILE job` is in a nested script, which the caller passes separately.
    leader_call = script.calls.get(id(command))
    words = leader_call.before if leader_call else command.words
    names = [program_name(word) for word in words]
    # flock runs only if the command starts with a wrapper: a program that runs its arguments, such as `nice`
    # or flock itself. In `echo flock`, it is only a word.
    if command_name(command) not in WRAPPERS or "flock" not in names:
        return None
    arguments = [word.text for word in words[names.index("flock") + 1 :]]
    options = list(takewhile(OPTION_OR_NUMBER.fullmatch, arguments))
    paths = arguments[len(options) :]
    if options and not paths:  # a file descriptor, as in `(flock 9; job) 9>FILE`
        redirection = rf"""\b{re.escape(options[-1])}[<>]+\s*["']?({PATH_WORD.pattern})"""
        paths = re.findall(redirection, script.text.text)
    return " ".join(options), paths[0] if paths else ""


def _wraps_guard(script: ParsedShellLine, command: SimpleShellCommand) -> bool:
    call, inner = script.calls.get(id(command)), script.nested.get(id(command))
    if call:
        return call.name == "once"
    return inner is not None and any(nested.name == "once" for _, nested in inner.all_calls())
