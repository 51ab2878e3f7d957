"""Rules for jobs whose recorded exit code does not show whether they succeeded.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
import shlex
from collections.abc import Container, Iterator
from dataclasses import replace
from itertools import islice, takewhile

from leader.base.paths import choose_client_socket
from leader.base.shell_parser import (
    CompoundShellCommand,
    ShellCommandList,
    ShellPipeline,
    SimpleShellCommand,
    TextEdit,
)
from leader.doctor import (
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    commands_in,
    rule,
)
from leader.guards.exit_code_rules import GREPS, TESTS, TEXT_SOURCES
from leader.guards.pipe_observer import OBSERVED_SHELLS, STOPS_AT_MATCH, observed_stages
from leader.jobs.crontab.guarded_lines import (
    LeaderCommandArguments,
    ParsedShellLine,
    command_name,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab

HIDDEN_FAILURE = "if it fails, the run is still recorded as done, and no alert is sent"
LATER_COMMANDS_RUN = "if it fails, the run counts as failed, but the later commands still run"
IDLE_SUCCESS = "a false test counts as a success and ends the alert of a failed run"
INVERTS_MATCH = re.compile(r"-[A-Za-z]*v[A-Za-z]*|--invert-match")
DATE_COMMAND = re.compile(r"[(`/ ](?:date|cal)\b")
PRIMARY_TEST = re.compile(
    r"pg_is_in_recovery|standby\.signal|recovery\.conf|patronictl\b.*leader|:8008/(?:primary|master|leader)"
    r"|(?:@@[\w.]*|transaction_)read_only|role:master|\bis_?(?:master|primary|writableprimary)\b",
    re.IGNORECASE,
)
"""The usual ways to ask PostgreSQL, Patroni, MySQL, Redis and MongoDB whether this machine is the primary."""
LEADING_SETTINGS = re.compile(r"(?:LEADER_\w+=[\w./-]*;?[ \t]+)*")


@rule(Scope.GUARDED, is_advisory=True)
def check_pipes(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report pipelines that hide the failure of a job: `backup | gzip` has the exit code of gzip.

    Finding `crontab-pipe`: A pipe hides a program's exit code: in `backup | gzip`, the shell goes by that of
    `gzip` alone. If `backup` fails, there is no alert, or the line's later commands still run.
    """
    if _has_pipefail(line):
        return
    for _, script in recorded_scripts(line):
        # SHELL=leader-once (`line.job`) sees the exit code of some stages of its own line, if it knows the
        # shell. It does not see those in a nested script, such as `sh -c '…'`.
        is_observed = script is line.script and line.job and line.interpreter in ("sh", *OBSERVED_SHELLS)
        stages = observed_stages(script.tree, script.text.text) if is_observed else ()
        observed = {id(pipeline.parts[index]) for pipeline, index in stages}
        for program, is_recorded in islice(_piped_programs(script.tree, observed), 1):  # the first is enough
            summary = f"a pipe hides the exit code of {program}"
            impact = LATER_COMMANDS_RUN if is_recorded else HIDDEN_FAILURE
            # pipefail at the start of the line would not reach the shell of a nested script.
            edits = _enable_pipefail(line) if script is line.script else ()
            remedy = "" if edits else "run the pipeline with bash -o pipefail -c 'LINE'"
            edits += _allow_inner_filters(script) if edits else ()
            yield DoctorFinding(WARNING, "crontab-pipe", summary, impact, remedy, edits)


def _allow_inner_filters(script: ParsedShellLine) -> tuple[TextEdit, ...]:
    """Return edits for each grep that pipefail would let fail a good run, as in `job | grep -v OK | mail`."""
    *earlier, last = script.tree.pipelines
    # The exit code of an earlier pipeline's last stage counts without pipefail too.
    pipelines = [*(replace(each, parts=each.parts[:-1]) for each in earlier), last]
    filters = (*_final_filters(script, ShellCommandList([each]), has_pipefail=True) for each in pipelines)
    return tuple(*_allow_no_match(inner, grep) for inner, _, grep in filters)


def _has_pipefail(line: CrontabLine) -> bool:
    options = line.entry.line + line.entry.settings.get("SHELLOPTS", "")
    return "pipefail" in options or "PIPESTATUS" in options


def _piped_programs(
    commands: ShellCommandList, observed: Container[int], *, is_last: bool = True
) -> Iterator[tuple[str, bool]]:
    """Yield the programs whose failure a pipe would hide, such as `backup` in `backup | gzip`.

    `leader-once` records the failure of the `observed` stages, so those matter only before a later command.
    Each program comes with whether it is one of them. `observed` has their IDs, and `is_last` is false if
    `commands` is a group that other commands follow.

    Trivial programs such as `echo` are skipped. Pipelines that end in grep or head are skipped too: those
    programs may close the pipe early, so the usual fix (`pipefail`) would report false failures.
    """
    for pipeline in commands.pipelines:
        *sources, last = pipeline.parts
        ends_line = is_last and pipeline is commands.pipelines[-1]
        if isinstance(last, CompoundShellCommand):
            for body in last.lists:
                yield from _piped_programs(body, observed, is_last=ends_line)
        elif command_name(last) in (*GREPS, "head"):
            continue
        for source in sources:
            names = map(command_name, commands_in(replace(pipeline, parts=[source])))
            # An observed stage at the end of the line hides nothing: the run fails, and no command follows.
            if not ((is_observed := id(source) in observed) and ends_line):
                yield from ((name, is_observed) for name in names if name not in TEXT_SOURCES | TESTS)


def _enable_pipefail(line: CrontabLine) -> tuple[TextEdit, ...]:
    """Return an edit that turns on the shell's `pipefail` option in a crontab line.

    The option goes after the leading LEADER_* assignments, which must stay at the start of the line.
    Return no edit if such a variable also appears later in the line.
    """
    settings = LEADING_SETTINGS.match(line.entry.line, line.entry.start)
    if settings is None or "LEADER_" in line.entry.line[settings.end() :]:
        return ()
    shell = "" if line.interpreter in ("bash", "ksh", "zsh") else "LEADER_SHELL=/bin/bash; "
    return (TextEdit(settings.end(), settings.end(), f"{shell}set -o pipefail; "),)


@rule(Scope.GUARDED, is_advisory=True)
def check_filters(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report a grep that filters a job's output, and whose exit code becomes the job's result.

    `job | grep -v OK` fails whenever all is well. The corrected line is shown only if every edit is possible.

    Finding `crontab-filter`: The job's exit code is that of a `grep`, so a run in which `grep` prints no line
    counts as failed and raises an alert.
    """
    has_pipefail = _has_pipefail(line)
    for _, root in line.job_scripts:
        filters = list(_final_filters(root, root.tree, has_pipefail=has_pipefail))
        if not filters:
            continue
        summary = "grep exits 1 whenever it prints no line, and that is the job's exit code"
        impact = "such a run is recorded as failed, and raises an alert"
        remedy = "write { grep … || test $? = 1; }, with bash's pipefail if a job is piped into it"
        # Once grep always succeeds, only pipefail can show the failure of the job before it.
        needs_pipefail = not has_pipefail and any(len(pipeline.parts) > 1 for _, pipeline, _ in filters)
        # With pipefail, a grep in the middle of a pipe counts too, so correct those as well.
        fixes = [
            _allow_no_match(script, grep)
            for script, _, grep in _final_filters(root, root.tree, has_pipefail=True)
        ]
        if needs_pipefail:
            # pipefail at the start of the line would not reach the shell of a nested script.
            is_own_shell = all(script is line.script for script, _, _ in filters)
            fixes.append(_enable_pipefail(line) if is_own_shell else ())
        edits = tuple(*fix for fix in fixes) if all(fixes) else ()
        yield DoctorFinding(WARNING, "crontab-filter", summary, impact, "" if edits else remedy, edits)


def _final_filters(
    script: ParsedShellLine, commands: ShellCommandList, *, has_pipefail: bool
) -> Iterator[tuple[ParsedShellLine, ShellPipeline, SimpleShellCommand]]:
    """Yield each filtering grep that can determine the exit code of `commands`, with its script and pipe.

    Only the last pipeline counts. Its last stage decides, or with pipefail any stage:
    `job | grep -v OK | mail` has such a grep only with pipefail.
    """
    pipeline = commands.pipelines[-1]
    # `! job | grep ERROR` uses grep's exit code on purpose, and after `&` the exit code is always 0.
    if pipeline.is_negated or pipeline.operator == "&":
        return
    for part in pipeline.parts if has_pipefail else pipeline.parts[-1:]:
        if isinstance(part, CompoundShellCommand):
            # Take the last list, since the first of an `if` or a loop is its condition. An empty `case` has
            # no list.
            yield from _final_filters(script, part.lists[-1], has_pipefail=has_pipefail) if part.lists else ()
        elif inner := script.nested.get(id(part)):  # sh -c 'SCRIPT'
            yield from _final_filters(inner, inner.tree, has_pipefail=has_pipefail)
        elif _is_filter(part):
            yield script, pipeline, part


def _is_filter(command: SimpleShellCommand) -> bool:
    """Return whether a command is a grep that is run for its output rather than for its exit code."""
    words = [word.text for word in command.words]
    if command_name(command) not in GREPS or any(map(STOPS_AT_MATCH.fullmatch, words)):
        return False
    is_discarded = not {">/dev/null", "1>/dev/null", "&>/dev/null"}.isdisjoint(command.redirects)
    return not is_discarded or any(map(INVERTS_MATCH.fullmatch, words))


def _allow_no_match(script: ParsedShellLine, grep: SimpleShellCommand) -> tuple[TextEdit, ...]:
    """Return edits that make grep succeed without a match, but still fail on an error."""
    # In double quotes the outer shell would expand $?, and a job setting must stay at the start of the line.
    if script.quote == '"' or grep.words[0].raw.startswith("LEADER_"):
        return ()
    if script.text.text[: grep.words[0].start].rstrip().endswith(" --"):  # no shell runs what follows --
        return ()
    return _append_in_braces(script, grep.words[0].start, grep.words[-1].end, "|| test $? = 1")


def _append_in_braces(script: ParsedShellLine, start: int, end: int, suffix: str) -> tuple[TextEdit, ...]:
    """Return edits that turn the command from `start` to `end` into `{ COMMAND SUFFIX; }`."""
    text = script.text
    opening = text.replace_range(start, start + 1, "{ " + text.text[start])
    return opening, text.insert_after(end, f" {suffix}; }}")


@rule(Scope.GUARDED, is_advisory=True, needs_system_cron=True)
def check_primary_tests(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report guarded lines that choose their machine themselves, by testing for the database's primary.

    Finding `crontab-primary-test`: A guarded line tests whether this machine is the database's primary. Only
    the leader runs that test, so the job runs nowhere while the leader is a database standby.
    """
    if _tests_for_primary(line):
        summary = "this line seems to test for the database's primary, so it may be meant for every node"
        impact = "only the leader runs the test, so the job runs nowhere while a standby leads"
        remedy = "move it to a file without a guard, or remove the test and connect to the primary's address"
        yield DoctorFinding(INFO, "crontab-primary-test", summary, impact, remedy)


def _tests_for_primary(line: CrontabLine) -> bool:
    return PRIMARY_TEST.search(line.entry.line, line.entry.start) is not None


@rule(Scope.GUARDED, is_advisory=True)
def check_conditions(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report lines of the form `TEST && job`, which count as failed runs whenever the test is false.

    A test of the date, for example, is regularly false without anything being wrong.

    Neither remedy is free. With `TEST || exit 0`, the next idle call reports that a failed job has recovered.
    With the test before the guard, the agent cannot know when a run is due. That form also needs a test with
    the same result on all nodes, so it is offered only for the date.

    Finding `crontab-condition`: The job has the form `TEST && COMMAND`, so each run in which the test is
    false counts as failed and raises an alert. If you want that alert, there is nothing to do.
    """
    for job, script in recorded_scripts(line):
        tests = list(_final_tests(script.tree))
        # After a test for the primary, the usual remedy would hide that the job runs nowhere.
        if not tests or _tests_for_primary(line):
            continue
        # One fix for each test of the date. It is empty if that test cannot be edited.
        date_fixes = [_exit_if_false(script, test) for test in tests if _tests_date(test)]
        edits = tuple(*fix for fix in date_fixes) if all(date_fixes) else ()
        summary = "the job exits with 1 whenever its test is false"
        impact = "such a run is recorded as failed, and raises an alert"
        remedy = f"if you accept that {IDLE_SUCCESS}, "
        remedy += "" if edits else "write: TEST || exit 0; COMMAND"
        # `leader cron` (`host.scheduler`) has no unguarded file, and an invalid job has no settings to keep.
        # A job that may start late, as with LEADER_CATCH_UP, needs its due times to be known.
        can_test_first = date_fixes and not job.error and not crontab.host.scheduler
        if can_test_first and not job.settings.max_late_ms:
            remedy = f"{_suggest_test_before_guard(crontab, line)}. Or, {remedy}"
        # Another test, such as `[ -d /mnt ]`, may be meant to fail.
        severity = WARNING if date_fixes else INFO
        yield DoctorFinding(severity, "crontab-condition", summary, impact, remedy, edits)


def _suggest_test_before_guard(crontab: ParsedCrontab, line: CrontabLine) -> str:
    """Return the advice to test the date first, with a guard that keeps the job's name and settings.

    A line under SHELL=leader-once (`line.job`) has no call to keep, so its variables become the options of
    `leader once`: `LEADER_JOB=a LEADER_RETRIES=2 …` becomes `leader once a --retries 2 -c 'JOB'`.
    """
    call, place = "leader once …", "an unguarded file"
    if line.job:
        is_on_path = crontab.host.has_program("leader", crontab.host.cron.path)
        # `host.program` is the full path of `leader`, or empty if it was not found.
        program = "leader" if is_on_path else crontab.host.program or "leader"
        words = [program, "once", line.assignments.get("LEADER_JOB") or "NAME"]
        defaults = {"--election": "default", "--socket": choose_client_socket({})}
        for option, value in line.job.values.items():
            # leader-once computes --wait itself, so it is not one of the line's settings.
            if option != "--wait" and value != defaults.get(option):
                words += [option, value]
        call = f"{shlex.join(words)} -c 'JOB'"
        if line.interpreter != "sh":  # the line has a LEADER_SHELL, which the new file must keep
            place += f" with SHELL={line.job.shell}"
    return (
        f"test the date before the guard, in {place}: `TEST && {call}`. "
        "The job then has no catch-up, and a run that no node calls is not reported"
    )


def _tests_date(test: ShellPipeline) -> bool:
    commands = (part for part in test.parts if isinstance(part, SimpleShellCommand))
    return any(
        command_name(command) in ("date", "cal")
        or any(DATE_COMMAND.search(word.raw) for word in command.words)
        for command in commands
    )


def _exit_if_false(script: ParsedShellLine, test: ShellPipeline) -> tuple[TextEdit, ...]:
    """Return edits that make a job exit successfully when its precondition `test` is false.

    The failure of an earlier command still makes the job fail.
    """
    if test is script.tree.pipelines[0]:
        return (script.text.replace_range(test.start, test.start + len("&&"), "|| exit 0;"),)
    first, last = test.parts[0], test.parts[-1]
    # The offsets of a `!` and of a compound command are not known.
    if test.is_negated or not (
        isinstance(first, SimpleShellCommand) and isinstance(last, SimpleShellCommand) and first.words
    ):
        return ()
    return _append_in_braces(script, first.words[0].start, last.words[-1].end, "|| exit 0")


def _final_tests(commands: ShellCommandList) -> Iterator[ShellPipeline]:
    """Yield the tests that the last command depends on, such as `[ -f x ]` in `[ -f x ] && job`."""
    for pipeline in takewhile(lambda pipeline: pipeline.operator == "&&", reversed(commands.pipelines[:-1])):
        last = pipeline.parts[-1]
        if pipeline.is_negated or (isinstance(last, SimpleShellCommand) and command_name(last) in TESTS):
            yield pipeline


def recorded_scripts(line: CrontabLine) -> Iterator[tuple[LeaderCommandArguments, ParsedShellLine]]:
    """Yield the scripts of a line's jobs and all scripts nested in them, each with its job."""
    return ((job, script) for job, root in line.job_scripts for script in root.all_scripts())
