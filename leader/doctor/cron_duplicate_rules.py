"""Rules for crontab lines that share a job name, within one file or across files."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from leader.base.durations import MINUTE_MS
from leader.base.paths import choose_client_socket
from leader.base.shell_parser import TextEdit
from leader.cron.acceptance import ignores_malformed_file, malformed_lines
from leader.cron.crontab_file import CrontabFile
from leader.cron.dialects import CronDialect, schedules_overlap
from leader.cron.guarded_lines import command_name, simple_commands
from leader.cron.ownership import crontab_owner
from leader.cron.parser import CrontabLine, IndexedJobLine, JobIndex, ParsedCrontab
from leader.doctor.cron_problem import CRITICAL, WARNING, CrontabProblem
from leader.doctor.cron_result_rules import TESTS

CODE = "crontab-same-job"
RENAME = "give it its own name at the start of the line: LEADER_JOB=NAME COMMAND"


def check_duplicate_jobs(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report lines that seem to share a job name by mistake.

    One job may have several lines on purpose, such as a full backup on Sundays and a small one on other days.
    So lines at different times are reported only if both their files and their commands differ.
    """
    index: JobIndex = {} if crontab.host.jobs is None or _is_ignored(crontab) else crontab.host.jobs
    for line in crontab.guarded:
        entry = replace(line.entry, user=line.entry.user or crontab.owner)
        always_claims = crontab.host.may_claim(entry.user) and not _is_conditional(line)
        for key, gap_ms, edits in _jobs(line, entry.user):
            indexed = IndexedJobLine(crontab.name, entry, gap_ms, tuple(_command_words(line)), always_claims)
            earlier = index.setdefault(key, [])
            if problem := _find_conflict(indexed, earlier, crontab.host.cron):
                yield replace(problem, remedy=problem.remedy + ("" if edits else RENAME), edits=edits)
            # A warning does not end the search, so thousands of copies would all be compared with each other.
            is_warning = problem is not None and problem.severity is WARNING
            if not (is_warning and any(_has_same_effect(indexed, other) for other in earlier)):
                earlier.append(indexed)


def _find_conflict(
    line: IndexedJobLine, earlier: Sequence[IndexedJobLine], cron: CronDialect
) -> CrontabProblem | None:
    """Return the most serious conflict with an earlier line. The caller completes its remedy."""
    number, warning = line.entry.number, None
    for other in earlier:
        if _is_same_line(line, other):
            continue
        if _compete(line, other, cron):
            summary = f"{_location(other, line)} has the same job name and time, but another command"
            impact = "each run starts only one of the two commands, by chance"
            remedy = "delete the old line if a deploy has left it behind; to run both, "
            return CrontabProblem(CRITICAL, CODE, number, summary, impact, remedy)
        warning = warning or _check_pair(line, other)
    return warning


def _compete(line: IndexedJobLine, other: IndexedJobLine, cron: CronDialect) -> bool:
    """Return whether two different commands claim the job in the same minute."""
    return (
        line.command != other.command
        and line.always_claims
        and other.always_claims
        and schedules_overlap(line.entry.schedule, other.entry.schedule, MINUTE_MS)
        and line.entry.zone_name(cron) == other.entry.zone_name(cron)
    )


def _check_pair(line: IndexedJobLine, other: IndexedJobLine) -> CrontabProblem | None:
    if schedules_overlap(line.entry.schedule, other.entry.schedule, max(line.gap_ms, other.gap_ms)):
        summary = f"this is the same job as in {_location(other, line)}, at the same time"
        impact = "only one of the two runs each time"
    elif line.file != other.file and line.command != other.command:
        summary = f"{_location(other, line)} has the same job name, but another command"
        impact = "they share one history, so a success of one resolves a failure of the other"
    else:
        return None
    return CrontabProblem(WARNING, CODE, line.entry.number, summary, impact)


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
    if crontab_owner(crontab.name) is None:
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
    commands = (command for command, _ in simple_commands(script.tree))
    before = takewhile(lambda command: id(command) not in script.calls, commands)
    return any(command_name(command) in TESTS for command in before)


def _command_words(line: CrontabLine) -> Iterator[str]:
    """Yield the words and redirections of a line, without its guard, `LEADER_*` settings and comment."""
    if line.script is None:
        yield from line.entry.line[line.entry.start :].split()
        return
    for script in line.script.all_scripts():
        for command, _ in simple_commands(script.tree):
            call = script.calls.get(id(command))  # what it wraps is a script of its own
            words = call.before if call else command.words
            yield from (word.text for word in words if not word.raw.startswith("LEADER_"))
            yield from command.redirects


def _jobs(line: CrontabLine, user: str) -> Iterator[tuple[tuple[str, ...], int, tuple[TextEdit, ...]]]:
    """Yield the identity and gap of each job in a line, and edits that would rename the job.

    The identity includes the socket, since one machine may have agents of several clusters.
    """
    if line.job:
        if not line.job.error:
            key = (*line.job.names, line.job.values["--election"], line.job.values["--socket"])
            yield key if line.assignments.get("LEADER_JOB") else (*key, user), line.job.gap_ms, ()
        return
    for script, call in line.calls:
        if call.name != "once" or not call.parsed.names:
            continue
        word = next(word for word in call.own_arguments if word.text == call.parsed.names[0])
        variables = {**line.entry.settings, **line.assignments}
        key = (word.text, call.election, choose_client_socket(variables, call.parsed.values.get("--socket")))
        if word.is_expanded:  # the name may differ if the variables do
            key = (*key, *variables.values())
        yield key, call.parsed.gap_ms, (script.text.insert_after(word.end, f"-{line.entry.number}"),)


RULES = (check_duplicate_jobs,)
