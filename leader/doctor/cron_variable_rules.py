"""Rules for crontab variables that are mistyped, misplaced or ignored."""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from itertools import pairwise

from leader.base.paths import choose_client_socket
from leader.config.keys import VARIABLES
from leader.cron.guarded_lines import (
    ASSIGNMENT,
    ParsedShellLine,
    simple_commands,
)
from leader.cron.parser import CRONTAB_VARIABLES, JOB_SETTING_OPTIONS, ONCE_SHELL, ParsedCrontab
from leader.cron.shell_parser import (
    ShellToken,
    TextEdit,
)
from leader.doctor.cron_problem import (
    CRITICAL,
    USUAL_PATH,
    WARNING,
    CrontabProblem,
)

ONCE_VARIABLES = ("LEADER_JOB", "LEADER_SHELL", *JOB_SETTING_OPTIONS)
"""Variables that only leader-once reads."""
KNOWN_VARIABLES = {
    *CRONTAB_VARIABLES,
    *VARIABLES,
    "LEADER_CONFIG",
    "LEADER_STATE_DIR",
    "LEADER_TERM",
    "LEADER_TRACEBACK",
}
SELECTS_SOCKET = re.compile(r"LEADER_(?:SOCKET|RUNTIME_DIR)=|--socket")
VARIABLE_REFERENCE = re.compile(r"\$\{?(\w+)")
MIN_SIMILARITY = 0.85
"""High enough that the shared prefix alone is no match."""


def check_variables(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report variables that cron ignores or misreads."""
    cron = crontab.host.cron
    for setting in crontab.crontab.settings:
        if setting.name == "PATH" and "$" in setting.value and cron.supports_variables:
            path = setting.value.replace("${PATH}", USUAL_PATH).replace("$PATH", USUAL_PATH)
            impact = "cron expands no variables there, so those directories are not searched"
            remedy = "list the directories in full" if "$" in path else ""
            edits = () if "$" in path else (TextEdit(0, len(setting.line), f"PATH={path}"),)
            yield CrontabProblem(
                WARNING, "crontab-path-unexpanded", setting.number, "PATH has a $", impact, remedy, edits
            )
        if setting.name == "CRON_TZ" and not cron.supports_time_zone:
            impact = f"{cron.name} keeps the machine's own time zone, so jobs may start at unintended times"
            remedy = f"delete line {setting.number}, and write the times in the zone of the machine"
            yield CrontabProblem(
                WARNING, "crontab-zone-ignored", setting.number, "CRON_TZ does nothing here", impact, remedy
            )


def check_once_variables(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report standalone `LEADER_*=value` crontab lines that have no effect.

    LEADER_JOB works only on the same line as the job's command. The other variables have no effect if the
    cron implementation does not pass crontab variables to jobs.
    """
    cron = crontab.host.cron
    is_used = any(line.shell == ONCE_SHELL for line in crontab.lines)
    for setting in crontab.crontab.settings:
        if setting.name == "LEADER_JOB" and is_used:
            impact = "it names a single line: from here it would make all lines below one job"
            position = "the line that it names"
        elif setting.name.startswith("LEADER_") and not cron.supports_variables:
            impact, position = f"{cron.name} does not pass it on to the lines below", "each line"
        else:
            continue
        summary = f"{setting.name} does nothing here"
        remedy = f"write it at the start of {position}: {setting.name}={setting.value} COMMAND"
        yield CrontabProblem(WARNING, "crontab-setting-ignored", setting.number, summary, impact, remedy)


def check_variable_position(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report job settings such as `LEADER_JOB=x` that are not at the start of the crontab command."""
    for line in crontab.lines:
        misplaced = _late_setting(line.script) if line.script and line.shell == ONCE_SHELL else None
        if line.script and misplaced:
            setting, following = misplaced
            summary = f"{setting.text.partition('=')[0]} comes after the line's first command"
            impact, start = "leader-once reads only variables set before it", line.entry.start
            edits = (
                TextEdit(start, start, f"{setting.raw}; "),
                line.script.text.replace_range(setting.start, following.start, ""),
            )
            yield CrontabProblem(
                WARNING, "crontab-setting-ignored", line.entry.number, summary, impact, edits=edits
            )


def _late_setting(script: ParsedShellLine) -> tuple[ShellToken, ShellToken] | None:
    """Find the first `leader-once` variable that is set after a command instead of at the start of the line.

    An example is LEADER_JOB in `cd /app && LEADER_JOB=x backup`. Return the assignment and the word after it,
    or None if there is no such variable.
    """
    has_command = False
    for simple, _ in simple_commands(script.tree):
        for word, following in pairwise(simple.words):
            if not ASSIGNMENT.match(word.raw):
                break
            if has_command and word.raw.partition("=")[0] in ONCE_VARIABLES:
                return word, following
        has_command = has_command or any(not ASSIGNMENT.match(word.raw) for word in simple.words)
    return None


def check_variable_names(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report unknown or misspelled LEADER_* variable names, unless the crontab's own commands use them."""
    known = KNOWN_VARIABLES | set(VARIABLE_REFERENCE.findall(crontab.text))
    names = [(setting.number, setting.name) for setting in crontab.crontab.settings]
    names += [(line.entry.number, name) for line in crontab.guarded for name in line.assignments]
    for number, name in names:
        if name in known:
            continue
        similar = get_close_matches(name.upper(), CRONTAB_VARIABLES, 1, MIN_SIMILARITY)
        if similar or name.startswith("LEADER_"):
            summary, impact = f"{name} is not a setting of leader", "it is ignored"
            remedy = f"write {similar[0]}" if similar else f"use one of {', '.join(CRONTAB_VARIABLES)}"
            yield CrontabProblem(WARNING, "crontab-setting-unknown", number, summary, impact, remedy)


def check_variables_without_shell(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report settings such as LEADER_MAX_RUN that a job will ignore.

    These variables work only for jobs that run under SHELL=leader-once.
    """
    others = [line for line in crontab.calling if not line.job and ONCE_SHELL not in line.entry.line]
    names = [(line.entry.number, name) for line in others for name in line.assignments]
    if others and ONCE_SHELL not in crontab.text:
        names += [(setting.number, setting.name) for setting in crontab.crontab.settings]
    for number, name in names:
        if name in JOB_SETTING_OPTIONS:
            summary, impact = f"{name} does nothing here", "only leader-once reads it"
            remedy = f"pass {JOB_SETTING_OPTIONS[name]} to leader once instead"
            yield CrontabProblem(WARNING, "crontab-setting-ignored", number, summary, impact, remedy)


def check_socket(crontab: ParsedCrontab) -> Iterator[CrontabProblem]:
    """Report lines that will not find the running agent's socket."""
    supports_variables = crontab.host.cron.supports_variables
    for line in crontab.lines if crontab.host.socket else ():
        client_socket = choose_client_socket(line.entry.settings if supports_variables else {})
        if (
            (line.calls or line.shell == ONCE_SHELL)
            and client_socket != crontab.host.socket
            and not SELECTS_SOCKET.search(line.entry.line)
        ):
            summary = f"the agent listens at {crontab.host.socket}, but cron jobs connect to {client_socket}"
            impact = (
                "cron does not have the environment that the agent was started in, so the job runs on no node"
            )
            setting = f"LEADER_SOCKET={crontab.host.socket}"
            remedy = f"put this above line {line.entry.number}: {setting}"
            if not supports_variables:
                remedy = f"write it at the start of each line: {setting} COMMAND"
            yield CrontabProblem(CRITICAL, "crontab-socket", line.entry.number, summary, impact, remedy)
            return


RULES = (
    check_socket,
    check_variables,
    check_variables_without_shell,
    check_once_variables,
    check_variable_position,
    check_variable_names,
)
