"""The rule for output files that a follower empties.

In `leader once dump -- pg_dump > FILE`, each node's shell truncates the file before it starts the guard. On
shared storage, a follower whose cron is a little late thus erases what the leader has written. No guard runs
early enough to prevent that, so the line must change.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import takewhile

from leader.base.shell_parser import (
    CompoundShellCommand,
    ShellCommandList,
    SimpleShellCommand,
    TextEdit,
    tokenize,
)
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.call_rules import wrap_in_shell
from leader.doctor.cron.rule import (
    Scope,
    ShellCommand,
    rule,
)
from leader.jobs.crontab.guard_coverage import executed_commands
from leader.jobs.crontab.guarded_lines import (
    GUARDS,
    USER_CHANGERS,
    ParsedLeaderCommand,
    ParsedShellLine,
    command_name,
    program_name,
    simple_commands,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

TRUNCATING_REDIRECT = re.compile(r"(?:\d*>\|?+|&>)(?![>&])(?P<file>.+)")
"""Matches `>FILE`, `2>FILE`, `>|FILE` and `&>FILE`, but not `>>FILE` or `2>&1`."""
BASH_TRUNCATING_REDIRECT = re.compile(r">&(?!\d*-?$)(?P<file>.+)")
"""Under dash, `>& FILE` is a syntax error, which another rule reports."""
STREAM = re.compile(r"/dev/.*|/proc/[^/]+/fd/.*")
"""Targets with no content to lose. A container's jobs write to /proc/1/fd/1."""
LOG_FILE = re.compile(r"(?<![a-z])logs?(?![a-z])|\.(?:err|out)\W*$", re.IGNORECASE)
"""Losing a log is only a warning. Many working crontabs have such a line, and must still deploy."""
APPEND_OPTION = re.compile(r"-[a-z]*a[a-z]*|--append")


@rule(Scope.CALLING)
def check_truncated_files(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a file that gets a guarded job's output, but that every node truncates.

    Finding `crontab-truncates`: A `> FILE` or `tee FILE` is outside the guard, so every node empties the
    file. On shared storage, a node that does not run the job can erase the leader's output.
    """
    # SHELL=leader-once (`line.job`) guards a whole line with its redirections. And the correction of an
    # incomplete guard, as in `leader once a -- x; y > FILE`, moves the file into the job too.
    if line.script is None or line.job or line.incomplete_guards:
        return
    on_follower = executed_commands(line.script, is_leader=False)
    is_dash = crontab.host.is_dash(line.interpreter)
    truncations = (
        (script, command, file)
        for script in line.script.all_scripts()
        for command in _output_commands(script, script.tree, on_follower)
        for file in _truncated_files(command, is_dash=is_dash)
    )
    # One finding is enough. A data file comes before a log, since only its loss is critical.
    for script, command, file in sorted(truncations, key=lambda each: _is_log(each[2]))[:1]:
        summary = f"every node empties {file}, even if it does not run the job"
        impact = "on shared storage, a follower can erase the leader's output"
        edits = _move_inside_guard(line, script, command, is_dash=is_dash)
        remedy = "" if edits else _advice(script, command)
        severity = WARNING if _is_log(file) else CRITICAL
        yield DoctorFinding(severity, "crontab-truncates", summary, impact, remedy, edits)


def _is_log(file: str) -> bool:
    return LOG_FILE.search(file) is not None


def _output_commands(
    script: ParsedShellLine, commands: ShellCommandList, on_follower: set[int]
) -> Iterator[ShellCommand]:
    """Yield the commands that a follower starts, and that pass on a guarded job's output on the leader."""
    for pipeline in commands.pipelines:
        has_job_output = False
        for part in pipeline.parts:
            has_job_output = has_job_output or _contains_job(script, part, on_follower)
            if has_job_output:
                yield part
            for body in part.lists if isinstance(part, CompoundShellCommand) else ():
                yield from _output_commands(script, body, on_follower)


def _contains_job(script: ParsedShellLine, command: ShellCommand, on_follower: set[int]) -> bool:
    """Return whether a follower reaches a guard in this command, and the guard's job is in it too.

    That is so for `leader once …` and `( leader is-leader && job )`, but not for `leader is-leader` alone.
    `on_follower` has the IDs of the commands that a follower runs.
    """
    if isinstance(command, CompoundShellCommand):
        bodies = command.lists
    elif call := script.calls.get(id(command)):  # a `leader` command
        return id(command) in on_follower and _starts_job(call)
    elif inner := script.nested.get(id(command)):  # sh -c 'SCRIPT'
        script, bodies = inner, [inner.tree]
    else:
        return False
    # Inside a group or `sh -c`, even `is-leader` counts, because the job follows it there.
    return any(
        _is_job_guard(script.calls[id(each)])
        if id(each) in script.calls
        else _contains_job(script, each, on_follower)
        for body in bodies
        for each, _ in simple_commands(body)
        if id(each) in on_follower
    )


def _is_job_guard(call: ParsedLeaderCommand) -> bool:
    """Return whether a call is a working guard. A service starts once, and is meant to run on each node."""
    is_exempt = call.parsed.error or {"--force", "--service"} & call.parsed.values.keys()
    return call.name in GUARDS and call.is_executed and not is_exempt


def _starts_job(call: ParsedLeaderCommand) -> bool:
    return call.name in ("once", "run") and _is_job_guard(call)


def _truncated_files(command: ShellCommand, *, is_dash: bool) -> Iterator[str]:
    """Yield the files that a command truncates by a redirection, or as `tee` without `-a`.

    These are a and b in `tee a > b`, and none in `tee -a a >> b 2> /dev/null`.
    """
    patterns = [TRUNCATING_REDIRECT] if is_dash else [TRUNCATING_REDIRECT, BASH_TRUNCATING_REDIRECT]
    matches = (pattern.fullmatch(redirect) for redirect in command.redirects for pattern in patterns)
    files = [match["file"] for match in matches if match]
    if isinstance(command, SimpleShellCommand) and command_name(command) == "tee":
        arguments = [word.text for word in command.words[1:]]
        if not any(map(APPEND_OPTION.fullmatch, arguments)):
            files += [argument for argument in arguments if not argument.startswith("-")]
    return (file for file in files if not STREAM.fullmatch(file))


def _move_inside_guard(
    line: CrontabLine, script: ParsedShellLine, command: ShellCommand, *, is_dash: bool
) -> tuple[TextEdit, ...]:
    """Return edits that move a guard's redirections into its job, unless that could change its meaning.

    `leader once dump -- pg_dump > db.sql` becomes `leader once dump -c 'pg_dump > db.sql'`.
    """
    call = script.calls.get(id(command))
    # The command must itself be `leader once` or `leader run`, and not be in a nested script, where the new
    # quotes would be inside others.
    if call is None or not _starts_job(call) or script is not line.script:
        return ()
    # The parsed redirections have no offsets, so read the command's tokens again, up to the next operator.
    later = (each for each in tokenize(script.text.text, is_dash=is_dash) if each.start > call.program.start)
    tokens = takewhile(lambda token: token.kind != "operator", later)
    # The job is the command after `--`, or else the last argument: the script after -c.
    job_start = (call.wrapped_command or call.arguments[-1:])[0].start
    moved = [token for token in tokens if token.start >= job_start]
    # In `leader once dump > db.sql -- pg_dump`, the redirection precedes the job, and would stay outside.
    moves_all = sum(token.kind == "redirect" for token in moved) == len(command.redirects)
    # After `sudo -u app`, that user would have to open the file.
    changes_user = any(program_name(word) in USER_CHANGERS for word in call.before)
    # In `day=$(date); leader once … > $day.sql`, the job's own shell would not know the variable.
    # Any assignment or command before `leader`, shown by =, ; or &, may have set it.
    has_variable = any(re.search(r"\$[\w{$?]", token.raw) for token in moved)
    needs_variable = has_variable and re.search(r"[=;&]", script.text.text[: call.program.start])
    # `leader run` has no -c, and gets `sh -c`, which may not understand a line that was written for bash.
    needs_other_shell = call.name == "run" and line.interpreter != "sh"
    if not moves_all or changes_user or needs_variable or needs_other_shell:
        return ()
    return wrap_in_shell(script, replace(call, end=moved[-1].end))


def _advice(script: ParsedShellLine, command: ShellCommand) -> str:
    call = script.calls.get(id(command))
    names = {call.name} if call else {each.name for _, each in script.all_calls()}
    form = "leader is-leader && { COMMAND; } > FILE"
    if "once" in names:
        form = "leader once JOB -c 'COMMAND > FILE'"
    elif "run" in names:
        form = "leader run … -- sh -c 'COMMAND > FILE'"
    return f"append to the file, or let only the job open it: {form}"
