"""Rules for crontab lines that share a job name, within one file or across files.

The first call of a job claims the run, and later calls within the job's gap (`--gap`) count as that run and
are skipped. A line's delay is its sleep before the call. `rule.py` explains the other terms.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.paths import choose_client_socket
from leader.base.shell_parser import SimpleShellCommand, TextEdit
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    all_commands,
    commands_in,
    rule,
)
from leader.guards.exit_code_rules import TESTS
from leader.jobs.crontab.acceptance import ignores_malformed_file, malformed_lines
from leader.jobs.crontab.crontab_file import CrontabFile
from leader.jobs.crontab.dialects import CronDialect, fires_within, schedules_overlap
from leader.jobs.crontab.guarded_lines import ASSIGNMENT, command_name, local_commands
from leader.jobs.crontab.parser import CrontabLine, IndexedJobLine, JobIndex, ParsedCrontab

CODE = "crontab-same-job"
RENAME = "give it its own name at the start of the line: LEADER_JOB=NAME COMMAND"
CRON_SETTING = re.compile(r"LEADER_.*|MAILTO|MAILFROM|CONTENT_T\w+|PATH|SHELL|CRON_TZ|RANDOM_DELAY")
"""The variables that say how a command is started, and not what it works on."""
SLEEP_DURATION = re.compile(r"(\d{1,9}(?:\.\d+)?)([smh]?)")
SLEEP_UNITS_MS = {"": 1000, "s": 1000, "m": MINUTE_MS, "h": HOUR_MS}


@rule(Scope.FILE)
def check_duplicate_jobs(crontab: ParsedCrontab) -> Findings:
    """Report lines that seem to share a job name by mistake.

    One job may have several lines on purpose, such as a full backup on Sundays and a small one on other days.
    So lines at different times are reported only if both their files and their commands differ.

    Finding `crontab-same-job`: Two lines have the same job name, probably by mistake. They share one history,
    and if they are due together, only one runs.
    """
    # `host.jobs` collects the jobs of all files that are checked together. A file that cron ignores is
    # compared only with itself.
    index: JobIndex = {} if crontab.host.jobs is None or _is_ignored(crontab) else crontab.host.jobs
    for line in crontab.guarded:
        for key, indexed, edits in _identify_jobs(crontab, line):
            earlier = index.setdefault(key, [])
            if finding := _find_conflict(indexed, earlier, crontab.host.cron):
                remedy = finding.remedy if edits else finding.remedy + RENAME
                yield replace(finding, remedy=remedy, edits=edits, number=line.number)
            # Do not index a copy of an earlier line, or thousands of copies would all be compared with each
            # other. A copy has a conflict, but not one of the two certain ones that end the search early.
            may_be_copy = finding is not None and not (finding.severity is CRITICAL and finding.blocks_start)
            if not (may_be_copy and any(_has_same_effect(indexed, other) for other in earlier)):
                earlier.append(indexed)


def _find_conflict(
    line: IndexedJobLine, earlier: Sequence[IndexedJobLine], cron: CronDialect
) -> DoctorFinding | None:
    """Return the most serious conflict with an earlier line. The caller completes its remedy.

    Two lines that are due together surely lose a run in two cases, which end the search:
    - `leader once a -- x` and `sleep 5; leader once a -- x`: the second call is within the gap of the first.
    - `leader once a -- x` and `leader once a -- y`: only one of the two commands starts.
    """
    found = None
    for other in earlier:
        if _is_same_line(line, other):
            continue
        has_same_delay = line.delay_ms == other.delay_ms
        if not has_same_delay and _calls_overlap(line, other):
            summary = f"despite the sleep, this line and {_location(other, line)} call one job within its gap"
            impact = "the two calls count as one run, so the later one is skipped"
            remedy = "give both lines a gap that is shorter than the time between their calls, or "
            if _are_due_together(line, other, cron):
                return DoctorFinding(CRITICAL, CODE, summary, impact, remedy)
            # The lines are not surely due in the same minute, so a later one may conflict more seriously.
            found = found or DoctorFinding(WARNING, CODE, summary, impact, remedy)
        elif has_same_delay and line.command != other.command and _are_due_together(line, other, cron):
            summary = f"{_location(other, line)} has the same job name and time, but another command"
            impact = "each run starts only one of the two commands, by chance"
            remedy = "delete the old line if a deploy has left it behind; to run both, "
            return DoctorFinding(CRITICAL, CODE, summary, impact, remedy)
        # Keep the first finding, unless a critical one follows.
        if (finding := _lesser_conflict(line, other, cron)) and (not found or finding.severity is CRITICAL):
            found = finding
    return found


def _differing_variable(line: IndexedJobLine, other: IndexedJobLine, cron: CronDialect) -> str:
    """Return a variable, such as TENANT, that can make the same command do different work; or ""."""
    differences = line.entry.variables(cron).items() ^ other.entry.variables(cron).items()
    return min((name for name, _ in differences if not CRON_SETTING.fullmatch(name)), default="")


def _are_due_together(line: IndexedJobLine, other: IndexedJobLine, cron: CronDialect) -> bool:
    """Return whether two lines are due in the same minute, and both then claim the job."""
    return (
        line.always_claims
        and other.always_claims
        and schedules_overlap(line.entry.schedule, other.entry.schedule, MINUTE_MS)
        and line.entry.zone_name(cron) == other.entry.zone_name(cron)
    )


def _calls_overlap(line: IndexedJobLine, other: IndexedJobLine) -> bool:
    """Return whether the calls of two lines can be so close that they count as one run."""
    if line.delay_ms == other.delay_ms:
        return schedules_overlap(line.entry.schedule, other.entry.schedule, max(line.gap_ms, other.gap_ms))
    # Comparing the sleep with the gap is not enough: after `sleep 50`, the other line's call of the next
    # minute is only 10 s away. In each direction, the gap of the later call applies. Calls that are exactly
    # one gap apart overlap too, because their start times vary a little.
    offset_ms = line.delay_ms - other.delay_ms
    return fires_within(
        line.entry.schedule, other.entry.schedule, offset_ms - line.gap_ms, offset_ms + other.gap_ms
    )


def _lesser_conflict(line: IndexedJobLine, other: IndexedJobLine, cron: CronDialect) -> DoctorFinding | None:
    """Report two lines of one job that run at the same time, or have different files and commands."""
    if _calls_overlap(line, other):
        summary = f"this is the same job as in {_location(other, line)}, at the same time"
        impact = "only one of the two runs each time"
        if (name := _differing_variable(line, other, cron)) and _are_due_together(line, other, cron):
            summary += f", but with another {name}"
            return DoctorFinding(CRITICAL, CODE, summary, impact, blocks_start=False)
    elif line.file != other.file and line.command != other.command:
        summary = f"{_location(other, line)} has the same job name, but another command"
        impact = "they share one history, so a success of one resolves a failure of the other"
    else:
        return None
    return DoctorFinding(WARNING, CODE, summary, impact)


def _location(line: IndexedJobLine, seen_from: IndexedJobLine) -> str:
    number = line.entry.number
    return f"line {number}" if line.file == seen_from.file else f"{line.file}, line {number}"


def _is_same_line(line: IndexedJobLine, other: IndexedJobLine) -> bool:
    """Return whether they are one line, or exact copies in two files."""
    first, second = line.entry, other.entry
    if line.file == other.file:
        return first.number == second.number
    return (first.line, first.user, first.settings) == (second.line, second.user, second.settings)


def _has_same_effect(line: IndexedJobLine, other: IndexedJobLine) -> bool:
    return line.entry.schedule == other.entry.schedule and replace(line, entry=other.entry) == other


def _is_ignored(crontab: ParsedCrontab) -> bool:
    """Return whether cron ignores an installed file, whose lines then conflict with no other file's."""
    if crontab.host.owner_of(crontab.name) is None:
        return False
    content = crontab.text.encode(errors="surrogateescape")
    if ignores_malformed_file(crontab.host.cron) and any(malformed_lines(crontab, content)):
        return True
    return not CrontabFile(crontab.name, content, crontab.file).is_accepted(crontab.host)


def _is_conditional(line: CrontabLine) -> bool:
    """Return whether a test comes before the guard. Two such lines may exclude each other."""
    script = line.script
    if line.job or script is None:
        return False
    before = takewhile(lambda command: id(command) not in script.calls, commands_in(*script.tree.pipelines))
    return any(command_name(command) in TESTS for command in before)


def _sleeps_before_guard(line: CrontabLine) -> list[SimpleShellCommand]:
    """Return the `sleep` commands that delay the line's first `leader once`.

    There are none under SHELL=leader-once (`line.job`), which claims the job before any command starts.
    """
    if line.job or line.script is None:
        return []
    scripts = line.script.all_scripts()
    # `script.calls` has the `leader` commands, by the `id()` of the shell command.
    once_ids = {key for script in scripts for key, call in script.calls.items() if call.name == "once"}
    before = takewhile(lambda command: id(command) not in once_ids, local_commands(line.script))
    return [command for command in before if command_name(command) == "sleep"]


def _total_sleep_ms(sleeps: Sequence[SimpleShellCommand]) -> int | None:
    """Return how long these `sleep` commands take, or None if a duration is not literal."""
    total_ms = 0
    for command in sleeps:
        _, *arguments = (word.text for word in command.words if not ASSIGNMENT.match(word.raw))
        for duration in map(SLEEP_DURATION.fullmatch, arguments):
            if duration is None:
                return None
            total_ms += round(float(duration[1]) * SLEEP_UNITS_MS[duration[2]])
    return total_ms


def _command_words(line: CrontabLine, sleeps: Sequence[SimpleShellCommand]) -> Iterator[str]:
    """Yield a line's words and redirections, without its guard, `LEADER_*` settings, comment and `sleeps`.

    So `leader once a -- dump > f` and `LEADER_RETRIES=2 leader once a -c 'dump > f'` have the same command.
    """
    if line.script is None:  # the command could not be parsed
        yield from line.entry.line[line.entry.start :].split()
        return
    for script, command in all_commands(line.script):
        if any(command is sleep for sleep in sleeps):
            continue
        # Of `nice leader once a -- dump`, keep only the words before `leader`. `all_commands` yields the
        # nested script `dump` separately.
        call = script.calls.get(id(command))
        words = call.before if call else command.words
        if nested := script.nested.get(id(command)):  # and likewise the script in `sh -c 'dump'`
            words = [word for word in words if word.text != nested.text.text]
        yield from (word.text for word in words if not word.raw.startswith("LEADER_"))
        yield from command.redirects


def _identify_jobs(
    crontab: ParsedCrontab, line: CrontabLine
) -> Iterator[tuple[tuple[str, ...], IndexedJobLine, tuple[TextEdit, ...]]]:
    """Yield the identity of each job in a line, what to compare it by, and edits that would rename it.

    The identity includes the socket, since one machine may have agents of several clusters.
    """
    entry, sleeps = replace(line.entry, user=line.entry.user or crontab.owner), _sleeps_before_guard(line)
    delay_ms, command = _total_sleep_ms(sleeps), tuple(_command_words(line, sleeps))
    # A line may fail to claim its job if its user is refused, or after a test or a sleep of unknown length.
    always_claims = crontab.host.may_claim(entry.user) and delay_ms is not None and not _is_conditional(line)
    # The 0 stands for the gap, which is set for each job below.
    indexed = IndexedJobLine(crontab.name, entry, 0, delay_ms or 0, command, always_claims)
    if line.job:  # under SHELL=leader-once, the whole line is one job
        if not line.job.error:
            key = (*line.job.names, line.job.values["--election"], line.job.values["--socket"])
            # Two users' lines are one job only if both choose its name.
            key = key if line.assignments.get("LEADER_JOB") else (*key, entry.user)
            yield key, replace(indexed, gap_ms=line.job.gap_ms), ()
        return
    for script, call in line.calls:
        if call.name != "once" or not call.parsed.names:  # an invalid call may have no job name
            continue
        word = next(word for word in call.own_arguments if word.text == call.parsed.names[0])
        variables = {**line.entry.settings, **line.assignments}
        key = (word.text, call.election, choose_client_socket(variables, call.parsed.values.get("--socket")))
        if word.is_expanded:  # `leader once backup-$TENANT` may be another job if the variables differ
            key = (*key, *variables.values())
        rename = script.text.insert_after(word.end, f"-{line.number}")
        yield key, replace(indexed, gap_ms=call.parsed.gap_ms), (rename,)
