"""Rules for `SHELL=` lines, and for commands that need another shell than the one that runs them.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from bisect import bisect
from collections.abc import Iterator
from itertools import pairwise

from leader.base.shell_parser import TextEdit, tokenize
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.doctor.cron.rule import (
    USUAL_PATH,
    Scope,
    format_line_numbers,
    rule,
)
from leader.jobs.crontab.guarded_lines import ParsedShellLine, command_name, simple_commands
from leader.jobs.crontab.parser import CRONTAB_VARIABLES, CrontabLine, ParsedCrontab
from leader.jobs.crontab.syntax import ONCE_SHELL, CrontabVariable
from leader.model.inventory import SHELL_OVERRIDDEN

BASH_BUILTINS = {"source", "[[", "pushd", "popd", "shopt", "declare", "let", "disown", "mapfile"}
BASH_EXPANSION = re.compile(r"\$\{?(?:RANDOM|PIPESTATUS)\b|\$\{\w+(?:[/^,\[]|:\d)[^{}]*\}")
"""Finds `$RANDOM`, `$PIPESTATUS`, and forms such as `${a/b/c}`, `${a^}`, `${a[0]}` and `${a:1}`."""
BASH_OPERATOR = re.compile(r"&>>?|<<<|(?<!\$)\{[\w./-]{0,80}(?:,|\.\.)[\w.,/-]{0,80}\}")
"""Finds `&>`, `&>>`, `<<<`, and brace expansions such as `{a,b}` and `{1..5}`."""
QUOTED_OR_ESCAPED = re.compile(r"""(?P<double>"(?:[^"\\]|\\.)*+")|'[^']*'|\\.""")


@rule(Scope.SETTINGS)
def check_shell(crontab: ParsedCrontab, setting: CrontabVariable) -> Findings:
    """Report a SHELL= setting that names a missing program.

    Also report SHELL=leader-once if this cron implementation does not apply SHELL to every line.

    Finding `crontab-shell`: `SHELL=` is not the full path of an existing program, so the lines below it do
    not run.
    Finding `crontab-shell-unfit`: This cron does not start every line with `SHELL=`, so `leader-once` cannot
    guard the file, and some lines would run on every node.
    """
    host = crontab.host
    if setting.name != "SHELL":
        return
    if _shell_name(setting) == ONCE_SHELL and not host.cron.supports_shell:
        summary = f"{host.cron.name} does not start every line with the program that SHELL= names"
        impact = "some lines would run on every node"
        remedy = "guard each line on its own: leader once JOB -c 'LINE'"
        yield DoctorFinding(CRITICAL, "crontab-shell-unfit", summary, impact, remedy)
    # cron does not search PATH for the shell, so `SHELL=bash` fails too. A full path needs no PATH.
    elif not setting.value.startswith("/") or not host.has_program(setting.value, ""):
        path, summary = _find_shell(crontab, setting), f"there is no program {setting.value!r}"
        impact = "cron treats everything after the = as a program's path, and runs no line if it is missing"
        remedy = "" if path else "install it on every node first, or name another one by its full path"
        edits = (TextEdit(0, len(setting.line), f"SHELL={path}"),) if path else ()
        yield DoctorFinding(CRITICAL, "crontab-shell", summary, impact, remedy, edits)


def _find_shell(crontab: ParsedCrontab, setting: CrontabVariable) -> str:
    """Return the program that a setting probably means, such as /bin/bash for `SHELL=bash -e`, or ""."""
    name = (setting.value.split() or [""])[0].rpartition("/")[2]
    paths = [f"{folder}/{name}" for folder in reversed(USUAL_PATH.split(":"))]
    paths += [crontab.host.once_shell] if name == ONCE_SHELL else []
    return next((path for path in paths if name and crontab.host.has_program(path, "")), "")


@rule(Scope.FILE)
def check_guard_scope(crontab: ParsedCrontab) -> Findings:
    """Report a SHELL=leader-once that a later SHELL= overrides, or else one that comes after all jobs.

    Finding `crontab-shell-unused`: The `SHELL=` line of `leader-once` has no job below it, and the jobs above
    it run on every node.
    """
    yield from (overrides := list(_overriding_shells(crontab)))
    guards = [setting for setting, _ in _shell_sections(crontab) if _shell_name(setting) == ONCE_SHELL]
    is_used = any(line.shell == ONCE_SHELL for line in crontab.lines)
    has_unguarded_jobs = len(crontab.guarded) < len(crontab.lines)
    # An unused guard is harmless if every line has its own, and an overridden one was reported above.
    if guards and has_unguarded_jobs and not (is_used or overrides):
        summary, number = f"SHELL={guards[-1].value} guards no line", guards[-1].number
        impact = "it applies only to the lines below it, so the jobs above it run on every node"
        remedy = "move it above the jobs that must run on one node, or delete it"
        yield DoctorFinding(CRITICAL, "crontab-shell-unused", summary, impact, remedy, number=number)


def _overriding_shells(crontab: ParsedCrontab) -> Findings:
    """Report each SHELL= below the guard that has unguarded lines.

    A `SHELL=/bin/bash` that cancels the guard before any job is surely a mistake. So is one whose lines have
    settings such as LEADER_JOB. Any other may begin a section for every node, and is only a warning.

    Finding `crontab-shell-overridden`: A second `SHELL=` replaces `leader-once`, so the lines below it run on
    every node.
    """
    guard, guard_has_jobs = None, False  # the latest SHELL=leader-once, and whether it applies to any line
    for setting, lines in _shell_sections(crontab):
        if _shell_name(setting) == ONCE_SHELL:
            guard, guard_has_jobs = setting, bool(lines)
        elif guard and (unguarded := [line for line in lines if not line.is_guarded]):
            has_settings = any(name in CRONTAB_VARIABLES for line in unguarded for name in line.assignments)
            severity = WARNING if guard_has_jobs and not has_settings else CRITICAL
            summary = f"SHELL={setting.value} overrides the guard in line {guard.number}"
            impact = f"every node runs {format_line_numbers(unguarded)}"
            remedy = f"{_keep_shell_remedy(crontab, setting)}; move jobs for every node to another file"
            yield DoctorFinding(severity, SHELL_OVERRIDDEN, summary, impact, remedy, number=setting.number)


@rule(Scope.FILE)
def check_replaced_shell(crontab: ParsedCrontab) -> Findings:
    """Report a SHELL= that has no effect because SHELL=leader-once follows it.

    `SHELL=/bin/bash` directly above the guard looks as if bash ran the jobs, but /bin/sh does.

    Finding `crontab-shell-replaced`: A line such as `SHELL=/bin/bash` has no effect, because the `SHELL=` of
    `leader-once` follows it. The jobs run under `/bin/sh`, where bash syntax can fail.
    """
    for (setting, own_lines), (guard, lines) in pairwise(_shell_sections(crontab)):
        # It has an effect on lines of its own, and /bin/sh is what the guard uses anyway.
        if own_lines or _shell_name(setting) in ("sh", "dash", ONCE_SHELL):
            continue
        # `line.job` shows that the next SHELL= is leader-once. A line with its own LEADER_SHELL keeps its
        # shell, and one with an error does not run.
        changed = [line for line in lines if line.job and not line.job.error and line.interpreter == "sh"]
        if changed:
            summary = f"the guard in line {guard.number} replaces SHELL={setting.value}"
            impact = f"/bin/sh runs {format_line_numbers(changed)} instead"
            remedy = _keep_shell_remedy(crontab, setting)
            yield DoctorFinding(
                WARNING, "crontab-shell-replaced", summary, impact, remedy, number=setting.number
            )


def _shell_sections(crontab: ParsedCrontab) -> list[tuple[CrontabVariable, list[CrontabLine]]]:
    """Return each SHELL= setting with the lines that it applies to."""
    settings = [setting for setting in crontab.crontab.settings if setting.name == "SHELL"]
    sections = [(setting, list[CrontabLine]()) for setting in settings]
    for line in crontab.lines:
        if count := bisect(settings, line.number, key=lambda setting: setting.number):
            sections[count - 1][1].append(line)
    return sections


def _shell_name(setting: CrontabVariable) -> str:
    return setting.value.rpartition("/")[2]


def _keep_shell_remedy(crontab: ParsedCrontab, setting: CrontabVariable) -> str:
    if crontab.host.cron.supports_variables:
        return f"change line {setting.number} to LEADER_SHELL={setting.value}"
    return f"delete line {setting.number}, and start each command with LEADER_SHELL={setting.value}"


@rule(Scope.GUARDED)
def check_bash_syntax(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report bash-only syntax in leader-only jobs that will be executed by the dash shell.

    Finding `crontab-bash-syntax`: The command uses bash syntax, such as `source` or `&>`, but dash runs it.
    The job fails, or with `&>` runs in the background, where its failure raises no alert.
    """
    for script, shell in _scripts_with_shells(line):
        syntax = next(_bash_syntax(script), "") if crontab.host.is_dash(shell) else ""
        if not syntax:
            continue
        impact = "the command fails or does something else"
        if syntax.startswith("&>"):
            impact = "dash starts the command in the background, so its failure counts as success"
        summary = f"{syntax} is bash syntax, but dash runs this command"
        remedy = _bash_remedy(crontab, line) if script is line.script else "run it with bash -c 'LINE'"
        yield DoctorFinding(WARNING, "crontab-bash-syntax", summary, impact, remedy)


@rule(Scope.GUARDED, is_advisory=True)
def check_bash_redirects(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report `>& FILE` under dash, which accepts only a descriptor's number or `-` there.

    `job >& FILE` becomes `job > FILE 2>&1`.
    """
    edits = tuple(
        edit
        for script, shell in _scripts_with_shells(line)
        if crontab.host.is_dash(shell)
        for operator, target in pairwise(tokenize(script.text.text, is_dash=True))
        if operator.raw == ">&" and not (target.text.isdecimal() or target.text == "-")
        for edit in (
            script.text.replace_range(operator.start, operator.end, ">"),
            script.text.insert_after(target.end, " 2>&1"),
        )
    )
    if edits:
        summary = ">& FILE is bash syntax, but dash runs this command"
        impact = "dash ends with a syntax error, and does not start the command"
        yield DoctorFinding(WARNING, "crontab-bash-syntax", summary, impact, edits=edits)


def _bash_remedy(crontab: ParsedCrontab, line: CrontabLine) -> str:
    if line.shell == ONCE_SHELL and not crontab.host.cron.supports_variables:
        return "start the command with: LEADER_SHELL=/bin/bash;"
    variable = "LEADER_SHELL" if line.shell == ONCE_SHELL else "SHELL"
    return f"put this above line {line.number}: {variable}=/bin/bash"


def _scripts_with_shells(line: CrontabLine) -> Iterator[tuple[ParsedShellLine, str]]:
    """Yield a crontab line's script and its nested `-c` scripts, each with the shell that executes it.

    The shell's name is empty if it is unknown.
    """
    if line.script:
        yield line.script, line.interpreter
        for script in line.script.all_scripts():
            for command_id, inner in script.nested.items():
                if inner.quote and inner.text is not script.text:
                    yield inner, line.interpreter if command_id in script.calls else inner.shell


def _bash_syntax(script: ParsedShellLine) -> Iterator[str]:
    """Yield the constructs that dash lacks, ignoring comments and quoted text."""
    text = script.text.text[: script.tree.end]
    yield from BASH_OPERATOR.findall(QUOTED_OR_ESCAPED.sub(" ", text))
    # In `sh -c "…"`, the outer shell expands the variables. Otherwise keep the text in double quotes, since
    # "$RANDOM" is expanded there.
    if script.quote != '"':
        yield from BASH_EXPANSION.findall(QUOTED_OR_ESCAPED.sub(r" \g<double>", text))
    for command, _ in simple_commands(script.tree):
        name, words = command_name(command), {word.text for word in command.words}
        if name in BASH_BUILTINS & words:  # `source`, but not a program such as ./source
            yield name
        elif name in ("[", "test") and "==" in words:
            yield "=="
        elif name == "set" and "pipefail" in words:
            yield "pipefail"
