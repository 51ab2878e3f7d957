"""Rules for crontab variables that are mistyped, misplaced or ignored.

`rule.py` explains the terms, such as `line.job`, `script.calls` and `edits`.
"""

import re
from collections.abc import Iterator
from difflib import get_close_matches

from leader.api.job_settings import ALERT_AFTER
from leader.base.immutable import immutable
from leader.base.paths import choose_client_socket
from leader.base.shell_parser import ShellToken, TextEdit
from leader.config.keys import API, JOBS, VARIABLES
from leader.doctor import (
    CRITICAL,
    INFO,
    WARNING,
    DoctorFinding,
    Findings,
    FindingSeverity,
)
from leader.doctor.cron.rule import (
    USUAL_PATH,
    Scope,
    all_commands,
    rule,
)
from leader.jobs.crontab.claiming_lines import find_ask_reason
from leader.jobs.crontab.guarded_lines import (
    ASSIGNMENT,
    WRAPPERS,
    ParsedShellLine,
    command_name,
    simple_commands,
)
from leader.jobs.crontab.inventory_lines import read_alert_after
from leader.jobs.crontab.parser import CRONTAB_VARIABLES, JOB_SETTING_OPTIONS, CrontabLine, ParsedCrontab
from leader.jobs.crontab.syntax import ONCE_SHELL, CrontabVariable
from leader.model.inventory import SETTING_IGNORED

ONCE_VARIABLES = ("LEADER_JOB", "LEADER_ELECTION", "LEADER_SHELL", *JOB_SETTING_OPTIONS)
"""Variables that only leader-once reads."""
AGENT_VARIABLES = {key.variable for key in (*JOBS, *API) if key.variable}
"""Variables that look like settings of a job, but apply only in the agent's environment."""
KNOWN_VARIABLES = {
    *CRONTAB_VARIABLES,
    *(set(VARIABLES) - AGENT_VARIABLES),
    "LEADER_CONFIG",
    "LEADER_STATE_DIR",
    "LEADER_TERM",
    "LEADER_TRACEBACK",
}
EXPORTING_COMMANDS = {"export", "declare", "readonly", "typeset"}
SPACED_EQUALS = re.compile(r"[ \t]+=[ \t]*")
SELECTS_SOCKET = re.compile(r"LEADER_(?:SOCKET|RUNTIME_DIR)=|--socket")
VARIABLE_REFERENCE = re.compile(r"\$\{?(\w+)")
MIN_SIMILARITY = 0.85
"""High enough that the shared prefix alone is no match."""


@rule(Scope.FILE)
def check_socket(crontab: ParsedCrontab) -> Findings:
    """Report the first line that will not find the running agent's socket. One setting repairs them all.

    Finding `crontab-socket`: The agent listens on another socket than the one that this crontab's guards
    connect to, so this node never starts those jobs.
    """
    socket, supports_variables = crontab.host.socket, crontab.host.cron.supports_variables
    # `socket` is empty unless exactly one agent runs. BusyBox's cron does not pass crontab variables on.
    for line in crontab.lines if socket else ():
        client_socket = choose_client_socket(line.entry.settings if supports_variables else {})
        uses_agent = line.calls or line.shell == ONCE_SHELL
        # A line that chooses its own socket, as with `--socket PATH`, may mean another agent.
        if not uses_agent or client_socket == socket or SELECTS_SOCKET.search(line.entry.line):
            continue
        summary = f"the agent listens at {socket}, but cron jobs connect to {client_socket}"
        why = "cron does not have the environment that the agent was started in, so the job runs on no node"
        remedy = f"put this above line {line.number}: LEADER_SOCKET={socket}"
        if not supports_variables:
            remedy = f"write it at the start of each line: LEADER_SOCKET={socket} COMMAND"
        yield DoctorFinding(CRITICAL, "crontab-socket", summary, why, remedy, number=line.number)
        return


@rule(Scope.SETTINGS)
def check_variables(crontab: ParsedCrontab, setting: CrontabVariable) -> Findings:
    """Report variables that cron ignores or misreads.

    Finding `crontab-path-unexpanded`: `PATH=` contains a variable such as `$PATH`, which cron does not
    expand. A job fails if it needs a program from those directories.
    Finding `crontab-zone-ignored`: This cron does not apply the file's `CRON_TZ=` or `TZ=` to the schedules.
    The jobs start by cron's own time zone, perhaps hours from the intended time.
    """
    cron = crontab.host.cron
    if setting.name == "PATH" and "$" in setting.value and cron.supports_variables:
        # `PATH=/opt/bin:$PATH` can be corrected with the usual directories. `PATH=$HOME/bin` cannot.
        path = setting.value.replace("${PATH}", USUAL_PATH).replace("$PATH", USUAL_PATH)
        impact = "cron expands no variables there, so those directories are not searched"
        remedy = "list the directories in full" if "$" in path else ""
        edits = () if "$" in path else (TextEdit(0, len(setting.line), f"PATH={path}"),)
        yield DoctorFinding(WARNING, "crontab-path-unexpanded", "PATH has a $", impact, remedy, edits)
    if setting.name == "CRON_TZ" and not cron.supports_time_zone:
        impact = f"{cron.name} keeps the machine's own time zone, so jobs may start at unintended times"
        remedy = f"delete line {setting.number}, and write the times in the zone of the machine"
        yield DoctorFinding(WARNING, "crontab-zone-ignored", "CRON_TZ does nothing here", impact, remedy)


@rule(Scope.FILE)
def check_tz_variable(crontab: ParsedCrontab) -> Findings:
    """Report a `TZ=` above jobs that no `CRON_TZ` schedules. It is a note, since the commands may need it."""
    cron = crontab.host.cron
    # Some crons, such as systemd-cron, may treat TZ like CRON_TZ. There is then nothing to report.
    entries = (line.entry for line in crontab.checked_lines if cron.schedules_ignore_tz)
    # The values of TZ that apply to a scheduled line without CRON_TZ.
    zones = {entry.settings.get("TZ") for entry in entries if entry.schedule and not entry.zone_name(cron)}
    for setting in crontab.crontab.settings:
        if setting.name == "TZ" and setting.value and setting.value in zones:
            summary = "TZ does not move the schedules below it"
            impact = f"{cron.name} starts those jobs by its own time zone"
            change = f"add CRON_TZ={setting.value}" if cron.supports_time_zone else "convert them to cron's"
            remedy = f"if the times are meant in the zone of this TZ, {change}"
            yield DoctorFinding(INFO, "crontab-zone-ignored", summary, impact, remedy, number=setting.number)


@rule(Scope.CALLING)
def check_assignments_without_shell(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report settings in a command, such as LEADER_MAX_RUN, that work only under SHELL=leader-once.

    In `LEADER_MAX_RUN=1h leader is-leader && job`, it is surely meant for the guard, so it is critical. Any
    other, as in `leader is-leader && LEADER_MAX_RUN=1h job.sh`, may be meant for a script.

    Finding `crontab-setting-ignored`: A `LEADER_` setting or a retry delay is in the wrong place, has an
    invalid value, or does not apply to this line. The job runs without it, for example without its time
    limit.
    """
    # leader-once reads the settings if it is the line's shell (`line.job`), or if the line calls it itself.
    if line.script is None or line.job or ONCE_SHELL in line.entry.line:
        return
    # `line.assignments` has only the variables that are set before the line's first command.
    for_guard = line.assignments if _has_only_is_leader(line) else {}
    for name in dict.fromkeys(found.name for found in _assignments(line.script)):
        # LEADER_ELECTION counts only before the guard. Other programs read it too, as the library does in a
        # job.
        is_setting = name in JOB_SETTING_OPTIONS or (name == "LEADER_ELECTION" and name in for_guard)
        if is_setting and not _obeys_setting(crontab, line, name, for_guard.get(name)):
            yield _ignored_setting(CRITICAL if name in for_guard else WARNING, line.number, name)


@rule(Scope.FILE)
def check_settings_without_shell(crontab: ParsedCrontab) -> Findings:
    """Report a line such as `LEADER_MAX_RUN=1h` in a file that has guards, but never uses leader-once."""
    # `leader cron` runs every line under leader-once (`line.job`), although the file does not mention it.
    uses_once_shell = ONCE_SHELL in crontab.text or any(line.job for line in crontab.lines)
    for setting in crontab.crontab.settings if crontab.calling and not uses_once_shell else ():
        obeyed = (_obeys_setting(crontab, line, setting.name, setting.value) for line in crontab.calling)
        if setting.name in JOB_SETTING_OPTIONS and not any(obeyed):
            yield _ignored_setting(WARNING, setting.number, setting.name)


def _obeys_setting(crontab: ParsedCrontab, line: CrontabLine, name: str, value: str | None) -> bool:
    """Return whether an `is-leader` line does what a setting says. `value` is None if its guard lacks it.

    A line that claims its runs skips overlapping ones, so it obeys `LEADER_OVERLAP=skip`. An empty value and
    `LEADER_OVERLAP=allow` ask for nothing. LEADER_ALERT_AFTER works in every `is-leader` line.
    """
    if not _has_only_is_leader(line) or line.script is None:
        return False
    _, call = line.calls[0]
    match name, value:
        case "LEADER_OVERLAP", "skip":
            # The call claims its run unless there is a reason why it only asks who leads, such as a loop.
            return find_ask_reason(line.script, call, crontab.host.cron) is None
        case "LEADER_ELECTION", _:
            # The call names the same election itself, or may do so: `leader is-leader $LEADER_ELECTION`.
            return "$" in call.election or call.election == (value or "default")
    return name == ALERT_AFTER.variable or value == "" or (name, value) == ("LEADER_OVERLAP", "allow")


def _ignored_setting(severity: FindingSeverity, number: int, name: str) -> DoctorFinding:
    summary, impact = f"{name} does nothing here", "only leader-once reads it"
    if name == "LEADER_OVERLAP":
        impact = "outside leader-once it works only as skip, before an is-leader call that records its runs"
    if name == "LEADER_ELECTION":
        remedy = "name the election in the call: leader is-leader ELECTION"
    else:
        remedy = f"pass {JOB_SETTING_OPTIONS[name]} to leader once instead"
    return DoctorFinding(severity, SETTING_IGNORED, summary, impact, remedy, number=number)


@rule(Scope.FILE)
def check_once_variables(crontab: ParsedCrontab) -> Findings:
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
        yield DoctorFinding(WARNING, SETTING_IGNORED, summary, impact, remedy, number=setting.number)


@rule(Scope.FILE)
def check_inherited_parents(crontab: ParsedCrontab) -> Findings:
    """Report `LEADER_NEEDS` on a line of its own, where it looks like a setting of the next job alone.

    Finding `crontab-parent-inherited`: `LEADER_NEEDS` is on a line of its own, so it applies to every job
    below it, not only the next one. None of them start if a job that it names fails.
    """
    # It affects only the lines below it that run under SHELL=leader-once (`line.job`). An empty value resets
    # it, and `check_once_variables` reports a cron that does not pass variables on.
    last_number = max((line.number for line in crontab.lines if line.job), default=0)
    for setting in crontab.crontab.settings if crontab.host.cron.supports_variables else ():
        if setting.name == "LEADER_NEEDS" and setting.value and setting.number < last_number:
            summary = "LEADER_NEEDS is on a line of its own"
            impact = "every job below it waits for those jobs, and does not start if one of them fails"
            remedy = (
                f"write it in each line that needs it: LEADER_NEEDS={''.join(setting.value.split())} COMMAND"
            )
            yield DoctorFinding(
                WARNING, "crontab-parent-inherited", summary, impact, remedy, number=setting.number
            )


@rule(Scope.FILE)
def check_trailing_variables(crontab: ParsedCrontab) -> Findings:
    """Report settings of leader-once that come after the last job."""
    last_number = max((line.number for line in crontab.lines), default=0)
    is_used = any(line.shell == ONCE_SHELL for line in crontab.lines)
    for setting in crontab.crontab.settings if is_used else ():
        # An empty value resets the setting for lines that are appended later.
        if setting.name in ONCE_VARIABLES and setting.value and setting.number > last_number:
            summary, impact = f"{setting.name} does nothing here", "it applies only to the lines below it"
            remedy = "move it above the jobs that it is meant for"
            yield DoctorFinding(WARNING, SETTING_IGNORED, summary, impact, remedy, number=setting.number)


@rule(Scope.LINES)
def check_variable_position(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report job settings such as `LEADER_JOB=x` that are not at the start of the crontab command.

    `cd /srv && LEADER_JOB=x job` becomes `LEADER_JOB=x; cd /srv && job`. If an assignment cannot simply be
    moved, as after `export`, the remedy only says how the line must start.
    """
    # Only SHELL=leader-once (`line.job`) and `is-leader` take their settings from the start of the line.
    if not (line.script and (line.job or _has_only_is_leader(line))):
        return
    misplaced = [found for found in _assignments(line.script) if _is_ignored(line, found)]
    if not misplaced:
        return
    names = list(dict.fromkeys(found.name for found in misplaced))
    summary = f"{', '.join(names)} {'comes' if len(names) == 1 else 'come'} after the line's first command"
    severity, guard = WARNING, ONCE_SHELL if line.job else "is-leader"
    impact = f"{guard} reads only variables set before it, and env and export are commands too"
    # An `is-leader` line still works then. But its job keeps a name that is generated from the line's text,
    # and so changes with each edit.
    if names == ["LEADER_JOB"] and not line.job:
        severity, impact = INFO, "each edit starts a new history; this fix does too, and ends a disable"
    settings = "".join(dict.fromkeys(f"{found.word.raw}; " for found in misplaced))
    removals = [found.removal for found in misplaced if found.removal]
    if len(removals) == len(misplaced):
        remedy, edits = "", (TextEdit(line.entry.start, line.entry.start, settings), *removals)
    else:
        remedy, edits = f"start the line with: {settings}COMMAND", ()
    yield DoctorFinding(severity, SETTING_IGNORED, summary, impact, remedy, edits)


def _has_only_is_leader(line: CrontabLine) -> bool:
    """Return whether `is-leader` is a line's only guard."""
    return not line.job and {call.name for _, call in line.calls} == {"is-leader"}


@rule(Scope.GUARDED)
def check_plain_alert_threshold(crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report an invalid `LEADER_ALERT_AFTER` of an `is-leader` line. Its guard does not refuse it."""
    if _has_only_is_leader(line) and not isinstance(error := read_alert_after(line, crontab.host.cron), int):
        impact = "every failure raises an alert"
        yield DoctorFinding(WARNING, SETTING_IGNORED, str(error), impact, "correct the number")


@immutable
class _Assignment:
    """A word in a shell line that sets a variable."""

    word: ShellToken
    is_before_first_command: bool
    removal: TextEdit | None
    """The edit that deletes it; None if it cannot simply be moved to the start of the line."""

    @property
    def name(self) -> str:
        """The variable's name."""
        return self.word.text.partition("=")[0]


def _assignments(root: ParsedShellLine) -> Iterator[_Assignment]:
    """Yield the assignments in a line and its nested scripts, including those after `env` or `export`."""
    has_command = False
    for script, command in all_commands(root):
        program, is_prefix = command_name(command), True  # `is_prefix` is true until the program's word
        # Without its assignments, `export` would print the whole environment. And one in a nested script is
        # written for that script's quotes.
        is_movable = script is root and program not in EXPORTING_COMMANDS
        for word in command.words:
            # `raw` has the word's quotes, and `text` does not. The shell accepts only an unquoted name, but
            # `env "A=1"` works too. The nested script in `nice sh -c 'A=1 job'` must not count as one.
            if not ASSIGNMENT.match(word.raw if is_prefix or id(command) in script.nested else word.text):
                has_command, is_prefix = True, False
            elif is_prefix or program in WRAPPERS | EXPORTING_COMMANDS:  # not the argument in `make A=1`
                # The removal takes the word and one space. Deleting the last word of `A=1; job` would leave a
                # stray `;`. A quoted "A=1" would be no assignment at the start of the line.
                is_followed = word is not command.words[-1] and script.text.text[word.end].isspace()
                can_remove = is_movable and is_followed and ASSIGNMENT.match(word.raw)
                removal = script.text.replace_range(word.start, word.end + 1, "") if can_remove else None
                yield _Assignment(word, not has_command, removal)


def _is_ignored(line: CrontabLine, assignment: _Assignment) -> bool:
    """Return whether an assignment in a guarded line is a setting that has no effect."""
    name, _, value = assignment.word.text.partition("=")
    settings = ONCE_VARIABLES if line.job else ("LEADER_JOB", ALERT_AFTER.variable)
    if name not in settings or ONCE_SHELL in line.entry.line:  # a nested leader-once may read it
        return False
    if name in value:  # `sudo A="$A" job` only passes a variable on
        return False
    if name not in line.assignments:
        return True
    return not assignment.is_before_first_command and value != line.assignments[name]


@rule(Scope.GUARDED)
def check_spaced_assignments(_crontab: ParsedCrontab, line: CrontabLine) -> Findings:
    """Report `LEADER_JOB = x job`. cron allows such spaces in a line of its own, but the shell does not.

    The shell then takes a setting's name for the command's program. That tells the mistake from an argument,
    as in `echo LEADER_JOB = x`.
    """
    if line.script is None:
        return
    edits = tuple(
        line.script.text.replace_range(*match.span(), "=")
        for command, _ in simple_commands(line.script.tree)
        for word in command.words
        if word.raw in CRONTAB_VARIABLES
        and command_name(command) in CRONTAB_VARIABLES
        and (match := SPACED_EQUALS.match(line.script.text.text, word.end))
    )
    if edits:
        summary = "a setting has a space before its ="
        impact = "the shell takes the setting's name for a program, so the job does not run"
        yield DoctorFinding(CRITICAL, "crontab-syntax", summary, impact, edits=edits)


@rule(Scope.FILE)
def check_variable_names(crontab: ParsedCrontab) -> Findings:
    """Report unknown or misspelled LEADER_* variable names, unless the crontab's own commands use them.

    Finding `crontab-setting-unknown`: A variable looks like a setting of leader, but is misspelt or is not
    for crontabs. The job runs as if it were not set.
    """
    known = KNOWN_VARIABLES | set(VARIABLE_REFERENCE.findall(crontab.text))
    names = [(setting.number, setting.name) for setting in crontab.crontab.settings]
    names += [(line.number, name) for line in crontab.guarded for name in line.assignments]
    for number, name in names:
        if name in known:
            continue
        similar = get_close_matches(name.upper(), CRONTAB_VARIABLES, 1, MIN_SIMILARITY)
        if similar or name.startswith("LEADER_"):  # LEADR_JOB and LEADER_FOO, but not MAILTO
            summary, impact = f"{name} is not a setting of leader", "it is ignored"
            remedy = f"write {similar[0]}" if similar else f"use one of {', '.join(CRONTAB_VARIABLES)}"
            if name in AGENT_VARIABLES:  # spelled correctly, but only the agent reads it
                summary, remedy = f"{name} is not a crontab setting", "set it in the agent's environment"
            yield DoctorFinding(WARNING, "crontab-setting-unknown", summary, impact, remedy, number=number)
