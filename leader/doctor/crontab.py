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

from leader.cron.dialects import ANACRON, Cron, meet
from leader.cron.guarded_lines import GUARDS, Script, name_of
from leader.cron.host import LARGEST
from leader.cron.parser import CronHost, Jobs, Line, Sheet
from leader.cron.shell_parser import Edit, Sequel, Simple
from leader.cron.syntax import read
from leader.doctor import Finding, Severity, cron_call_rules, cron_file_rules
from leader.doctor.cron_problem import Fault, corrected
from leader.errors import UsageError

STDIN = "-"


def examine_file(path: str, elections: Collection[str], host: CronHost) -> list[Finding]:
    """Check a crontab file, or standard input for `-`.

    Election names are not checked if `elections` is empty.

    Raises:
        UsageError: the file is unreadable or too large.
    """
    try:
        with sys.stdin.buffer if path == STDIN else Path(path).open("rb") as file:
            content, status = file.read(LARGEST + 1), None if path == STDIN else os.fstat(file.fileno())
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
        raise UsageError(f"the crontab {path} cannot be read ({why}): specify a readable file") from None
    if len(content) > LARGEST:
        raise UsageError(
            f"{path} has more than {LARGEST // 1_000_000} MB, too large for a crontab: specify another file"
        )
    text, encoding = decode(content, host.cron, path)
    return examine("stdin" if path == STDIN else path, text, elections, host, status, encoding)


def examine(
    name: str,
    text: str,
    elections: Collection[str],
    host: CronHost,
    status: os.stat_result | None = None,
    encoding: tuple[Fault, ...] = (),
) -> list[Finding]:
    """Check the text of a crontab, reporting each kind of problem at most once per line."""
    if name.endswith("anacrontab"):
        host = replace(host, cron=ANACRON)
    has_users = _has_users(name, text, host)
    sheet = Sheet(name, text, has_users, host, elections, "" if has_users else _owner(name, host), status)
    found: dict[tuple[str, int], Fault] = {}
    for fault in (*encoding, *_faults(sheet)):
        found.setdefault((fault.code, fault.number), fault)
    edits: dict[int, list[Edit]] = {}
    for fault in found.values():
        edits.setdefault(fault.number, []).extend(fault.edits)
    lines = text.split("\n")
    return [_told(name, fault, lines[fault.number - 1], edits[fault.number]) for fault in found.values()]


def decode(content: bytes, cron: Cron, name: str) -> tuple[str, tuple[Fault, ...]]:
    """Decode a crontab and return its text with any problems in how the file was saved."""
    remedy = "save it as UTF-8 without a byte-order mark, with LF at line ends"

    def fault(number: int, what: str, why: str, how: str = "") -> Fault:
        return Fault(Severity.CRITICAL, "crontab-encoding", number, what, why, remedy + how)

    for mark, encoding in ((codecs.BOM_UTF16_LE, "utf-16-le"), (codecs.BOM_UTF16_BE, "utf-16-be")):
        if content.startswith(mark):
            text = content[len(mark) :].decode(encoding, errors="replace").replace("\r\n", "\n")
            return text, (fault(0, "it is saved as UTF-16", f"{cron.name} cannot read that"),)
    faults = []
    if content.startswith(codecs.BOM_UTF8):
        content = content.removeprefix(codecs.BOM_UTF8)
        why = f"{cron.name} treats it as part of the line"
        faults.append(fault(1, "it starts with a byte-order mark", why))
    if b"\r\n" in content:
        number = content[: content.index(b"\r\n")].count(b"\n") + 1
        why = "cron keeps the CR in each command and blank line"
        faults.append(fault(number, "its lines end with CR LF", why, f": sed -i 's/\\r$//' {name}"))
        content = content.replace(b"\r\n", b"\n")
    return content.decode(errors="replace"), tuple(faults)


def _faults(sheet: Sheet) -> Iterator[Fault]:
    """Run all rules in order; for a file that does not use `leader`, report only that fact."""
    for rule in RULES if sheet.is_ours else (unguarded,):
        yield from rule(sheet)


def _told(name: str, fault: Fault, line: str, edits: list[Edit]) -> Finding:
    """Convert a problem to a finding; the suggested line includes the fixes for all its problems."""
    where = f"{name}:{fault.number}" if fault.number else name
    remedy = (
        f"{fault.remedy}write line {fault.number} as: {corrected(line, edits)}"
        if fault.edits
        else fault.remedy
    )
    return Finding(fault.severity, fault.code, f"{where}: {fault.what}", fault.why, remedy)


def _has_users(name: str, text: str, host: CronHost) -> bool:
    """Guess whether the crontab has a user column, from its path or else from its entries."""
    path = Path(name)
    if path.parent.name == "cron.d" or name == "/etc/crontab":
        return True
    if name == "stdin" or _is_spooled(path):
        return False
    for entry in read(text, host.cron, has_users=True).entries:
        behind = entry.line[entry.start :]
        is_program = behind[:1] == "-" or host.finds(entry.user, entry.settings.get("PATH", host.cron.path))
        if host.is_user(entry.user) and not is_program:
            return True
    return False


def _is_spooled(path: Path) -> bool:
    """Return whether the path is in cron's spool directory of per-user crontabs."""
    return "crontabs" in path.parts or path.parent == Path("/var/spool/cron")


def _owner(name: str, host: CronHost) -> str:
    path = Path(name)
    return path.name if _is_spooled(path) and host.is_user(path.name) else ""


WARNING, INFO = Severity.WARNING, Severity.INFO
SILENT = {
    *("true", ":", "exit", "false", "cd", "mail", "mailx", "sendmail", "logger", "systemd-cat", "test", "["),
}
DEFAULT_GAP_MS = 45_000


def at_boot(sheet: Sheet) -> Iterator[Fault]:
    """Report `@reboot` jobs that do not wait for leadership."""
    for line in sheet.calling:
        names = [call.name for _, call in line.calls if call.name in GUARDS]
        waits = "sleep" in line.entry.line or {"run", "wait"} & set(names)
        if line.entry.schedule is None and names and not waits:
            what, why = (
                f"leader {names[0]} at @reboot",
                "no node leads when it has just booted, so the job runs nowhere",
            )
            remedy = "use leader run -- COMMAND, which waits to lead"
            yield Fault(WARNING, "crontab-reboot", line.entry.number, what, why, remedy)


def minutes_differ(sheet: Sheet) -> Iterator[Fault]:
    """Report guarded jobs that may start in a different minute on each node."""
    for line in sheet.guarded:
        is_random = "~" in line.entry.line[: line.entry.user_at]
        is_late = sheet.host.cron.knows_random and line.entry.settings.get("RANDOM_DELAY", "0") != "0"
        if is_random or is_late:
            what = "a ~ in the schedule" if is_random else "RANDOM_DELAY applies to this line"
            why = "cronie picks a different minute on each node, so a scheduled run may find no leader"
            if is_random and not sheet.host.cron.knows_random:
                why = f"{sheet.host.cron.name} reads only the number before it; {why}"
            yield Fault(
                WARNING, "crontab-minutes", line.entry.number, what, why, "use the same minute on all nodes"
            )


def same_job(sheet: Sheet) -> Iterator[Fault]:
    """Report simultaneous lines that share a job name; the same line may appear in several files."""
    known: Jobs = {} if sheet.host.jobs is None else sheet.host.jobs
    for line in sheet.lines:
        for key, gap_ms, edits in _jobs(line):
            before = known.setdefault(key, [])
            others = [
                f"line {entry.number}" if name == sheet.name else f"{name}, line {entry.number}"
                for name, entry, gap in before
                if (
                    entry.number != line.entry.number if name == sheet.name else entry.line != line.entry.line
                )
                and meet(entry.schedule, line.entry.schedule, max(gap, gap_ms))
            ]
            before.append((sheet.name, line.entry, gap_ms))
            if others:
                what = f"this is the same job as in {others[0]}, at the same time"
                why = "only one of the two runs each time"
                remedy = "" if edits else "name it at the start of the line: LEADER_JOB=NAME COMMAND"
                yield Fault(WARNING, "crontab-same-job", line.entry.number, what, why, remedy, edits)


def _jobs(line: Line) -> Iterator[tuple[tuple[str, ...], int, tuple[Edit, ...]]]:
    """Yield the identity and gap of each job in a line, with edits that would rename the job."""
    if line.job:
        if line.job.refusal:
            return
        yield (*line.job.names, line.job.values.get("--election", ""), line.entry.user), DEFAULT_GAP_MS, ()
        return
    for script, call in line.calls:
        if call.name == "once" and call.said.names:
            word = next(word for word in call.own if word.text == call.said.names[0])
            edit = script.text.behind(word.end, f"-{line.entry.number}")
            gap_ms = call.gap_ms or DEFAULT_GAP_MS
            yield (call.said.names[0], call.election), gap_ms, (edit,)


def unguarded(sheet: Sheet) -> Iterator[Fault]:
    """Report unguarded entries in a crontab that also has guarded ones."""
    others = [line for line in sheet.lines if not line.is_guarded]
    if not others:
        return
    what = f"{_numbers(others)} without is-leader, run or once"
    remedy = "leave them if they belong on every node; else put leader is-leader && before the command"
    if len(others) > 1 and sheet.host.cron.takes_shell:
        remedy += f", or all of them into a file of their own below SHELL={sheet.host.once_shell}"
    yield Fault(INFO, "crontab-unguarded", others[0].entry.number, what, "these run on every node", remedy)


def mailed(sheet: Sheet) -> Iterator[Fault]:
    """Report the lines whose output cron sends by mail."""
    mailing = [
        line
        for line in sheet.calling
        if line.script and line.entry.settings.get("MAILTO") != "" and _prints(line.script, line.script.tree)
    ]
    if mailing:
        number = mailing[0].entry.number
        what, why = (
            f"cron mails the output of {_numbers(mailing)}",
            "without a mail system on each node it is lost",
        )
        remedy = f'redirect it (>>FILE, | logger), or put this above line {number}: MAILTO=""'
        yield Fault(INFO, "crontab-mailed", number, what, why, remedy)


def _numbers(lines: list[Line]) -> str:
    numbers = ", ".join(str(line.entry.number) for line in lines)
    return f"line {numbers}" if len(lines) == 1 else f"lines {numbers}"


def _prints(script: Script, sequel: Sequel) -> bool:
    """Return whether any command's output goes to cron without redirection."""
    for step in sequel.steps:
        last = step.parts[-1]
        if any(redirect.startswith((">", "1>", "&>")) for redirect in last.redirects):
            continue
        if not isinstance(last, Simple):
            if any(_prints(script, each) for each in last.lists):
                return True
            continue
        inside, call = script.inside.get(id(last)), script.calls.get(id(last))
        if inside:
            if _prints(inside, inside.tree):
                return True
        elif (
            last.words and (call is None or call.name not in GUARDS) and name_of(last.words[0]) not in SILENT
        ):
            return True
    return False


RULES = (
    *cron_file_rules.RULES,
    *cron_call_rules.RULES,
    *(at_boot, minutes_differ, same_job, unguarded, mailed),
)
"""In the order in which each line's findings are reported."""
