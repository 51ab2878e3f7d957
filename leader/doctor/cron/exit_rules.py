"""Rules for programs and final commands that replace the exit code of a failed job with 0.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections.abc import Iterator
from itertools import pairwise

from leader.base.shell_parser import (
    CompoundShellCommand,
    ShellCommandList,
    ShellPipeline,
    TextEdit,
)
from leader.doctor import (
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.result_rules import HIDDEN_FAILURE, recorded_scripts
from leader.doctor.cron.rule import (
    Scope,
    all_commands,
    commands_in,
    rule,
)
from leader.guards.exit_code_rules import EXITS_ON_ERROR, TESTS
from leader.jobs.crontab.guarded_lines import ParsedShellLine, command_name, program_words
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

CODE = "crontab-exit-code"
FOLLOW_UP_PROGRAMS = {
    *("", "echo", "printf", "date", "cat", "tail", "tee", "logger", "systemd-cat"),
    *("mail", "mailx", "sendmail", "rm", "rmdir", "touch"),
}
"""Programs that report on a job or clean up after it. The empty name is that of an assignment."""
HTTP_CLIENTS = {"curl", "wget"}
SHELL_SETUP = {"cd", "set", "export", "umask", "sleep", "mkdir", ".", "source", "trap", "ulimit", "wait"}
EXPLICIT_RESULTS = {"true", ":", "false", "exit", "exec", "return"}
"""Commands with which a line chooses its exit code on purpose."""
EXIT_CODE_VARIABLE = re.compile(r"\$\?|\$\{\?\}")
OR_OPERATOR = re.compile(r"\|\|\s*")
CURL_CAN_FAIL = re.compile(
    r"--fail(?:-with-body)?|--config|-[#0-6BgGiIjJklLnNOpqRsSvZ]*[fK].*|(?!http)\w+://.*"
)
"""Matches --fail, also among short options, a file that may contain it, and a URL of another protocol."""


@rule(Scope.GUARDED, is_advisory=True)
def check_cronic(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs under cronic, which prints a failure and exits 0. chronic passes the exit code on."""
    edits = tuple(
        script.text.replace_range(word.start, word.end, "chronic")
        for _, root in line.job_scripts
        for script, command in all_commands(root)
        for word in program_words(command, {"cronic"})[:1]
    )
    if edits:
        is_installed = crontab.host.has_program("chronic", crontab.path(line.entry))
        remedy = "" if is_installed else "install moreutils on every node, and "
        summary = "cronic hides the exit code of the job"
        yield DoctorFinding(WARNING, CODE, summary, HIDDEN_FAILURE, remedy, edits)


@rule(Scope.GUARDED, is_advisory=True)
def check_follow_ups(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs whose result is that of a follow-up command, as in `job || echo failed` or `job; rm x`.

    Finding `crontab-exit-code`: A later command or `cronic` hides the job's exit code, as in
    `job || echo failed`, so a failure raises no alert.
    """
    for _, script in line.job_scripts:
        for program, operator, edits in _hidden_results(script, script.tree):
            summary = f"the command after {operator} hides the exit code of {program}"
            remedy = "" if edits else "keep the exit code, as in: JOB; code=$?; OTHER; exit $code"
            yield DoctorFinding(WARNING, CODE, summary, HIDDEN_FAILURE, remedy, edits)


@rule(Scope.GUARDED, is_advisory=True)
def check_sequences(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a job such as `renew; fine; notify`, whose result is only that of its last program.

    It is a note, because the later programs may be meant to run after a failure.
    """
    programs = [*_unchecked_programs(script, script.tree) for _, script in recorded_scripts(line)]
    if programs:
        summary = f"the command after ; hides the exit code of {', '.join(dict.fromkeys(programs))}"
        remedy = "join the commands with &&, or give each its own line; add || true if one may fail"
        yield DoctorFinding(INFO, CODE, summary, HIDDEN_FAILURE, remedy)


@rule(Scope.GUARDED, is_advisory=True)
def check_curl(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report jobs whose only work is a curl without --fail.

    Beside another program, curl may only report to a monitor, or that program may check the response.

    Finding `crontab-http-error`: The job is a `curl` without `--fail`, so an HTTP error such as 500 counts as
    a success and raises no alert.
    """
    for _, root in line.job_scripts:
        # One entry for each command that does work. It is empty unless that command is curl. A command
        # with a nested script, such as `sh -c '…'`, is skipped, since that script's commands are listed too.
        requests = [
            program_words(command, {"curl"})
            for script, command in all_commands(root)
            if id(command) not in script.nested
            and command_name(command) not in FOLLOW_UP_PROGRAMS | SHELL_SETUP
        ]
        # A curl can fail on an HTTP error if it has --fail. One that cannot is enough for the note.
        can_fail = (any(CURL_CAN_FAIL.fullmatch(word.text) for word in words) for words in requests)
        if all(requests) and not all(can_fail):
            summary = "curl without --fail exits 0 when the server answers with an error, such as 500"
            remedy = "add --fail, as in: curl --fail --silent --show-error URL"
            yield DoctorFinding(INFO, "crontab-http-error", summary, HIDDEN_FAILURE, remedy)


def _unchecked_programs(script: ParsedShellLine, commands: ShellCommandList) -> Iterator[str]:
    """Yield each program that is followed by `;`, and later by another program.

    In `a && b; c; echo done`, these are a and b. The failure of c is left to `check_follow_ups`.
    """
    # With `set -e` a failure ends the script, and one that reads `$?` handles failures itself.
    if _stops_on_error(script) or EXIT_CODE_VARIABLE.search(script.text.text):
        return
    last_job = max((index for index, each in enumerate(commands.pipelines) if _job_program(each)), default=0)
    unchecked: list[str] = []  # the programs of the current chain of &&
    for index, pipeline in enumerate(commands.pipelines):
        group = pipeline.parts[-1]  # only the last stage of a pipe gives the exit code
        if isinstance(group, CompoundShellCommand) and group.kind in ("{", "("):
            yield from _unchecked_programs(script, group.lists[0])
        unchecked.append(_job_program(pipeline))
        if pipeline.operator in (";", "\n") and index < last_job:
            yield from filter(None, unchecked)
        if pipeline.operator != "&&":  # the chain ends here; after `||`, the line handles the failure
            unchecked = []


def _hidden_results(
    script: ParsedShellLine, commands: ShellCommandList, *, may_exit: bool = True
) -> Iterator[tuple[str, str, tuple[TextEdit, ...]]]:
    """Yield the program, the operator that hides its failure, and a fix, for the last job in `commands`.

    For `backup || echo failed`, these are backup, `||` and edits that add an `exit 1`. `may_exit` is false if
    an `exit` at the end of `commands` would skip later commands, as in `{ backup; rm x; }; echo done`.
    """
    pipelines = commands.pipelines
    index = _last_job_index(pipelines)
    job, follow_ups = pipelines[index], pipelines[index + 1 :]
    program = _job_program(job)
    if program and (hiding := _hiding_pipeline(pipelines[index:], stops_on_error=_stops_on_error(script))):
        edits = _keep_exit_code(script, commands, hiding) if may_exit else ()
        yield program, hiding.operator.replace("\n", ";"), edits
        return
    # The job's exit code gets out. But the job may hide one inside, as `sh -c 'a || echo failed'` does.
    last = job.parts[-1]
    if inner := script.nested.get(id(last)):  # the script after -c
        yield from _hidden_results(inner, inner.tree)
    elif isinstance(last, CompoundShellCommand) and last.kind in ("{", "("):
        yield from _hidden_results(script, last.lists[0], may_exit=may_exit and not follow_ups)
    elif isinstance(last, CompoundShellCommand) and last.kind == "if":
        yield from _hidden_condition(last)


def _hidden_condition(command: CompoundShellCommand) -> Iterator[tuple[str, str, tuple[TextEdit, ...]]]:
    """Yield the job in `if ! job; then echo failed; fi`, whose branches only report on it."""
    condition, *branches = command.lists
    job = condition.pipelines[-1]
    is_reported = all(
        _is_follow_up(pipeline, follows_job=True) for branch in branches for pipeline in branch.pipelines
    )
    if is_reported and (program := _job_program(job)):
        yield program, "then", ()


def _stops_on_error(script: ParsedShellLine) -> bool:
    return script.stops_on_error or EXITS_ON_ERROR.search(script.text.text) is not None


def _is_test(pipeline: ShellPipeline) -> bool:
    return any(command_name(command) in TESTS for command in commands_in(pipeline)[-1:])


def _job_program(pipeline: ShellPipeline) -> str:
    """Return the first program in a pipeline whose failure would be the job's, or "" if there is none."""
    names = [command_name(command) for command in commands_in(pipeline)]
    if _is_test(pipeline) or EXPLICIT_RESULTS.intersection(names):
        return ""
    return next((name for name in names if name not in FOLLOW_UP_PROGRAMS | SHELL_SETUP | TESTS), "")


def _last_job_index(pipelines: list[ShellPipeline]) -> int:
    """Return the index of the last pipeline that is more than a follow-up."""
    last, follows_job = 0, False
    for index, pipeline in enumerate(pipelines):
        if not _is_follow_up(pipeline, follows_job=follows_job):
            last = index
        follows_job = follows_job or _job_program(pipeline) not in ("", *HTTP_CLIENTS)
    return last


def _is_follow_up(pipeline: ShellPipeline, *, follows_job: bool) -> bool:
    """Return whether a pipeline only tests, reports or cleans up.

    An HTTP request reports to a monitor if it follows another program's job. Otherwise it is the job.
    """
    programs = FOLLOW_UP_PROGRAMS | TESTS | (HTTP_CLIENTS if follows_job else set())
    for command in commands_in(pipeline):
        name = command_name(command)
        reads_exit_code = any(EXIT_CODE_VARIABLE.search(word.raw) for word in command.words)
        if name in EXPLICIT_RESULTS or not (name in programs or reads_exit_code):
            return False
    return True


def _hiding_pipeline(pipelines: list[ShellPipeline], *, stops_on_error: bool) -> ShellPipeline | None:
    """Return the pipeline whose operator leads from a failure of the first one to a certain exit code 0.

    It assumes that the job has failed, that follow-ups succeed and that a test can go either way, and tracks
    which exit codes are then possible. `job || echo failed` ends with 0. In `job && echo ok`, the echo is
    skipped, so the failure remains. `job || [ $? = 24 ]` may end with either.
    """
    # The flags say which exit codes are possible so far. `hiding` is where the failure was first replaced.
    hiding, may_fail, may_succeed = None, True, False
    for previous, pipeline in pairwise(pipelines):
        operator, is_test = previous.operator, _is_test(pipeline)
        # `check_background` reports `job & …`. In `set -e; job; …`, the job's failure ends the line.
        if operator == "&" or (operator in (";", "\n") and stops_on_error and previous is pipelines[0]):
            return None
        if operator == "&&":
            # A failure skips this pipeline and remains. After a success, only a test can add a failure.
            may_fail = may_fail or (may_succeed and is_test)
        elif operator != "||" or may_fail:
            # After `;`, or after `||` and a failure, this pipeline runs and replaces the exit code. Only a
            # test can pass the failure on, as in `rsync … || [ $? = 24 ]`.
            hiding, may_fail, may_succeed = hiding or previous, is_test, True
    return None if may_fail else hiding


def _keep_exit_code(
    script: ParsedShellLine, commands: ShellCommandList, hiding: ShellPipeline
) -> tuple[TextEdit, ...]:
    """Return edits that keep the commands after `hiding`, but make the line fail if that pipeline fails.

    `job || echo failed` becomes `job || { echo failed; exit 1; }`, and `job; rm x` becomes
    `job; code=$?; rm x; exit $code`. There are no edits if they could change what else the line does.
    """
    text = script.text
    split = commands.pipelines.index(hiding) + 1
    earlier, later = commands.pipelines[:split], commands.pipelines[split:]
    # In `TEST && job` or `job && TEST`, a false test would become a failure too.
    if _is_test(hiding) or any(_is_test(other) and other.operator == "&&" for other in earlier):
        return ()
    # A pipeline's `start` is the offset of the operator after it. This branch is for `||`, and the rest for
    # `;`.
    if operator := OR_OPERATOR.match(text.text, hiding.start):
        if len(later) > 1:
            return ()  # an exit would skip the other commands
        first, *piped = later[0].parts
        if isinstance(first, CompoundShellCommand) and first.kind in ("{", "(") and not piped:
            # `job || { a; b; }` has its braces already.
            return (text.insert_after(first.lists[0].end, "; exit 1"),)
        return text.replace_range(*operator.span(), "|| { "), text.insert_after(commands.end, "; exit 1; }")
    # In `job; echo $?`, the inserted `code=$?` would reset $?, so the echo must use ${code}. Only the next
    # pipeline is affected. It ends at its operator, or at the end of the list if it has none.
    start, end = hiding.start, later[0].start or commands.end
    uses = list(EXIT_CODE_VARIABLE.finditer(text.text, start, end))
    # Quotes could leave a variable to the outer shell, or keep it from being expanded at all.
    if script.quote == '"' or (uses and set("'\\") & set(text.text[start:end])):
        return ()
    return (
        text.insert_after(hiding.start + 1, " code=$?;"),
        *(text.replace_range(*use.span(), "${code}") for use in uses),
        text.insert_after(commands.end, "; exit $code"),
    )
