"""Check a crontab for problems that affect `leader`.

This module decodes the file and runs all rules over it: first cron syntax (`cron_file_rules.py`), then
commands (`cron_call_rules.py`), then the scheduling rules defined here.
"""

import codecs
import os
import sys
from collections.abc import Collection, Iterator
from dataclasses import replace
from pathlib import Path

from leader.cron.dialects import ANACRON, CronDialect, schedules_overlap
from leader.cron.guarded_lines import GUARDS, ShellScript, program_name
from leader.cron.host import MAX_CRONTAB_BYTES
from leader.cron.parser import CronHost, CrontabLine, JobIndex, ParsedCrontab
from leader.cron.shell_parser import CommandList, SimpleCommand, TextEdit
from leader.cron.syntax import parse_crontab
from leader.doctor import DoctorFinding, FindingSeverity, cron_call_rules, cron_file_rules
from leader.doctor.cron_problem import CrontabProblem, apply_edits
from leader.errors import UsageError

STDIN = "-"


def check_file(path: str, elections: Collection[str], host: CronHost) -> list[DoctorFinding]:
    """Check a crontab file, or standard input for `-`.

    Election names are not checked if `elections` is empty.

    Raises:
        UsageError: the file is unreadable or too large.
    """
    try:
        with sys.stdin.buffer if path == STDIN else Path(path).open("rb") as file:
            content, status = (
                file.read(MAX_CRONTAB_BYTES + 1),
                None if path == STDIN else os.fstat(file.fileno()),
            )
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
        raise UsageError(f"the crontab {path} cannot be read ({why}): specify a readable file") from None
    if len(content) > MAX_CRONTAB_BYTES:
        raise UsageError(
            f"{path} has more than {MAX_CRONTAB_BYTES // 1_000_000} MB, too large for a crontab: "
            "specify another file"
        )
    text, encoding = decode(content, host.cron, path)
    return check_text("stdin" if path == STDIN else path, text, elections, host, status, encoding)


def check_text(
    name: str,
    text: str,
    elections: Collection[str],
    host: CronHost,
    status: os.stat_result | None = None,
    encoding: tuple[CrontabProblem, ...] = (),
) -> list[DoctorFinding]:
    """Check the text of a crontab, reporting each kind of problem at most once per line."""
    if name.endswith("anacrontab"):
        host = replace(host, cron=ANACRON)
    has_users = _has_users(name, text, host)
    crontab = ParsedCrontab(
        name, text, has_users, host, elections, "" if has_users else _owner(name, host), status
    )
    found: dict[tuple[str, int], CrontabProblem] = {}
    for problem in (*encoding, *_problems(crontab)):
        found.setdefault((problem.code, problem.number), problem)
    edits: dict[int, list[TextEdit]] = {}
    for problem in found.values():
        edits.setdefault(problem.number, []).extend(problem.edits)
    lines = text.split("\n")
    return [
        _to_finding(name, problem, lines[problem.number - 1], edits[problem.number])
        for problem in found.values()
    ]


def decode(content: bytes, cron: CronDialect, name: str) -> tuple[str, tuple[CrontabProblem, ...]]:
    """Decode a crontab and return its text with any problems in how the file was saved."""
    remedy = "save it as UTF-8 without a byte-order mark, with LF at line ends"

    def problem(number: int, what: str, why: str, how: str = "") -> CrontabProblem:
        return CrontabProblem(FindingSeverity.CRITICAL, "crontab-encoding", number, what, why, remedy + how)

    for mark, encoding in ((codecs.BOM_UTF16_LE, "utf-16-le"), (codecs.BOM_UTF16_BE, "utf-16-be")):
        if content.startswith(mark):
            text = content[len(mark) :].decode(encoding, errors="replace").replace("\r\n", "\n")
            return text, (problem(0, "it is saved as UTF-16", f"{cron.name} cannot read that"),)
    problems = []
    if content.startswith(codecs.BOM_UTF8):
        content = content.removeprefix(codecs.BOM_UTF8)
        why = f"{cron.name} treats it as part of the line"
        problems.append(problem(1, "it starts with a byte-order mark", why))
    if b"\r\n" in content:
        number = content[: content.index(b"\r\n")].count(b"\n") + 1
        why = "cron keeps the CR in each command and blank line"
        problems.append(problem(number, "its lines end with CR LF", why, f": sed -i 's/\\r$//' {name}"))
        content = content.replace(b"\r\n", b"\n")
    return content.decode(errors="replace"), tuple(problems)


def _problems(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Run all rules in order; for a file that does not use `leader`, report only that fact."""
    for rule in RULES if crontab.uses_leader else (check_unguarded,):
        yield from rule(crontab)


def _to_finding(name: str, problem: CrontabProblem, line: str, edits: list[TextEdit]) -> DoctorFinding:
    """Convert a problem to a finding; the suggested line includes the fixes for all its problems."""
    where = f"{name}:{problem.number}" if problem.number else name
    remedy = (
        f"{problem.remedy}write line {problem.number} as: {apply_edits(line, edits)}"
        if problem.edits
        else problem.remedy
    )
    return DoctorFinding(problem.severity, problem.code, f"{where}: {problem.what}", problem.why, remedy)


def _has_users(name: str, text: str, host: CronHost) -> bool:
    """Guess whether the crontab has a user column, from its path or else from its entries."""
    path = Path(name)
    if path.parent.name == "cron.d" or name == "/etc/crontab":
        return True
    if name == "stdin" or _is_spooled(path):
        return False
    for entry in parse_crontab(text, host.cron, has_users=True).entries:
        after = entry.line[entry.start :]
        is_program = after[:1] == "-" or host.has_program(
            entry.user, entry.settings.get("PATH", host.cron.path)
        )
        if host.is_user(entry.user) and not is_program:
            return True
    return False


def _is_spooled(path: Path) -> bool:
    """Return whether the path is in cron's spool directory of per-user crontabs."""
    return "crontabs" in path.parts or path.parent == Path("/var/spool/cron")


def _owner(name: str, host: CronHost) -> str:
    path = Path(name)
    return path.name if _is_spooled(path) and host.is_user(path.name) else ""


WARNING, INFO = FindingSeverity.WARNING, FindingSeverity.INFO
SILENT = {
    *("true", ":", "exit", "false", "cd", "mail", "mailx", "sendmail", "logger", "systemd-cat", "test", "["),
}
DEFAULT_GAP_MS = 45_000


def check_reboot_jobs(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report `@reboot` jobs that do not wait for leadership."""
    for line in crontab.calling:
        names = [call.name for _, call in line.calls if call.name in GUARDS]
        waits = "sleep" in line.entry.line or {"run", "wait"} & set(names)
        if line.entry.schedule is None and names and not waits:
            what, why = (
                f"leader {names[0]} at @reboot",
                "no node leads when it has just booted, so the job runs nowhere",
            )
            remedy = "use leader run -- COMMAND, which waits to lead"
            yield CrontabProblem(WARNING, "crontab-reboot", line.entry.number, what, why, remedy)


def check_random_minutes(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report guarded jobs that may start in a different minute on each node."""
    for line in crontab.guarded:
        is_random = "~" in line.entry.line[: line.entry.user_at]
        is_late = crontab.host.cron.supports_random and line.entry.settings.get("RANDOM_DELAY", "0") != "0"
        if is_random or is_late:
            what = "a ~ in the schedule" if is_random else "RANDOM_DELAY applies to this line"
            why = "cronie picks a different minute on each node, so a scheduled run may find no leader"
            if is_random and not crontab.host.cron.supports_random:
                why = f"{crontab.host.cron.name} reads only the number before it; {why}"
            yield CrontabProblem(
                WARNING, "crontab-minutes", line.entry.number, what, why, "use the same minute on all nodes"
            )


def check_duplicate_jobs(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report simultaneous lines that share a job name; the same line may appear in several files."""
    known: JobIndex = {} if crontab.host.jobs is None else crontab.host.jobs
    for line in crontab.lines:
        for key, gap_ms, edits in _jobs(line):
            before = known.setdefault(key, [])
            others = [
                f"line {entry.number}" if name == crontab.name else f"{name}, line {entry.number}"
                for name, entry, gap in before
                if (
                    entry.number != line.entry.number
                    if name == crontab.name
                    else entry.line != line.entry.line
                )
                and schedules_overlap(entry.schedule, line.entry.schedule, max(gap, gap_ms))
            ]
            before.append((crontab.name, line.entry, gap_ms))
            if others:
                what = f"this is the same job as in {others[0]}, at the same time"
                why = "only one of the two runs each time"
                remedy = "" if edits else "name it at the start of the line: LEADER_JOB=NAME COMMAND"
                yield CrontabProblem(WARNING, "crontab-same-job", line.entry.number, what, why, remedy, edits)


def _jobs(line: CrontabLine) -> Iterator[tuple[tuple[str, ...], int, tuple[TextEdit, ...]]]:
    """Yield the identity and gap of each job in a line, with edits that would rename the job."""
    if line.job:
        if line.job.error:
            return
        yield (*line.job.names, line.job.values.get("--election", ""), line.entry.user), DEFAULT_GAP_MS, ()
        return
    for script, call in line.calls:
        if call.name == "once" and call.parsed.names:
            word = next(word for word in call.own_arguments if word.text == call.parsed.names[0])
            edit = script.text.insert_after(word.end, f"-{line.entry.number}")
            gap_ms = call.gap_ms or DEFAULT_GAP_MS
            yield (call.parsed.names[0], call.election), gap_ms, (edit,)


def check_unguarded(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report unguarded entries in a crontab that also has guarded ones."""
    others = [line for line in crontab.lines if not line.is_guarded]
    if not others:
        return
    what = f"{_numbers(others)} without is-leader, run or once"
    remedy = "leave them if they belong on every node; else put leader is-leader && before the command"
    if len(others) > 1 and crontab.host.cron.supports_shell:
        remedy += f", or all of them into a file of their own below SHELL={crontab.host.once_shell}"
    yield CrontabProblem(
        INFO, "crontab-unguarded", others[0].entry.number, what, "these run on every node", remedy
    )


def check_mailed_output(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report the lines whose output cron sends by mail."""
    mailing = [
        line
        for line in crontab.calling
        if line.script and line.entry.settings.get("MAILTO") != "" and _prints(line.script, line.script.tree)
    ]
    if mailing:
        number = mailing[0].entry.number
        what, why = (
            f"cron mails the output of {_numbers(mailing)}",
            "without a mail system on each node it is lost",
        )
        remedy = f'redirect it (>>FILE, | logger), or put this above line {number}: MAILTO=""'
        yield CrontabProblem(INFO, "crontab-mailed", number, what, why, remedy)


def _numbers(lines: list[CrontabLine]) -> str:
    numbers = ", ".join(str(line.entry.number) for line in lines)
    return f"line {numbers}" if len(lines) == 1 else f"lines {numbers}"


def _prints(script: ShellScript, commands: CommandList) -> bool:
    """Return whether any command's output goes to cron without redirection."""
    for step in commands.pipelines:
        last = step.parts[-1]
        if any(redirect.startswith((">", "1>", "&>")) for redirect in last.redirects):
            continue
        if not isinstance(last, SimpleCommand):
            if any(_prints(script, each) for each in last.lists):
                return True
            continue
        inside, call = script.nested.get(id(last)), script.calls.get(id(last))
        if inside:
            if _prints(inside, inside.tree):
                return True
        elif (
            last.words
            and (call is None or call.name not in GUARDS)
            and program_name(last.words[0]) not in SILENT
        ):
            return True
    return False


RULES = (
    *cron_file_rules.RULES,
    *cron_call_rules.RULES,
    *(check_reboot_jobs, check_random_minutes, check_duplicate_jobs, check_unguarded, check_mailed_output),
)
"""In the order in which each line's findings are reported."""
