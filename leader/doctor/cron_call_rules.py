"""Rules for crontab commands that the shell or `leader` rejects, or that escape their guard."""

import re
from collections.abc import Iterator
from difflib import get_close_matches

from leader.cron.dialects import shortest_period_ms
from leader.cron.guarded_lines import (
    COMMANDS,
    GUARDS,
    OTHER_COMMANDS,
    STARTING,
    USER_CHANGERS,
    LeaderCall,
    Loose,
    Script,
)
from leader.cron.parser import ONCE_SHELL, Line, Sheet
from leader.cron.shell_parser import Edit, Text, Word
from leader.doctor import Severity
from leader.doctor.cron_problem import Fault
from leader.durations import format_duration
from leader.paths import choose_client_socket

CRITICAL, WARNING = Severity.CRITICAL, Severity.WARNING
SETTINGS_OF_COMPOUND = re.compile(
    r"(?:LEADER_\w+=[\w./-]+[ \t]+)*LEADER_\w+=[\w./-]+"
    r"(?=[ \t]+(?:(?:if|for|while|until|case|!|\{|\[\[)[ \t]|\())"
)
"""Matches leader-once variables at the start of a line, before something other than a simple command."""


def percent(sheet: Sheet) -> Iterator[Fault]:
    """Report unescaped % characters that truncate a command."""
    for line in sheet.guarded:
        if line.lost_signs:
            what = "the command has a % with no backslash before it"
            why = "cron ends the command there, and passes the rest to its standard input"
            edits = tuple(Edit(at, at, "\\") for at in line.lost_signs)
            yield Fault(CRITICAL, "crontab-percent", line.entry.number, what, why, edits=edits)


def syntax(sheet: Sheet) -> Iterator[Fault]:
    """Report shell syntax errors."""
    for line in sheet.guarded:
        head = SETTINGS_OF_COMPOUND.match(line.entry.line, line.entry.start)
        if head and line.shell == ONCE_SHELL:
            what = "shell syntax follows a variable assignment, where a program is expected"
            edit = Edit(head.end(), head.end(), ";")
            yield Fault(
                CRITICAL, "crontab-syntax", line.entry.number, what, "so the job does not run", edits=(edit,)
            )
        elif line.objection:
            what, why = f"the shell cannot read the command: {line.objection}", "so none of it runs"
            is_started = re.search(r"\bleader (?:once|run)\b.* -- ", line.entry.line)
            remedy = "give the whole line to -c, in quotes: leader once JOB -c 'LINE'" if is_started else ""
            remedy = remedy or "fix the syntax error"
            yield Fault(CRITICAL, "crontab-syntax", line.entry.number, what, why, remedy)


def not_found(sheet: Sheet) -> Iterator[Fault]:
    """Report lines in which cron cannot find the `leader` executable."""
    program = sheet.host.program
    for line in sheet.calling:
        lost = [
            (script.text, call.program) for script, call in line.calls if _is_lost(call.program, line, sheet)
        ]
        if lost:
            what = f"cron does not find {lost[0][1].text} (its PATH is {sheet.path(line.entry)})"
            why = "the shell exits with 127 on every node, so the job runs nowhere"
            edits = [text.instead(word.start, word.end, program) for text, word in lost if program]
            remedy = "" if program else "call leader by its full path"
            yield Fault(CRITICAL, "crontab-not-found", line.entry.number, what, why, remedy, tuple(edits))


def _is_lost(program: Word, line: Line, sheet: Sheet) -> bool:
    """Return whether a program is certainly missing, allowing for expansion and PATH changes."""
    is_relative = "/" in program.text and not program.text.startswith("/")
    if program.is_expanded or is_relative or not line.keeps_path:
        return False
    return not sheet.host.finds(program.text, sheet.path(line.entry))


def unknown_command(sheet: Sheet) -> Iterator[Fault]:
    """Report unknown `leader` subcommands."""
    for line in sheet.calling:
        for script, call in line.calls:
            if not call.is_known:
                near = get_close_matches(call.name, (*COMMANDS, *OTHER_COMMANDS), 1)
                edits = [script.text.instead(call.command.start, call.command.end, name) for name in near]
                what, why = f"leader has no command {call.name!r}", "so the job runs on no node"
                remedy = "" if near else "see leader --help"
                yield Fault(
                    CRITICAL, "crontab-unknown-command", line.entry.number, what, why, remedy, tuple(edits)
                )


def refused(sheet: Sheet) -> Iterator[Fault]:
    """Report calls with options or names that `leader` rejects."""
    instead = _shell_instead(sheet)
    for line in sheet.calling:
        for script, call in line.calls:
            if call.said.refusal:
                is_bare = call.name in STARTING and not call.dashes and "no command" in call.said.refusal
                code = "crontab-no-command" if is_bare else "crontab-refused"
                what = f"leader {call.name} refuses this call: {call.said.refusal}"
                edits = _in_quotes(script, call) if call.said.wants_shell else ()
                edits = _behind_dashes(script, call, sheet) if is_bare else edits
                remedy = "fix the arguments"
                if edits:
                    remedy = instead if call.name == "once" else ""
                yield Fault(
                    CRITICAL, code, line.entry.number, what, "so the job runs on no node", remedy, edits
                )


def _behind_dashes(script: Script, call: LeaderCall, sheet: Sheet) -> tuple[Edit, ...]:
    """Suggest inserting `--` at the first position that makes the call valid."""
    words = [word.text for word in call.own]
    for at, word in enumerate(call.own):
        is_name = word.text[:1] == "-" or word.text in sheet.elections
        if not is_name and not sheet.host.understands(call.name, [*words[:at], "--", *words[at:]]).refusal:
            return (script.text.instead(word.start, word.start, "-- "),)
    return ()


def refused_line(sheet: Sheet) -> Iterator[Fault]:
    """Report lines whose variables leader-once rejects."""
    for line in sheet.lines:
        refusal = line.job.refusal if line.job else ""
        if line.job and line.job.shell and not sheet.host.finds(line.job.shell, ""):
            refusal = f"LEADER_SHELL is {line.job.shell!r}, and there is no such program"
        if refusal:
            what, why = f"leader-once refuses this line: {refusal}", "so the job runs on no node"
            yield Fault(
                CRITICAL, "crontab-refused", line.entry.number, what, why, "fix the line or its variables"
            )


def unbounded_run(sheet: Sheet) -> Iterator[Fault]:
    """Report recurring `leader run` calls that wait for leadership without a timeout."""
    for line in sheet.calling:
        for script, call in line.calls if line.entry.schedule else ():
            if call.name == "run" and not call.said.refusal and "--timeout" not in call.said.values:
                what = "leader run has no --timeout"
                why = "on a node that does not lead it waits forever, and each scheduled run adds a process"
                edit = script.text.behind(call.command.end, " --timeout 10s")
                yield Fault(WARNING, "crontab-run-unbounded", line.entry.number, what, why, edits=(edit,))


def unguarded_rest(sheet: Sheet) -> Iterator[Fault]:
    """Report commands that follow a guard but run on every node."""
    instead = _shell_instead(sheet)
    for number, loose in ((line.entry.number, loose) for line in sheet.calling for loose in line.loose):
        name, sign = loose.call.name, loose.sign.replace("\n", "end of the line")
        is_question = name in ("is-leader", "wait")
        edits = _joined(loose) if is_question else _in_quotes(loose.script, loose.call)
        place = "braces" if is_question else "the quotes after -c"
        remedy = "" if edits else f"put all leader-only commands into {place}"
        if edits and name == "once":
            remedy = instead
        if is_question and (loose.is_next or _is_split(loose)):
            sign = "the &> of other shells" if _is_split(loose) else sign
            what = f"leader {name} is followed by {sign}, not by &&"
            why = "what follows runs on every node, whoever leads"
            yield Fault(CRITICAL, "crontab-guard-not-joined", number, what, why, remedy, edits)
        else:
            what = f"leader {name}{' &&' * is_question} guards the line only up to the {sign}"
            why = f"what follows the {sign} also runs on nodes that do not lead"
            yield Fault(CRITICAL, "crontab-guard-ends", number, what, why, remedy, edits)


def _shell_instead(sheet: Sheet) -> str:
    """Suggest SHELL=leader-once if several lines have commands that `leader once` does not cover."""
    count = sum(
        any(loose.call.name == "once" for loose in line.loose)
        or any(call.name == "once" and call.said.wants_shell for _, call in line.calls)
        for line in sheet.calling
    )
    if count < 2 or not sheet.host.cron.takes_shell:  # noqa: PLR2004 - several
        return ""
    shell = sheet.host.once_shell
    return f"put these lines into a file of their own below SHELL={shell}, without leader once JOB --; or "


def _joined(loose: Loose) -> tuple[Edit, ...]:
    """Return edits that attach the remaining commands to the guard with `&&`, in braces if needed."""
    text, step = loose.script.text, loose.step
    if loose.sign == "|":
        return (_and(text, step.pipes[0], "|"),)
    if _is_split(loose):
        return (text.instead(step.start, step.start + 1, ""),)
    edits = [] if step.operator == "&&" else [_and(text, step.start, step.operator)]
    last = loose.later[-1]
    if last.operator == "&" or any(other.operator != "&&" for other in loose.later[:-1]):
        is_closed = last.operator in (";", "&")
        end = last.start + 1 if is_closed else loose.call.end
        edits += [
            text.behind(step.start + len(step.operator), " {"),
            text.behind(end, " }" if is_closed else "; }"),
        ]
    return tuple(edits)


def _is_split(loose: Loose) -> bool:
    """Return whether the guard ends at `&>`, which dash reads as `&` and a redirection."""
    return loose.script.text.text.startswith("&>", loose.step.start)


def _and(text: Text, at: int, old: str) -> Edit:
    return text.instead(at, at + len(old), "&&" if text.text[at - 1].isspace() else " &&")


def _in_quotes(script: Script, call: LeaderCall) -> tuple[Edit, ...]:
    """Return edits that move the rest of the command list into a shell started by the guard."""
    if script.quote == "'":
        return ()
    if not call.dashes or not call.started:
        return _into_quotes(script.text, call)
    text, begin = script.text, call.started[0].start
    opening = "-c '" if call.name == "once" else "-- sh -c '"
    if call.said.wants_shell and call.started[0].raw[:1] in {"'", '"'}:  # it is a whole line already
        return (text.instead(call.dashes.start, begin, opening[:-1]),) if len(call.started) == 1 else ()
    quotes = [at for at in range(begin, call.end) if text.text[at] == "'"]
    return (
        text.instead(call.dashes.start, begin, opening),
        *(text.instead(at, at + 1, "'\\''") for at in quotes),
        text.behind(call.end, "'"),
    )


def _into_quotes(text: Text, call: LeaderCall) -> tuple[Edit, ...]:
    """Return edits that extend the single-quoted -c argument to the end of the command list."""
    option, line = call.own[-2:] if len(call.own) > 1 else (call.program, call.program)
    if option.text != "-c" or not re.fullmatch("'[^']+'", line.raw):
        return ()
    end = line.end
    quotes = [at for at in range(end, call.end) if text.text[at] == "'"]
    return (
        text.instead(end - 1, end, ""),
        *(text.instead(at, at + 1, "'\\''") for at in quotes),
        text.behind(call.end, "'"),
    )


def long_gap(sheet: Sheet) -> Iterator[Fault]:
    """Report `leader once` calls whose gap is not shorter than the schedule's period."""
    for line in sheet.calling:
        period_ms = shortest_period_ms(line.entry.schedule)
        for script, call in line.calls:
            said = call.said.values.get("--gap", "") if call.name == "once" else ""
            if period_ms is None or call.said.refusal or call.gap_ms < period_ms:
                continue
            words = call.words_of("--gap")
            what = (
                f"--gap {said} is not less than the schedule's shortest period, {format_duration(period_ms)}"
            )
            why = "the job cannot start again for that long, so scheduled runs are skipped"
            shorter = f"--gap {format_duration(period_ms * 3 // 4)}"
            edit = script.text.instead(words[0].start, words[-1].end, shorter)
            yield Fault(CRITICAL, "crontab-gap", line.entry.number, what, why, edits=(edit,))


def unknown_election(sheet: Sheet) -> Iterator[Fault]:
    """Report elections that are not in the configuration."""
    for line in sheet.lines if sheet.elections else ():
        asked = [(f"leader {call.name}", call.election) for _, call in line.calls if call.name in GUARDS]
        if line.job and not line.job.refusal:
            asked.append((ONCE_SHELL, line.job.values["--election"]))
        for program, election in asked:
            if election not in sheet.elections and not set("$`") & set(election):
                what, why = f"there is no election {election!r}", f"{program} exits 2 on every node"
                remedy = f"use one of these instead: {', '.join(sorted(sheet.elections))}"
                yield Fault(CRITICAL, "crontab-election", line.entry.number, what, why, remedy)


def may_not_claim(sheet: Sheet) -> Iterator[Fault]:
    """Report users who lack permission to run jobs with `leader once`."""
    for line in sheet.guarded:
        user = line.entry.user or sheet.owner
        is_other = any(name in line.entry.line.split() for name in USER_CHANGERS)
        is_once = line.shell == ONCE_SHELL or any(call.name == "once" for _, call in line.calls)
        if is_once and user and not is_other and not sheet.host.may_claim(user):
            what, why = f"the user {user} may not run jobs under leader once", "so the job runs on no node"
            remedy = f'allow it in leader.toml on every node: [jobs] users = ["{user}"]'
            yield Fault(CRITICAL, "crontab-user-refused", line.entry.number, what, why, remedy)


def unknown_socket(sheet: Sheet) -> Iterator[Fault]:
    """Report lines that will not find the running agent's socket."""
    takes_settings = sheet.host.cron.takes_settings
    for line in sheet.lines if sheet.host.socket else ():
        looked_at = choose_client_socket(line.entry.settings if takes_settings else {})
        if (
            (line.calls or line.shell == ONCE_SHELL)
            and looked_at != sheet.host.socket
            and "LEADER_" not in line.entry.line
            and "--socket" not in line.entry.line
        ):
            what = f"the agent listens at {sheet.host.socket}, but cron jobs connect to {looked_at}"
            why = (
                "cron does not have the environment that the agent was started in, so the job runs on no node"
            )
            setting = f"LEADER_SOCKET={sheet.host.socket}"
            remedy = f"put this above line {line.entry.number}: {setting}"
            if not takes_settings:
                remedy = f"write it at the start of each line: {setting} COMMAND"
            yield Fault(CRITICAL, "crontab-socket", line.entry.number, what, why, remedy)
            return


RULES = (
    *(percent, syntax, not_found, unknown_command, refused, refused_line, unbounded_run, unguarded_rest),
    *(long_gap, unknown_election, may_not_claim, unknown_socket),
)
