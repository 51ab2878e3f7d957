"""Rules for crontab commands that the shell or `leader` rejects, or that escape their guard."""

import re
from collections.abc import Iterator
from difflib import get_close_matches

from leader.base.paths import choose_client_socket
from leader.base.setting_commands import add_job_user_command, observe_election_advice
from leader.base.shell_parser import ShellToken, SourceMappedText, TextEdit
from leader.doctor.cron.finding import CRITICAL, WARNING, CrontabFinding, missing_program_severity
from leader.doctor.cron.variable_rules import SELECTS_SOCKET
from leader.jobs.crontab.called_commands import direct_guards
from leader.jobs.crontab.claiming_lines import PREPARATIONS
from leader.jobs.crontab.command_lookup import program_paths, sourced_files
from leader.jobs.crontab.dialects import ANACRON, SYSTEMD, CronDialect
from leader.jobs.crontab.guard_coverage import IncompleteCrontabGuard
from leader.jobs.crontab.guarded_lines import (
    COMMANDS,
    GUARDS,
    OTHER_COMMANDS,
    USER_CHANGERS,
    WRAPPING_COMMANDS,
    ParsedLeaderCommand,
    ParsedShellLine,
    local_commands,
    started_programs,
)
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab
from leader.jobs.crontab.syntax import ONCE_SHELL
from leader.model.inventory import SOCKET_DENIED

NO_RUN = "so the job runs on no node"
SETTINGS_OF_COMPOUND = re.compile(
    r"(?:LEADER_\w+=[\w./-]+[ \t]+)*LEADER_\w+=[\w./-]+"
    r"(?=[ \t]+(?:(?:if|for|while|until|case|!|\{|\[\[)[ \t]|\())"
)
"""Matches leader-once variables at the start of a line, before something other than a simple command."""
QUOTED_SCRIPT = re.compile(r"""'[^']+'|"(?:[^"\\]|\\.)+\"""")
PIPE_OR_REDIRECT = re.compile(r"\s*(?:\|(?!\|)|[\d&]*[<>])")


def check_percent(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report unescaped % characters that truncate a command."""
    for line in crontab.checked_lines:
        if line.stray_percents:
            summary = "the command has a % with no backslash before it"
            impact = "cron ends the command there, and passes the rest to its standard input"
            edits = tuple(TextEdit(index, index, "\\") for index in line.stray_percents)
            yield CrontabFinding(CRITICAL, "crontab-percent", line.entry.number, summary, impact, edits=edits)


def check_syntax(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report shell syntax errors."""
    for line in crontab.checked_lines:
        settings = SETTINGS_OF_COMPOUND.match(line.entry.line, line.entry.start)
        if settings and line.shell == ONCE_SHELL:
            summary = "shell syntax follows a variable assignment, where a program is expected"
            edit = TextEdit(settings.end(), settings.end(), ";")
            yield CrontabFinding(
                CRITICAL,
                "crontab-syntax",
                line.entry.number,
                summary,
                "so the job does not run",
                edits=(edit,),
            )
        elif line.syntax_error:
            summary, impact = f"the shell cannot read the command: {line.syntax_error}", "so none of it runs"
            is_wrapped = re.search(r"\bleader (?:once|run)\b.* -- ", line.entry.line)
            remedy = "give the whole line to -c, in quotes: leader once JOB -c 'LINE'" if is_wrapped else ""
            remedy = remedy or "fix the syntax error"
            yield CrontabFinding(CRITICAL, "crontab-syntax", line.entry.number, summary, impact, remedy)


def check_executable(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report lines in which cron cannot find the `leader` executable."""
    program = crontab.host.program
    for line in crontab.calling:
        missing = [
            (script.text, call.program)
            for script, call in line.calls
            if _is_missing(call.program, line, crontab)
        ]
        if missing:
            summary = f"cron does not find {missing[0][1].text} (its PATH is {crontab.path(line.entry)})"
            impact = "the shell exits with 127 on every node, so the job runs nowhere"
            edits = [text.replace_range(word.start, word.end, program) for text, word in missing if program]
            remedy = "" if program else "call leader by its full path"
            yield CrontabFinding(
                CRITICAL, "crontab-not-found", line.entry.number, summary, impact, remedy, tuple(edits)
            )


def _is_missing(program: ShellToken, line: CrontabLine, crontab: ParsedCrontab) -> bool:
    """Return whether cron will certainly fail to find `program`.

    Return False if shell expansion or a change of PATH in the line makes this uncertain.
    """
    is_relative = "/" in program.text and not program.text.startswith("/")
    if program.is_expanded or is_relative or not line.keeps_path:
        return False
    return not crontab.host.has_program(program.text, crontab.path(line.entry))


def check_program_paths(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report absolute paths of programs and sourced files that this machine lacks."""
    host, severity = crontab.host, missing_program_severity(crontab)
    for line in crontab.checked_lines:
        missing = [
            f"executable file {path}" for path in program_paths(line) if not host.has_program(path, "")
        ]
        missing += [f"file {path}" for path in program_paths(line, sourced_files) if not host.has_file(path)]
        if missing:
            summary = f"this machine has no {', and no '.join(missing)}"
            impact = "the command fails on a node that lacks it"
            remedy = "correct the path, make a program executable, or deploy the file before the line is due"
            yield CrontabFinding(
                severity, "crontab-program-missing", line.entry.number, summary, impact, remedy
            )


def check_subcommand(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report unknown `leader` subcommands."""
    for line in crontab.calling:
        for script, call in line.calls:
            if not call.is_known:
                similar = get_close_matches(call.name, (*COMMANDS, *OTHER_COMMANDS), 1)
                edits = [
                    script.text.replace_range(call.command.start, call.command.end, name) for name in similar
                ]
                code, summary = "crontab-unknown-command", f"leader has no command {call.name!r}"
                remedy = "" if similar else "see leader --help"
                yield CrontabFinding(CRITICAL, code, line.entry.number, summary, NO_RUN, remedy, (*edits,))


def check_arguments(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report `leader` commands in the crontab that have invalid options, job names or election names."""
    alternative = _suggest_once_shell(crontab)
    for line in crontab.calling:
        for script, call in line.calls:
            if call.parsed.error:
                lacks_dashes = (
                    call.name in WRAPPING_COMMANDS and not call.dashes and "no command" in call.parsed.error
                )
                code = "crontab-no-command" if lacks_dashes else "crontab-refused"
                summary = f"leader {call.name} refuses this call: {call.parsed.error}"
                edits = wrap_in_shell(script, call) if call.parsed.needs_shell else ()
                edits = _insert_dashes(script, call, crontab) if lacks_dashes else edits
                remedy = "fix the arguments"
                if edits:
                    remedy = alternative if call.name == "once" else ""
                yield CrontabFinding(CRITICAL, code, line.entry.number, summary, NO_RUN, remedy, edits)


def _insert_dashes(
    script: ParsedShellLine, call: ParsedLeaderCommand, crontab: ParsedCrontab
) -> tuple[TextEdit, ...]:
    """Suggest where to insert the missing `--` between the arguments of `leader` and the job's command."""
    words = [word.text for word in call.own_arguments]
    for index, word in enumerate(call.own_arguments):
        is_name = word.text[:1] == "-" or word.text in crontab.elections
        if (
            not is_name
            and not crontab.host.resolve_call(call.name, [*words[:index], "--", *words[index:]]).error
        ):
            return (script.text.replace_range(word.start, word.start, "-- "),)
    return ()


def check_once_line(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report crontab lines that the `leader-once` wrapper shell refuses because of an invalid variable."""
    for line in crontab.lines:
        error = line.job.error if line.job else ""
        if line.job and line.job.shell and not crontab.host.has_program(line.job.shell, ""):
            error = f"LEADER_SHELL is {line.job.shell!r}, and there is no such program"
        if error:
            summary, remedy = f"leader-once refuses this line: {error}", "fix the line or its variables"
            yield CrontabFinding(CRITICAL, "crontab-refused", line.entry.number, summary, NO_RUN, remedy)


def check_run_timeout(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report recurring `leader run` calls that wait for leadership without a timeout."""
    host = crontab.host
    for line in crontab.calling:
        for script, call in line.calls if line.entry.schedule else ():
            if call.name != "run" or call.parsed.error:
                continue
            code, number = "crontab-run-unbounded", line.entry.number
            if "--service" in call.parsed.values:  # it accepts no --timeout
                summary, impact = "leader run --service has a schedule", "each scheduled run adds a process"
                place = "outside the crontab" if host.scheduler else "from a systemd unit or with @reboot"
                yield CrontabFinding(WARNING, code, number, summary, impact, f"start it once, {place}")
            elif "--timeout" not in call.parsed.values:
                severity = CRITICAL if _piles_up(line, call, host.cron) else WARNING
                summary = "leader run has no --timeout"
                impact = "on a follower it waits forever, and each scheduled run adds a process"
                edit = script.text.insert_after(call.command.end, " --timeout 10s")
                yield CrontabFinding(severity, code, number, summary, impact, edits=(edit,))


def _piles_up(line: CrontabLine, call: ParsedLeaderCommand, cron: CronDialect) -> bool:
    """Return whether each due time surely leaves another `leader run` waiting on a follower.

    They all start their command after a hand-over. Any program before the call may prevent that, as in
    `flock -n LOCK leader run …` or `pgrep worker || leader run …`, and `$OPTIONS` may contain a timeout.
    """
    if line.job or not line.script or not cron.starts_overlapping_runs or cron in (ANACRON, SYSTEMD):
        return False
    programs = (*started_programs(command) for command in local_commands(line.script))
    first = next((word for word in programs if word.text not in PREPARATIONS), None)
    return first is call.program and not any(word.is_expanded for word in call.own_arguments)


def check_guard_coverage(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report commands that run on every node despite a leadership check earlier in their crontab line."""
    alternative = _suggest_once_shell(crontab)
    for number, guard in (
        (line.entry.number, guard) for line in crontab.calling for guard in line.incomplete_guards
    ):
        name, operator = guard.call.name, guard.operator.replace("\n", "end of the line")
        is_leader_check = name in ("is-leader", "wait")
        pipefail = name == "once" and operator == "|" and crontab.host.has_program("/bin/bash", "")
        edits = (
            _join_to_guard(guard)
            if is_leader_check
            else wrap_in_shell(guard.script, guard.call, pipefail=pipefail)
        )
        place = "braces" if is_leader_check else "the quotes after -c"
        remedy = "" if edits else f"put all leader-only commands into {place}"
        if edits and name == "once":
            remedy = alternative
        if is_leader_check and (guard.is_next or _ends_at_bash_redirect(guard)):
            operator = "the &> of other shells" if _ends_at_bash_redirect(guard) else operator
            summary = f"leader {name} is followed by {operator}, not by &&"
            impact = "the next command runs on every node"
            yield CrontabFinding(CRITICAL, "crontab-guard-not-joined", number, summary, impact, remedy, edits)
        else:
            summary = f"leader {name}{' &&' * is_leader_check} guards the line only up to the {operator}"
            impact = f"the command after the {operator} also runs on nodes that do not lead"
            yield CrontabFinding(CRITICAL, "crontab-guard-ends", number, summary, impact, remedy, edits)


def _suggest_once_shell(crontab: ParsedCrontab) -> str:
    """Return advice to use SHELL=leader-once, which restricts whole crontab lines to the leader.

    Return "" unless this cron supports that setting and it would fix at least two `leader once` lines.
    """
    count = sum(
        any(guard.call.name == "once" for guard in line.incomplete_guards)
        or any(call.name == "once" and call.parsed.needs_shell for _, call in line.calls)
        for line in crontab.calling
    )
    if count < 2 or crontab.host.scheduler or not crontab.host.cron.supports_shell:  # noqa: PLR2004 - the advice needs several lines
        return ""
    shell = crontab.host.once_shell
    return f"put these lines into a file of their own below SHELL={shell}, without leader once JOB --; or "


def _join_to_guard(guard: IncompleteCrontabGuard) -> tuple[TextEdit, ...]:
    """Return edits that make the rest of a crontab line conditional on its leadership check.

    The commands are attached with `&&`, and grouped in braces if needed.
    """
    text, pipeline = guard.script.text, guard.pipeline
    if guard.operator == "|":
        return (_replace_with_and(text, pipeline.pipes[0], "|"),)
    if _ends_at_bash_redirect(guard):
        return (text.replace_range(pipeline.start, pipeline.start + 1, ""),)
    edits = [] if pipeline.operator == "&&" else [_replace_with_and(text, pipeline.start, pipeline.operator)]
    last = guard.later[-1]
    if last.operator == "&" or any(other.operator != "&&" for other in guard.later[:-1]):
        is_closed = last.operator in (";", "&")
        end = last.start + 1 if is_closed else guard.call.end
        edits += [
            text.insert_after(pipeline.start + len(pipeline.operator), " {"),
            text.insert_after(end, " }" if is_closed else "; }"),
        ]
    return tuple(edits)


def _ends_at_bash_redirect(guard: IncompleteCrontabGuard) -> bool:
    """Return whether `&>` accidentally separates a leadership check from the commands after it.

    In bash, `&>` is a redirection. The dash shell instead reads the `&` as the end of the command.
    """
    return guard.script.text.text.startswith("&>", guard.pipeline.start)


def _replace_with_and(text: SourceMappedText, index: int, old: str) -> TextEdit:
    return text.replace_range(index, index + len(old), "&&" if text.text[index - 1].isspace() else " &&")


def wrap_in_shell(
    script: ParsedShellLine, call: ParsedLeaderCommand, *, pipefail: bool = False
) -> tuple[TextEdit, ...]:
    """Return edits that make the `leader` command `call` run the rest of its line as one quoted script.

    For example, `leader once job -- a; b` becomes `leader once job -c 'a; b'`, so that `b` also runs only
    on the leader. With `pipefail`, the script runs under `bash -o pipefail`.
    """
    if script.quote == "'":
        return ()
    if not call.dashes or not call.wrapped_command:
        return _extend_quotes(script, call)
    text, start = script.text, call.wrapped_command[0].start
    opening = "-c '" if call.name == "once" else "-- sh -c '"
    if pipefail:
        opening = "-- /bin/bash -o pipefail -c '"
    is_quoted_line = call.parsed.needs_shell and call.wrapped_command[0].raw.startswith(("'", '"'))
    if is_quoted_line:
        return (
            (text.replace_range(call.dashes.start, start, opening[:-1]),)
            if len(call.wrapped_command) == 1
            else ()
        )
    quotes = [index for index in range(start, call.end) if text.text[index] == "'"]
    return (
        text.replace_range(call.dashes.start, start, opening),
        *(text.replace_range(index, index + 1, "'\\''") for index in quotes),
        text.insert_after(call.end, "'"),
    )


def _extend_quotes(script: ParsedShellLine, call: ParsedLeaderCommand) -> tuple[TextEdit, ...]:
    """Return edits that move trailing commands into the quoted script: `-c 'a'; b` becomes `-c 'a; b'`.

    A pipe or redirection applies to the whole script, so `-c 'a; b' > f` becomes `-c '{ a; b; } > f'`.
    """
    option, line = call.own_arguments[-2:] if len(call.own_arguments) > 1 else (call.program, call.program)
    inner = script.nested.get(next(key for key, each in script.calls.items() if each.program is call.program))
    if option.text != "-c" or inner is None or not QUOTED_SCRIPT.fullmatch(line.raw):
        return ()
    text, quote, end = script.text, line.raw[0], line.end
    rest = text.text[end : call.end]
    if quote == '"' and set(rest) & set('"$`\\'):  # these would be interpreted twice
        return ()
    if inner.tree.end < len(inner.text.text.rstrip()):  # it ends with `;`, `&` or a comment
        return ()
    quotes = [index for index in range(end, call.end) if text.text[index] == quote]
    edits = [text.replace_range(index, index + 1, "'\\''") for index in quotes]
    edits.append(text.insert_after(call.end, quote))
    first, *others = inner.tree.pipelines
    if PIPE_OR_REDIRECT.match(rest) and (others or first.pipes or first.parts[0].redirects):
        opening = text.replace_range(line.start, line.start + 1, quote + "{ ")
        return opening, text.replace_range(end - 1, end, "; }"), *edits
    return text.replace_range(end - 1, end, ""), *edits


def check_election(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report elections that are not in the configuration."""
    for line in crontab.lines if crontab.elections else ():
        requested = [(f"leader {call.name}", call.election) for _, call in line.calls if call.name in GUARDS]
        if line.job and not line.job.error:
            requested.append((ONCE_SHELL, line.job.values["--election"]))
        for program, election in requested:
            if election in crontab.elections or set("$`") & set(election):
                continue
            if nodes := crontab.host.nodes_without_election(election):
                # The job runs on the other nodes, and naming another election would move it.
                summary = f"the election {election!r} is not configured on {', '.join(nodes)}"
                impact = f"{program} exits 2 there, and only the nodes that have the election run the job"
                remedy = observe_election_advice(election)
            else:
                summary, impact = f"there is no election {election!r}", f"{program} exits 2 on every node"
                remedy = f"use one of these instead: {', '.join(sorted(crontab.elections))}"
            yield CrontabFinding(CRITICAL, "crontab-election", line.entry.number, summary, impact, remedy)


def check_job_permission(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report users who lack permission to run jobs with `leader once`."""
    for line in crontab.guarded:
        user = line.entry.user or crontab.owner
        changes_user = any(name in line.entry.line.split() for name in USER_CHANGERS)
        is_once = line.shell == ONCE_SHELL or any(call.name == "once" for _, call in line.calls)
        if is_once and user and not changes_user and not crontab.host.may_claim(user):
            summary = f"the user {user} may not run jobs under leader once"
            remedy = f"to allow it, run on every node: {add_job_user_command(user)}"
            yield CrontabFinding(CRITICAL, "crontab-user-refused", line.entry.number, summary, NO_RUN, remedy)


def check_socket_permission(crontab: ParsedCrontab) -> Iterator[CrontabFinding]:
    """Report users who cannot open the agent's socket, as under `[api] socket_mode = "0660"`."""
    host = crontab.host
    for line in crontab.guarded if host.socket else ():
        user = line.entry.user or crontab.owner
        socket = choose_client_socket(line.entry.settings if host.cron.supports_variables else {})
        is_own_call = any(direct_guards(line)) and not SELECTS_SOCKET.search(line.entry.line)
        if is_own_call and socket == host.socket and host.is_socket_denied(user, socket):
            summary, impact = f"the user {user} cannot open {socket}", "so this node never starts the job"
            remedy = "add the user to [api] group, or check [api] socket_mode and the socket's directory"
            yield CrontabFinding(CRITICAL, SOCKET_DENIED, line.entry.number, summary, impact, remedy)


RULES = (
    check_percent,
    check_syntax,
    check_executable,
    check_program_paths,
    check_subcommand,
    check_arguments,
    check_once_line,
    check_run_timeout,
    check_guard_coverage,
    check_election,
    check_job_permission,
    check_socket_permission,
)
