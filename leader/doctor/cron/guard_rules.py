"""Rules for `is-leader` lines whose guard takes the job's prefix, or is joined to the job with `||`.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections.abc import Sequence
from itertools import pairwise

from leader.base.shell_parser import ShellPipeline, ShellToken, SimpleShellCommand, TextEdit
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.process_rules import CONTAINER_CLIENTS
from leader.doctor.cron.rule import (
    Scope,
    commands_in,
    quote_until,
    rule,
)
from leader.jobs.crontab.guard_coverage import FILTERS, TESTS, executed_commands, may_start_job
from leader.jobs.crontab.guarded_lines import (
    ASSIGNMENT,
    WRAPPERS,
    ParsedLeaderCommand,
    ParsedShellLine,
    command_name,
    program_name,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

GUARD_SETTING = re.compile(r"(?:LEADER_\w+|PATH|XDG_RUNTIME_DIR)=")
"""The variables that are meant for the guard itself."""
MESSAGES = {"echo", "printf", "logger", "true", ":"}
AND_OPERATOR = re.compile(r"\s*&&\s*")


@rule(Scope.CALLING, is_advisory=True)
def check_guard_prefix(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report lines such as `flock FILE leader is-leader && job`, whose job runs without the prefix.

    Finding `crontab-guard-prefix`: A prefix such as `nice` or `flock FILE` is in front of `leader is-leader`,
    so it applies only to the guard. The job runs without that priority or lock.
    """
    # The correction of an incomplete guard comes first, and changes the same words.
    for script, call in () if line.incomplete_guards else line.calls:
        if call.name != "is-leader" or not call.before:  # `before` has the words in front of `leader`
            continue
        prefix = [word for word in call.before if not GUARD_SETTING.match(word.text)]
        jobs = _leader_only_jobs(script)
        words = [*job.words for job in jobs]
        # If `leader` is only an argument, as in `dotenv leader is-leader`, the wrapper is not a known one.
        names = _prefix_names(prefix) if call.is_executed else _unknown_wrapper(prefix, crontab)
        # In `timeout 5s leader is-leader && timeout 1h job`, each has its own prefix.
        if jobs and (lost := names - _prefix_names(words) - set(map(program_name, words))):
            summary = f"only leader is-leader gets the prefix {', '.join(sorted(lost))}"
            impact = "the job is a command of its own, and runs without it"
            # Only a known wrapper is sure to work in front of the job too.
            edits = _move_prefix(line, script, call, jobs) if call.is_executed else ()
            remedy = "" if edits else "put the prefix before each command that needs it"
            yield DoctorFinding(WARNING, "crontab-guard-prefix", summary, impact, remedy, edits)


def _leader_only_jobs(script: ParsedShellLine) -> list[SimpleShellCommand]:
    """Return the commands that may start a program on the leader, and that a follower skips."""
    only = executed_commands(script, is_leader=True) - executed_commands(script, is_leader=False)
    return [each for each in commands_in(*script.tree.pipelines) if id(each) in only and may_start_job(each)]


def _prefix_names(words: Sequence[ShellToken]) -> set[str]:
    """Return the variables and wrappers among the words, except wrappers that change nothing themselves."""
    variables = {match[0] for word in words if (match := ASSIGNMENT.match(word.raw))}
    return variables | (set(map(program_name, words)) & WRAPPERS) - {"env", "command", "busybox"}


def _unknown_wrapper(prefix: list[ShellToken], crontab: ParsedCrontab) -> set[str]:
    """Return the program in a prefix such as `dotenv -f FILE`, unless it only says where `leader` is.

    That is so for `python -m leader` and `docker exec agent leader`. A user name has a finding of its own.
    """
    name = command_name(SimpleShellCommand(prefix))
    is_exempt = name in {"ssh", *CONTAINER_CLIENTS} or prefix[-1].text == "-m" or crontab.host.is_user(name)
    return set() if is_exempt else {name}


def _move_prefix(
    line: CrontabLine, script: ParsedShellLine, call: ParsedLeaderCommand, jobs: Sequence[SimpleShellCommand]
) -> tuple[TextEdit, ...]:
    """Return edits that move the guard's prefix to its job, or to a shell that runs its several jobs.

    `nice leader is-leader && a | logger` becomes `leader is-leader && nice a | logger`. With `a && b` after
    the guard, it becomes `leader is-leader && nice sh -c 'a && b'`.
    """
    text = script.text
    removals = [
        text.replace_range(word.start, following.start, "")
        for word, following in pairwise((*call.before, call.program))
        if not GUARD_SETTING.match(word.text)
    ]
    # A variable for the guard itself, such as LEADER_SOCKET, stays. The other words are the prefix.
    prefix = "".join(line.entry.line[edit.start : edit.end] for edit in removals)
    program = jobs[0].words[0]
    # A wrapper can start neither a builtin nor an assignment.
    is_program = not ASSIGNMENT.match(program.raw) and program.text not in ("exec", ".", "source")
    # Filters such as `logger` only process the first job's output, and do not need the prefix.
    if is_program and all(command_name(job) in FILTERS for job in jobs[1:]):
        return *removals, text.insert_after(program.start, prefix)
    operator = AND_OPERATOR.match(text.text, (call.command, *call.arguments)[-1].end)
    # The new quotes start after the guard's `&&`. They cannot be added inside other quotes, and must not take
    # in a second `leader` command.
    if not operator or script.quote or len(line.calls) > 1:
        return ()
    opening = text.insert_after(operator.end(), f"{prefix}{line.interpreter} -c '")
    return *removals, opening, *quote_until(text, operator.end(), call.end)


@rule(Scope.CALLING)
def check_inverted_guard(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report `leader is-leader || job` and `leader is-leader || echo standby; job`, which lack an exit.

    Finding `crontab-guard-inverted`: `leader is-leader ||` is not followed by an exit, so nodes that do not
    lead run the job.
    """
    for script in line.script.all_scripts() if line.script else ():
        if not (pipelines := _from_inverted_guard(script)):
            continue
        text, start = script.text, pipelines[0].start  # the offset of the `||`
        # Look for a `;` that ends the followers' commands, and has another command after it.
        if last := next((each for each in pipelines[1:-1] if each.operator == ";"), None):
            # The correction is `leader is-leader || { echo standby; exit 0; }; job`.
            impact, remedy = "the command after the ; runs on every node", ""
            edits = [text.insert_after(start + 2, " {"), text.insert_after(last.start, "; exit 0; }")]
            severity = CRITICAL if _is_surely_unguarded(line, script, pipelines[1:]) else WARNING
        else:  # `leader is-leader || job`, where `&&` was probably meant
            severity, impact = WARNING, "only the nodes that do not lead run the job"
            remedy = "if that is intended, use ! leader is-leader && COMMAND; otherwise "
            edits = [text.replace_range(start, start + 2, "&&")]
        summary = "leader is-leader || keeps no command from the followers"
        yield DoctorFinding(severity, "crontab-guard-inverted", summary, impact, remedy, edits)


def _is_surely_unguarded(line: CrontabLine, script: ParsedShellLine, rest: list[ShellPipeline]) -> bool:
    """Return whether a follower only prints a message before it runs the job: `GUARD || echo standby; job`.

    If it has work of its own, as in `GUARD || fetch-data; report`, the job may be meant for every node.
    `rest` has the pipelines after the `||`.
    """
    # The IDs of the commands that a follower runs. Under SHELL=leader-once (`line.job`), there are none.
    on_follower = executed_commands(line.script, is_leader=False) if line.script and not line.job else set()
    first, *later = commands_in(*rest)
    # A command in `script.calls` is another `leader` command, which is no job.
    unguarded = (each for each in later if id(each) in on_follower and id(each) not in script.calls)
    jobs = (each for each in unguarded if command_name(each) not in MESSAGES)
    return rest[0].operator == ";" and command_name(first) in MESSAGES and any(map(may_start_job, jobs))


def _from_inverted_guard(script: ParsedShellLine) -> list[ShellPipeline]:
    """Return the pipelines from `leader is-leader ||` on, if followers run all their jobs.

    That is so for `leader is-leader || job`. In `leader is-leader || exit 0; job`, only the leader runs it.
    """
    for index, guard in enumerate(pipelines := script.tree.pipelines):
        call = script.calls.get(id(guard.parts[-1]))  # the `leader` command that ends this pipeline, if any
        # `! leader is-leader || job` is a correct guard.
        if call and call.name == "is-leader" and guard.operator == "||" and not guard.is_negated:
            later = commands_in(*pipelines[index + 1 :])
            # A test, as in `|| [ $? = 1 ] || alert`, shows that the line is meant for followers. And
            # `|| exit 0` alone starts no job.
            is_intended = not any(map(may_start_job, later)) or command_name(later[0]) in TESTS
            return [] if is_intended or _leader_only_jobs(script) else pipelines[index:]
    return []
