"""Parse a crontab into lines with their shell commands and guards.

This module does no I/O: facts about the machine come from a `CronHost`.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from leader.cron.dialects import Cron
from leader.cron.guarded_lines import (
    COMMANDS,
    GUARDS,
    HARMLESS,
    SHELLS,
    LeaderCall,
    Loose,
    Said,
    Script,
    Understands,
    loose_ends,
    read_script,
)
from leader.cron.shell_parser import Edit, NotRead, Text, parse
from leader.cron.syntax import (
    CronEntry,
    CrontabText,
    read,
)

USER = re.compile(r"[a-z_][a-z0-9_.-]*+", re.IGNORECASE)
GOES_ON = re.compile(r"-|\d*[<>]|[&|;]")
"""Text that can follow a command name but cannot begin a command."""

ONCE_SHELL = "leader-once"
"""The program that, as SHELL, guards all lines below it."""

MENTIONS_GUARD = re.compile(r"\bleader(?:-once -c| is-leader| once| run)\b")
"""Finds guards in places that are not parsed, such as `$(…)`."""

QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|\\.""")
ODD = {
    "\N{NO-BREAK SPACE}": " ",
    "\N{NARROW NO-BREAK SPACE}": " ",
    "\N{IDEOGRAPHIC SPACE}": " ",
    "\N{ZERO WIDTH SPACE}": "",
    "\N{LEFT DOUBLE QUOTATION MARK}": '"',
    "\N{RIGHT DOUBLE QUOTATION MARK}": '"',
    "&amp;": "&",
    "&gt;": ">",
    "&lt;": "<",
    "&quot;": '"',
}
"""Characters introduced by web pages and word processors, with their plain equivalents."""

ODD_ONE = re.compile("|".join(ODD))
CHANGES_PATH = re.compile(r"\bPATH=|(?:^|[;&|{(])\s*(?:\.|source)\s|\s-\w*l\w*\s|\b(?:su|sudo|runuser)\s")
PERCENT = re.compile(r"\\.|%", re.DOTALL)
MEANT_AS_SIGN = re.compile(r"(?:\+\S*|://\S*|(?:^|\s)--?[\w-]+(?:\s+|=\S*))$")
"""Text before a % that was meant literally: a date format, a URL or an option."""


Jobs = dict[tuple[str, ...], list[tuple[str, CronEntry, int]]]
"""Maps a job's identity to the (file, entry, gap in ms) of each line that runs it."""


@dataclass(frozen=True)
class CronHost:
    """The properties of a machine that determine how its crontabs behave."""

    finds: Callable[[str, str], bool]
    """Whether a program is found in a PATH, or at its own full path."""
    is_user: Callable[[str], bool]
    program: str
    """The full path of `leader`; empty if it was not found."""
    cron: Cron
    understands: Understands
    understands_line: Callable[[str, Mapping[str, str]], Said | None]
    """Resolves a line under SHELL=leader-once, given its variables; None if the line has its own guard."""
    objects: Callable[[str, str], str] = lambda _shell, _line: ""
    """Returns a shell's syntax error for a line, or an empty string."""
    may_claim: Callable[[str], bool] = lambda _user: True
    """Whether that user may run jobs under `leader once`."""
    socket: str = ""
    """The socket of this machine's agent, if exactly one is running."""
    sh_is_dash: bool = True

    @cached_property
    def once_shell(self) -> str:
        """The full path of `leader-once`: where packages put it, or beside `leader`."""
        usual, beside = f"/usr/bin/{ONCE_SHELL}", f"{self.program.rpartition('/')[0]}/{ONCE_SHELL}"
        return beside if self.finds(beside, "") and not self.finds(usual, "") else usual

    jobs: Jobs | None = None
    """The jobs of all crontabs checked so far; None to check each crontab separately."""


@dataclass(frozen=True)
class Line:
    """A crontab entry with its parsed shell command."""

    entry: CronEntry
    script: Script | None
    """None if the command could not be parsed."""
    objection: str = ""
    """The syntax error reported by the shell, if any."""
    lost_signs: tuple[int, ...] = ()
    """Offsets of unescaped % characters that truncate the command by accident."""
    odd: tuple[Edit, ...] = ()
    lacks_user: bool = False
    job: Said | None = None
    """The job name and options, if the line's shell is leader-once."""

    @cached_property
    def calls(self) -> list[tuple[Script, LeaderCall]]:
        """The `leader` calls in the line, including those quoted after -c."""
        return list(self.script.all_calls()) if self.script else []

    @property
    def shell(self) -> str:
        """The base name of the SHELL in effect for the line."""
        return (self.entry.settings.get("SHELL", "/bin/sh").split() or [""])[0].rpartition("/")[2]

    @property
    def reader(self) -> str:
        """The name of the shell that interprets the line; `leader-once` delegates to one."""
        if self.shell != ONCE_SHELL:
            return self.shell
        return self.job.shell.rpartition("/")[2] if self.job and self.job.shell else "sh"

    @cached_property
    def loose(self) -> list[Loose]:
        """The guards that are followed by an unguarded command."""
        return list(loose_ends(self.script)) if self.script and self.shell != ONCE_SHELL else []

    @cached_property
    def is_guarded(self) -> bool:
        """Whether the line has a leadership guard, even a broken one."""
        names = {call.name for _, call in self.calls if call.name in GUARDS or not call.is_known}
        is_meant = self.shell == ONCE_SHELL or MENTIONS_GUARD.search(self.entry.line, self.entry.start)
        return bool(names) or bool(is_meant) or (not self.script and "leader" in self.entry.line)

    @cached_property
    def keeps_path(self) -> bool:
        """Whether all commands in the line certainly use cron's PATH."""
        return not CHANGES_PATH.search(self.entry.line, self.entry.start)


@dataclass(frozen=True)
class Sheet:
    """A lazily parsed crontab; `has_users` means that it has a user column, like /etc/crontab."""

    name: str
    text: str
    has_users: bool
    host: CronHost
    elections: Collection[str]
    owner: str = ""
    """The user who owns a per-user crontab, if known."""
    file: os.stat_result | None = None

    @property
    def loss(self) -> str:
        """A phrase describing how this cron reacts to an invalid line."""
        return f"{self.host.cron.name} ignores {self.host.cron.loses or 'the line'}"

    @property
    def is_ours(self) -> bool:
        """Whether the crontab uses `leader`, even in an invalid line."""
        others = [line.line for line in self.crontab.lost] + [line.line for line in self.crontab.settings]
        mentions = any("leader" in line for line in others)
        return bool(self.calling or self.guarded) or mentions

    @cached_property
    def crontab(self) -> CrontabText:
        """The text as cron reads it."""
        return read(self.text, self.host.cron, has_users=self.has_users)

    @cached_property
    def lines(self) -> list[Line]:
        """All entries."""
        return [self._line(entry) for entry in self.crontab.entries]

    @cached_property
    def calling(self) -> list[Line]:
        """The entries that call `leader`."""
        return [line for line in self.lines if line.calls]

    @cached_property
    def guarded(self) -> list[Line]:
        """The entries that have a leadership guard, even a broken one."""
        return [line for line in self.lines if line.is_guarded]

    def path(self, entry: CronEntry) -> str:
        """Return the PATH for an entry; BusyBox may use its default despite the crontab's setting."""
        cron, said = self.host.cron, entry.settings.get("PATH")
        return cron.path if said is None else said if cron.takes_settings else f"{said}:{cron.path}"

    def _line(self, entry: CronEntry) -> Line:
        lacks_user = self.has_users and self._is_command(entry)
        if lacks_user:
            entry = replace(entry, user="", start=entry.user_at)
        text, odd, lost_signs = _shell_text(entry, self.host.cron)
        line = Line(entry, None, lost_signs=lost_signs, odd=odd, lacks_user=lacks_user)
        if line.shell == ONCE_SHELL:
            line = replace(line, job=self.host.understands_line(text.text, entry.settings))
        if line.reader not in SHELLS:
            return line
        is_dash = self.host.sh_is_dash if line.reader == "sh" else line.reader == "dash"
        try:
            script = read_script(text, self.host.understands, is_dash=is_dash)
            said = (self.host.objects(shell or line.reader, quoted) for shell, quoted in script.all_unread())
            return replace(line, script=script, objection=next(filter(None, said), ""))
        except NotRead:
            is_refused = line.job is not None and bool(line.job.refusal)  # its shell is not known then
            return line if is_refused else replace(line, objection=self.host.objects(line.reader, text.text))

    def _is_command(self, entry: CronEntry) -> bool:
        """Return whether the user column holds the start of the command instead of a user."""
        behind = entry.line[entry.start :].split(maxsplit=1)
        if behind and GOES_ON.match(behind[0]):
            return True
        if entry.user in HARMLESS or (entry.user == "leader" and behind and behind[0] in COMMANDS):
            return True
        if not entry.user or self.host.is_user(entry.user):
            return not entry.user
        return not USER.fullmatch(entry.user) or self.host.finds(entry.user, self.path(entry))


def _shell_text(entry: CronEntry, cron: Cron) -> tuple[Text, tuple[Edit, ...], tuple[int, ...]]:
    """Return the intended shell text, the fixes for pasted characters, and the offsets of stray % signs."""
    line, start, end = entry.line, entry.start, entry.end
    signs = list(PERCENT.finditer(line, start, end)) if cron.takes_percent else []
    bare = tuple(sign.start() for sign in signs if sign.group() == "%")
    if bare and not _is_meant_as_sign(line[start : bare[0]], line[bare[0] + 1 : end]):
        end, bare = bare[0], ()
    odd = tuple(_odd(line, start, end))
    edits = {edit.start: edit for edit in odd}
    edits |= {
        sign.start(): Edit(*sign.span(), "%") for sign in signs if sign.group() == r"\%" and sign.end() <= end
    }
    if not edits:
        return Text(line[start:end], range(start, end)), odd, bare
    letters, places, at = [], [], start
    while at < end:
        edit = edits.get(at)
        letters.append(edit.text if edit else line[at])
        places += [at] * len(letters[-1])
        at = edit.end if edit else at + 1
    return Text("".join(letters), places), odd, bare


def _is_meant_as_sign(before: str, behind: str) -> bool:
    """Return whether a % was clearly meant literally, not as the start of the command's input."""
    try:
        tree = parse(before, is_dash=True)
    except NotRead:
        return True
    is_number = before[-1:].isdigit() and not behind.strip()
    is_in_comment = tree.end < len(before.rstrip())
    return not is_in_comment and (is_number or bool(MEANT_AS_SIGN.search(before)))


def _odd(line: str, start: int, end: int) -> Iterable[Edit]:
    """Yield a fix for each unquoted typographic character or HTML entity."""
    if not ODD_ONE.search(line, start, end):
        return
    plain = QUOTED.sub(lambda quoted: " " * len(quoted.group()), line[:end])
    for found in ODD_ONE.finditer(plain, start):
        yield Edit(found.start(), found.end(), ODD[found.group()])
