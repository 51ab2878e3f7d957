"""Rules for the timing, identity and output of crontab jobs."""

from collections.abc import Iterator

from leader.cron.dialects import schedules_overlap
from leader.cron.guarded_lines import GUARDS, ShellScript, program_name
from leader.cron.parser import CrontabLine, JobIndex, ParsedCrontab
from leader.cron.shell_parser import CommandList, SimpleCommand, TextEdit
from leader.doctor import FindingSeverity
from leader.doctor.cron_problem import CrontabProblem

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
            summary, impact = (
                f"leader {names[0]} at @reboot",
                "no node leads when it has just booted, so the job runs nowhere",
            )
            remedy = "use leader run -- COMMAND, which waits to lead"
            yield CrontabProblem(WARNING, "crontab-reboot", line.entry.number, summary, impact, remedy)


def check_random_minutes(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report guarded jobs that may start in a different minute on each node."""
    for line in crontab.guarded:
        is_random = "~" in line.entry.line[: line.entry.user_at]
        is_late = crontab.host.cron.supports_random and line.entry.settings.get("RANDOM_DELAY", "0") != "0"
        if is_random or is_late:
            summary = "a ~ in the schedule" if is_random else "RANDOM_DELAY applies to this line"
            impact = "cronie picks a different minute on each node, so a scheduled run may find no leader"
            if is_random and not crontab.host.cron.supports_random:
                impact = f"{crontab.host.cron.name} reads only the number before it; {impact}"
            yield CrontabProblem(
                WARNING,
                "crontab-minutes",
                line.entry.number,
                summary,
                impact,
                "use the same minute on all nodes",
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
                summary = f"this is the same job as in {others[0]}, at the same time"
                impact = "only one of the two runs each time"
                remedy = "" if edits else "name it at the start of the line: LEADER_JOB=NAME COMMAND"
                yield CrontabProblem(
                    WARNING, "crontab-same-job", line.entry.number, summary, impact, remedy, edits
                )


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
    summary = f"{_numbers(others)} without is-leader, run or once"
    remedy = "leave them if they belong on every node; else put leader is-leader && before the command"
    if len(others) > 1 and crontab.host.cron.supports_shell:
        remedy += f", or all of them into a file of their own below SHELL={crontab.host.once_shell}"
    yield CrontabProblem(
        INFO, "crontab-unguarded", others[0].entry.number, summary, "these run on every node", remedy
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
        summary, impact = (
            f"cron mails the output of {_numbers(mailing)}",
            "without a mail system on each node it is lost",
        )
        remedy = f'redirect it (>>FILE, | logger), or put this above line {number}: MAILTO=""'
        yield CrontabProblem(INFO, "crontab-mailed", number, summary, impact, remedy)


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


RULES = (check_reboot_jobs, check_random_minutes, check_duplicate_jobs, check_unguarded, check_mailed_output)
