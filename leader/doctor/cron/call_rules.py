"""Rules for crontab commands that the shell or `leader` rejects, or that escape their guard.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from difflib import get_close_matches

from leader.base.paths import choose_client_socket
from leader.base.setting_commands import add_job_user_command, observe_election_advice
from leader.base.shell_parser import ShellToken, SourceMappedText, TextEdit
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    Scope,
    missing_program_severity,
    quote_until,
    rule,
)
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


@rule(Scope.CHECKED)
def check_percent(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report unescaped % characters that truncate a command.

    Finding `crontab-percent`: A command has a `%` without a backslash before it. Cron ends the command there,
    so the job fails or runs only in part.
    """
    if line.stray_percents:
        summary = "the command has a % with no backslash before it"
        impact = "cron ends the command there, and passes the rest to its standard input"
        edits = tuple(TextEdit(index, index, "\\") for index in line.stray_percents)
        yield DoctorFinding(CRITICAL, "crontab-percent", summary, impact, edits=edits)


@rule(Scope.CHECKED)
def check_syntax(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report shell syntax errors.

    Finding `crontab-syntax`: The shell cannot run the command, for example because of an unclosed quote or a
    space in `LEADER_JOB = x`. The job does not run.
    """
    settings = SETTINGS_OF_COMPOUND.match(line.entry.line, line.entry.start)
    if settings and line.shell == ONCE_SHELL:
        summary = "shell syntax follows a variable assignment, where a program is expected"
        edit = TextEdit(settings.end(), settings.end(), ";")
        yield DoctorFinding(CRITICAL, "crontab-syntax", summary, "so the job does not run", edits=(edit,))
    elif line.syntax_error:
        summary, impact = f"the shell cannot read the command: {line.syntax_error}", "so none of it runs"
        remedy = "fix the syntax error"
        if re.search(r"\bleader (?:once|run)\b.* -- ", line.entry.line):
            remedy = "give the whole line to -c, in quotes: leader once JOB -c 'LINE'"
        yield DoctorFinding(CRITICAL, "crontab-syntax", summary, impact, remedy)


@rule(Scope.CALLING)
def check_executable(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report lines in which cron cannot find the `leader` executable.

    Finding `crontab-not-found`: Cron does not find the `leader` program on its `PATH` or at the given path,
    so the job runs nowhere.
    """
    program = crontab.host.program
    missing = [(s.text, call.program) for s, call in line.calls if _is_missing(call.program, line, crontab)]
    if missing:
        summary = f"cron does not find {missing[0][1].text} (its PATH is {crontab.path(line.entry)})"
        impact = "the shell exits with 127 on every node, so the job runs nowhere"
        edits = [text.replace_range(word.start, word.end, program) for text, word in missing if program]
        remedy = "" if program else "call leader by its full path"
        yield DoctorFinding(CRITICAL, "crontab-not-found", summary, impact, remedy, edits)


def _is_missing(program: ShellToken, line: CrontabLine, crontab: ParsedCrontab) -> bool:
    """Return whether cron will certainly fail to find `program`.

    Return False if shell expansion or a change of PATH in the line makes this uncertain.
    """
    is_relative = "/" in program.text and not program.text.startswith("/")
    if program.is_expanded or is_relative or not line.keeps_path:
        return False
    return not crontab.host.has_program(program.text, crontab.path(line.entry))


@rule(Scope.CHECKED, is_advisory=True)
def check_program_paths(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report absolute paths of programs and sourced files that this machine lacks.

    Finding `crontab-program-missing`: A program or sourced file that the line names by its absolute path is
    missing on this machine, or the program is not executable. The job fails if it runs here.
    """
    host, severity = crontab.host, missing_program_severity(crontab)
    missing = [f"executable file {path}" for path in program_paths(line) if not host.has_program(path, "")]
    missing += [f"file {path}" for path in program_paths(line, sourced_files) if not host.has_file(path)]
    if missing:
        summary = f"this machine has no {', and no '.join(missing)}"
        impact = "the command fails on a node that lacks it"
        remedy = "correct the path, make a program executable, or deploy the file before the line is due"
        yield DoctorFinding(severity, "crontab-program-missing", summary, impact, remedy)


@rule(Scope.CALLING)
def check_subcommand(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report unknown `leader` subcommands.

    Finding `crontab-unknown-command`: The line calls a `leader` command that does not exist, so the job runs
    nowhere.
    """
    for script, call in line.calls:
        if not call.is_known:
            similar = get_close_matches(call.name, (*COMMANDS, *OTHER_COMMANDS), 1)
            edits = [
                script.text.replace_range(call.command.start, call.command.end, name) for name in similar
            ]
            code, summary = "crontab-unknown-command", f"leader has no command {call.name!r}"
            remedy = "" if similar else "see leader --help"
            yield DoctorFinding(CRITICAL, code, summary, NO_RUN, remedy, edits)


@rule(Scope.FILE)
def check_arguments(crontab: ParsedCrontab) -> Findings:
    """Report `leader` commands in the crontab that have invalid options, job names or election names.

    Finding `crontab-no-command`: A call of `leader once` or `leader run` has no command, usually because the
    `--` before it is missing. The job runs nowhere.
    Finding `crontab-refused`: The guard refuses the line because an option, a name or a `LEADER_` setting is
    invalid, so the job runs nowhere.
    """
    once_shell_advice = _suggest_once_shell(crontab)
    for line in crontab.calling:
        for script, call in line.calls:
            if not call.parsed.error:
                continue
            if call.parsed.lacks_command and not call.dashes:  # leader once backup /srv/backup
                code, edits = "crontab-no-command", _insert_dashes(script, call, crontab)
            else:  # an edit helps only with shell syntax, as in: leader once backup -- cd /srv
                code = "crontab-refused"
                edits = wrap_in_shell(script, call) if call.parsed.needs_shell else ()
            summary = f"leader {call.name} refuses this call: {call.parsed.error}"
            # With edits, the corrected line is the remedy. SHELL=leader-once can replace only `leader once`.
            alternative = once_shell_advice if call.name == "once" else ""
            remedy = alternative if edits else "fix the arguments"
            yield DoctorFinding(CRITICAL, code, summary, NO_RUN, remedy, edits, number=line.number)


def _insert_dashes(
    script: ParsedShellLine, call: ParsedLeaderCommand, crontab: ParsedCrontab
) -> tuple[TextEdit, ...]:
    """Suggest where to insert the missing `--` between the arguments of `leader` and the job's command."""
    words = [word.text for word in call.own_arguments]
    for index, word in enumerate(call.own_arguments):
        is_name = word.text[:1] == "-" or word.text in crontab.elections
        with_dashes = [*words[:index], "--", *words[index:]]
        if not is_name and not crontab.host.resolve_call(call.name, with_dashes).error:
            return (script.text.replace_range(word.start, word.start, "-- "),)
    return ()


@rule(Scope.LINES)
def check_once_line(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report crontab lines that the `leader-once` wrapper shell refuses because of an invalid variable."""
    error = line.job.error if line.job else ""
    if line.job and line.job.shell and not crontab.host.has_program(line.job.shell, ""):
        error = f"LEADER_SHELL is {line.job.shell!r}, and there is no such program"
    if error:
        summary, remedy = f"leader-once refuses this line: {error}", "fix the line or its variables"
        yield DoctorFinding(CRITICAL, "crontab-refused", summary, NO_RUN, remedy)


@rule(Scope.CALLING)
def check_run_timeout(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report recurring `leader run` calls that wait for leadership without a timeout.

    Finding `crontab-run-unbounded`: A scheduled `leader run` has no `--timeout`, or has `--service`. Each
    scheduled run can add another process that waits for leadership, so they pile up.
    """
    host = crontab.host
    for script, call in line.calls if line.entry.schedule else ():  # an `@reboot` line starts only once
        # `check_arguments` reports a call with a usage error.
        if call.name != "run" or call.parsed.error:
            continue
        code = "crontab-run-unbounded"
        if "--service" in call.parsed.values:  # it accepts no --timeout
            summary, impact = "leader run --service has a schedule", "each scheduled run adds a process"
            # `leader cron`, the scheduler for containers, has no @reboot.
            place = "outside the crontab" if host.scheduler else "from a systemd unit or with @reboot"
            yield DoctorFinding(WARNING, code, summary, impact, f"start it once, {place}")
        elif "--timeout" not in call.parsed.values:
            severity = CRITICAL if _waiting_runs_pile_up(line, call, host.cron) else WARNING
            summary = "leader run has no --timeout"
            impact = "on a follower it waits forever, and each scheduled run adds a process"
            edit = script.text.insert_after(call.command.end, " --timeout 10s")
            yield DoctorFinding(severity, code, summary, impact, edits=(edit,))


def _waiting_runs_pile_up(line: CrontabLine, call: ParsedLeaderCommand, cron: CronDialect) -> bool:
    """Return whether each due time surely leaves another `leader run` waiting on a follower.

    They all start their command after a hand-over. Any program before the call may prevent that, as in
    `flock -n LOCK leader run …` or `pgrep worker || leader run …`, and `$OPTIONS` may contain a timeout.
    """
    # anacron and systemd-cron do not start a job while its previous run is active.
    starts_second_copy = cron.starts_overlapping_runs and cron not in (ANACRON, SYSTEMD)
    # `line.job` means SHELL=leader-once, under which a follower starts nothing of the line.
    if line.job or not line.script or not starts_second_copy:
        return False
    programs = (*started_programs(command) for command in local_commands(line.script))
    # Commands such as `cd` and `export` only prepare the call, so they are skipped.
    first = next((word for word in programs if word.text not in PREPARATIONS), None)
    return first is call.program and not any(word.is_expanded for word in call.own_arguments)


@rule(Scope.FILE)
def check_guard_coverage(crontab: ParsedCrontab) -> Findings:
    """Report commands that run on every node despite a leadership check earlier in their crontab line.

    A question such as `is-leader` must be joined to them: `leader is-leader; a` guards nothing, and
    `leader is-leader && a; b` misses b. A wrapper such as `once` must be given them all, in quotes.

    Finding `crontab-guard-not-joined`: The job is not joined to its guard with `&&`, as in
    `leader is-leader; job`, so it runs on every node.
    Finding `crontab-guard-ends`: The guard covers only a part of the line. In `leader is-leader && a; b`,
    every node runs `b`.
    """
    once_shell_advice = _suggest_once_shell(crontab)
    for line in crontab.calling:
        for guard in line.incomplete_guards:
            name, operator = guard.call.name, guard.operator.replace("\n", "end of the line")
            if is_question := name in ("is-leader", "wait"):
                edits = _join_to_guard(guard)
                remedy = "" if edits else "put all leader-only commands into braces"
            else:
                # Inside the quotes, a pipe would hide the job's exit code from `leader once`.
                pipefail = name == "once" and operator == "|" and crontab.host.has_program("/bin/bash", "")
                edits = wrap_in_shell(guard.script, guard.call, pipefail=pipefail)
                remedy = once_shell_advice if name == "once" else ""  # the corrected line is appended
                remedy = remedy if edits else "put all leader-only commands into the quotes after -c"
            # The wrong operator directly follows the question, as in `leader is-leader; a`.
            if is_question and (guard.is_next or _ends_at_bash_redirect(guard)):
                operator = "the &> of other shells" if _ends_at_bash_redirect(guard) else operator
                code, impact = "crontab-guard-not-joined", "the next command runs on every node"
                summary = f"leader {name} is followed by {operator}, not by &&"
            else:  # the guard covers a, but not b: `leader is-leader && a; b` or `leader once job -- a; b`
                code = "crontab-guard-ends"
                summary = f"leader {name}{' &&' * is_question} guards the line only up to the {operator}"
                impact = f"the command after the {operator} also runs on nodes that do not lead"
            yield DoctorFinding(CRITICAL, code, summary, impact, remedy, edits, number=line.number)


def _suggest_once_shell(crontab: ParsedCrontab) -> str:
    """Return advice to use SHELL=leader-once, which restricts whole crontab lines to the leader.

    Return "" unless this cron supports that setting and it would fix at least two `leader once` lines.
    """
    # It fixes both `leader once job -- a; b`, which leaves b unguarded, and `leader once job -- cd /srv`,
    # which needs a shell.
    count = sum(
        any(guard.call.name == "once" for guard in line.incomplete_guards)
        or any(call.name == "once" and call.parsed.needs_shell for _, call in line.calls)
        for line in crontab.calling
    )
    # `leader cron` (`host.scheduler`) already guards every line that way.
    if count < 2 or crontab.host.scheduler or not crontab.host.cron.supports_shell:  # noqa: PLR2004 - the advice needs several lines
        return ""
    shell = crontab.host.once_shell
    return f"put these lines into a file of their own below SHELL={shell}, without leader once JOB --; or "


def _join_to_guard(guard: IncompleteCrontabGuard) -> tuple[TextEdit, ...]:
    """Return edits that make the rest of a crontab line conditional on its leadership check.

    The commands are attached with `&&`, and grouped in braces unless `&&` joins them all:
    `leader is-leader; a; b` becomes `leader is-leader && { a; b; }`.
    """
    # `pipeline` is the one with the check. Its `start` is the offset of the operator after it.
    text, pipeline = guard.script.text, guard.pipeline
    if guard.operator == "|":  # `leader is-leader | a`
        return (_replace_with_and(text, pipeline.pipes[0], "|"),)
    if _ends_at_bash_redirect(guard):
        return (text.replace_range(pipeline.start, pipeline.start + 1, ""),)  # `&>` becomes `>`
    edits = [] if pipeline.operator == "&&" else [_replace_with_and(text, pipeline.start, pipeline.operator)]
    last = guard.later[-1]
    # A final `&` needs the braces too, or it would put the check into the background with the job.
    if last.operator == "&" or any(other.operator != "&&" for other in guard.later[:-1]):
        # A `}` must follow `;` or `&`. Use the line's own if it ends with one. `call.end` is where its
        # commands end.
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
    if script.quote == "'":  # the call is in `sh -c '…'`, and single quotes cannot be nested
        return ()
    if not call.dashes or not call.wrapped_command:  # no `-- COMMAND`, as in `leader once job -c 'a'; b`
        return _extend_quotes(script, call)
    text, (first, *others) = script.text, call.wrapped_command
    opening = "-c " if call.name == "once" else "-- sh -c "  # only `once` has a -c of its own
    if pipefail:
        opening = "-- /bin/bash -o pipefail -c "
    # `leader once job -- 'a; b'` has its quotes already. If more words follow them, the intent is unclear.
    if call.parsed.needs_shell and first.raw.startswith(("'", '"')):
        return () if others else (text.replace_range(call.dashes.start, first.start, opening),)
    start = text.replace_range(call.dashes.start, first.start, opening + "'")
    return start, *quote_until(text, first.start, call.end)


def _extend_quotes(script: ParsedShellLine, call: ParsedLeaderCommand) -> tuple[TextEdit, ...]:
    """Return edits that move trailing commands into the quoted script: `-c 'a'; b` becomes `-c 'a; b'`.

    A pipe or redirection applies to the whole script, so `-c 'a; b' > f` becomes `-c '{ a; b; } > f'`.
    """
    option, quoted = (call.program, call.command, *call.own_arguments)[-2:]  # should be -c and its script
    # `inner` is that script, or None if it could not be parsed. It has the same key as its call.
    inner = script.nested.get(next(key for key, each in script.calls.items() if each.program is call.program))
    # The script must be one quoted string, unlike that in -c 'a'"$b".
    if option.text != "-c" or inner is None or not QUOTED_SCRIPT.fullmatch(quoted.raw):
        return ()
    text, quote, end = script.text, quoted.raw[0], quoted.end
    rest = text.text[end : call.end]  # the trailing commands: `; b`
    if quote == '"' and set(rest) & set('"$`\\'):  # these would be interpreted twice
        return ()
    # Nothing can be appended to a script that ends with `;`, `&` or a comment.
    if inner.tree.end < len(inner.text.text.rstrip()):
        return ()
    edits = quote_until(text, end, call.end, quote)
    first, *others = inner.tree.pipelines
    is_single_command = not (others or first.pipes or first.parts[0].redirects)
    # Without braces, the pipe or redirection would apply only to the script's last command.
    if PIPE_OR_REDIRECT.match(rest) and not is_single_command:
        opening = text.replace_range(quoted.start, quoted.start + 1, quote + "{ ")
        return opening, text.replace_range(end - 1, end, "; }"), *edits
    return text.replace_range(end - 1, end, ""), *edits


@rule(Scope.LINES)
def check_election(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report elections that are not in the configuration.

    Finding `crontab-election`: The line names an election that this node does not have, so this node never
    starts the job. If no node has it, the job runs nowhere.
    """
    requested = [(f"leader {call.name}", call.election) for _, call in line.calls if call.name in GUARDS]
    if line.job and not line.job.error:  # a valid line under SHELL=leader-once
        requested.append((ONCE_SHELL, line.job.values["--election"]))
    for program, election in requested:
        # Without a configuration there are no elections to compare, and `$ELECTION` may be any of them.
        if not crontab.elections or election in crontab.elections or set("$`") & set(election):
            continue
        if nodes := crontab.host.nodes_without_election(election):
            # The job runs on the other nodes, and naming another election would move it.
            summary = f"the election {election!r} is not configured on {', '.join(nodes)}"
            impact = f"{program} exits 2 there, and only the nodes that have the election run the job"
            remedy = observe_election_advice(election)
        else:
            summary, impact = f"there is no election {election!r}", f"{program} exits 2 on every node"
            remedy = f"use one of these instead: {', '.join(sorted(crontab.elections))}"
        yield DoctorFinding(CRITICAL, "crontab-election", summary, impact, remedy)


@rule(Scope.GUARDED)
def check_job_permission(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report users who lack permission to run jobs with `leader once`.

    Finding `crontab-user-refused`: The line's user [may not use](once.md#other-users) `leader once` or
    `leader-once`, so the job does not run. Add the user to `jobs.users`.
    """
    user = line.entry.user or crontab.owner  # empty for a draft whose owner is unknown
    # After `sudo -u app`, the agent sees that user, and not the line's.
    changes_user = any(name in line.entry.line.split() for name in USER_CHANGERS)
    is_once = line.shell == ONCE_SHELL or any(call.name == "once" for _, call in line.calls)
    if is_once and user and not changes_user and not crontab.host.may_claim(user):
        summary = f"the user {user} may not run jobs under leader once"
        remedy = f"to allow it, run on every node: {add_job_user_command(user)}"
        yield DoctorFinding(CRITICAL, "crontab-user-refused", summary, NO_RUN, remedy)


@rule(Scope.GUARDED)
def check_socket_permission(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report users who cannot open the agent's socket, as under `[api] socket_mode = "0660"`.

    Finding `crontab-socket-denied`: The line's user cannot open the agent's socket, so this node never starts
    the job.
    """
    host = crontab.host
    user = line.entry.user or crontab.owner
    # BusyBox's cron does not pass a LEADER_SOCKET above the line on to it.
    socket = choose_client_socket(line.entry.settings if host.cron.supports_variables else {})
    # The user and the socket are not those above in `sudo -u app leader …` or `leader … --socket PATH`.
    is_direct_call = any(direct_guards(line)) and not SELECTS_SOCKET.search(line.entry.line)
    # `check_socket` reports a line that looks for another socket than the agent's. `host.socket` is empty,
    # and so matches nothing, unless exactly one agent runs.
    if is_direct_call and socket == host.socket and host.is_socket_denied(user, socket):
        summary, impact = f"the user {user} cannot open {socket}", "so this node never starts the job"
        remedy = "add the user to [api] group, or check [api] socket_mode and the socket's directory"
        yield DoctorFinding(CRITICAL, SOCKET_DENIED, summary, impact, remedy)
