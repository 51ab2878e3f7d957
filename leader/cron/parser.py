"""What do the rules for crontabs know of a file: its text as cron reads it, what its lines start?

Reads no file itself: what is to be known of the machine is handed in. Sources: load_env and load_entry of
Debian's cron and cronie, load_crontab and config_read of BusyBox.
"""

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from leader.cron.dialects import FIELDS, Cron, Schedule, Unreadable, read_schedule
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
from leader.doctor import Severity

SPACE = r"[ \t\r\f\v]"
SETTING = re.compile(
    rf"""
    (?: "(?P<name1>[^"=]*)" | '(?P<name2>[^'=]*)' | (?P<name3>(?!["'])[^\s=]*) )
    {SPACE}*+ = {SPACE}*+
    (?: "(?P<value1>[^"]*)" | '(?P<value2>[^']*)' | (?P<value3>(?!["']).*) )
    {SPACE}*
    """,
    re.VERBOSE | re.ASCII,
)
PLAIN_SETTING = re.compile(r"(?P<name3>[^ \t=#]+)=(?P<value3>[^ \t#]*).*")
"""BusyBox's, which knows no blanks before the = and no quotes."""

WORD = re.compile(r"[^ \t]+[ \t]*")


@dataclass(frozen=True)
class Setting:
    """A line that gives a variable to the entries below it."""

    number: int
    line: str
    name: str
    value: str


@dataclass(frozen=True)
class CronEntry:
    """A line that starts something: `line[start:end]` is what stands behind the schedule and the user.

    The user's name, if there is one, stands at `line[user_at:]`. `schedule` is None at `@reboot`.
    """

    number: int
    line: str
    schedule: Schedule | None
    user: str
    user_at: int
    start: int
    end: int
    settings: Mapping[str, str]


@dataclass(frozen=True)
class UnreadLine:
    """A line that cron cannot read."""

    number: int
    line: str
    why: str
    is_schedule: bool
    """Whether it looks like an entry whose schedule is wrong; else it is something else altogether."""


@dataclass(frozen=True)
class CrontabText:
    """What cron reads in one file."""

    entries: tuple[CronEntry, ...]
    settings: tuple[Setting, ...]
    lost: tuple[UnreadLine, ...]


def read(text: str, cron: Cron, *, has_users: bool) -> CrontabText:
    """All lines of a text but blank ones and comments."""
    found = list(_lines(text, cron, has_users=has_users))
    return CrontabText(
        tuple(line for line in found if isinstance(line, CronEntry)),
        tuple(line for line in found if isinstance(line, Setting)),
        tuple(line for line in found if isinstance(line, UnreadLine)),
    )


def _lines(text: str, cron: Cron, *, has_users: bool) -> Iterator[CronEntry | Setting | UnreadLine]:
    in_force: dict[str, str] = {}
    for number, line in _numbered(text, cron):
        begin = len(line) - len(line.lstrip(" \t"))
        if begin == len(line) or line[begin] == "#":
            continue
        if setting := _setting(number, line, begin, cron):
            in_force = {**in_force, setting.name: setting.value}
            yield setting
            continue
        try:
            yield _entry(number, line, begin, in_force, cron, has_user=has_users)
        except Unreadable as why:
            is_schedule = line[begin] in "@*0123456789"
            yield UnreadLine(number, line, str(why), is_schedule)


def _numbered(text: str, cron: Cron) -> Iterator[tuple[int, str]]:
    """Each line with its number; BusyBox joins one that ends with a backslash to the next."""
    begun, first = "", 0
    for number, line in enumerate(text.split("\n"), 1):
        if cron.turns_ranges and line.endswith("\\"):
            begun, first = begun + line[:-1], first or number
            continue
        yield first or number, begun + line
        begun, first = "", 0


def _setting(number: int, line: str, begin: int, cron: Cron) -> Setting | None:
    """The line as a setting, if it is one."""
    form = SETTING if cron.takes_settings else PLAIN_SETTING
    found = form.fullmatch(line, begin)
    if found is None:
        return None
    said = found.groupdict()
    name = said.get("name1") or said.get("name2") or said["name3"] or ""
    value = said.get("value1") or said.get("value2") or (said["value3"] or "").rstrip(" \t\r\f\v")
    is_quoted = said["value3"] is None
    return Setting(number, line, name, value) if value or is_quoted or cron.takes_empty_values else None


def _entry(
    number: int, line: str, begin: int, settings: Mapping[str, str], cron: Cron, *, has_user: bool
) -> CronEntry:
    """The line as an entry.

    Raises:
        Unreadable: it is none.
    """
    at = begin + (cron.knows_random and line[begin] == "-")  # cronie: it is not to be logged
    words = 1 if line.startswith("@", at) else len(FIELDS)
    start = at
    for _ in range(words):
        start = found.end() if (found := WORD.match(line, start)) else start
    schedule = read_schedule(line[at:start].rstrip(" \t"), cron)
    user_at = start
    user = WORD.match(line, start) if has_user else None
    start = user.end() if user else start
    end = len(line) if cron.takes_percent or "#" not in line[start:] else line.index("#", start)
    is_taken_empty = line[-1] in " \t" if user else cron.takes_empty_commands and not has_user
    if start >= end and not is_taken_empty:
        raise Unreadable("no command stands in it")
    if line[user_at : user_at + 1] == "*":
        raise Unreadable("a sixth * stands behind the schedule")
    return CronEntry(
        number, line, schedule, user[0].rstrip(" \t") if user else "", user_at, start, end, settings
    )


USER = re.compile(r"[a-z_][a-z0-9_.-]*+", re.IGNORECASE)
GOES_ON = re.compile(r"-|\d*[<>]|[&|;]")
"""What stands behind a command's name, and begins none."""

ONCE_SHELL = "leader-once"
"""The program that, as SHELL, guards all lines below it."""

MENTIONS_GUARD = re.compile(r"\bleader(?:-once -c| is-leader| once| run)\b")
"""A guard that may stand where no command is read, as in `$(…)`."""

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
"""What web pages and word processors put in the place of what a shell knows."""

ODD_ONE = re.compile("|".join(ODD))
CHANGES_PATH = re.compile(r"\bPATH=|(?:^|[;&|{(])\s*(?:\.|source)\s|\s-\w*l\w*\s|\b(?:su|sudo|runuser)\s")
PERCENT = re.compile(r"\\.|%", re.DOTALL)
MEANT_AS_SIGN = re.compile(r"(?:\+\S*|://\S*|(?:^|\s)--?[\w-]+(?:\s+|=\S*))$")
"""What stands before a % that is no end of the command: a date's format, an address, an option."""


Jobs = dict[tuple[str, ...], list[tuple[str, CronEntry, int]]]
"""By what tells a job from others: the file of each entry that calls it, the entry, and its gap."""


@dataclass(frozen=True)
class CronHost:
    """What of this machine decides what a crontab does."""

    finds: Callable[[str, str], bool]
    """Whether a program is found in a PATH, or at its own full path."""
    is_user: Callable[[str], bool]
    program: str
    """The full path of `leader`, or nothing."""
    cron: Cron
    understands: Understands
    understands_line: Callable[[str, Mapping[str, str]], Said | None]
    """What a line is to leader-once, its shell, below these settings; None if it guards itself."""
    objects: Callable[[str, str], str] = lambda _shell, _line: ""
    """What a shell says of a line that it cannot read; nothing if it can."""
    may_claim: Callable[[str], bool] = lambda _user: True
    """Whether that user may run jobs under `leader once`."""
    socket: str = ""
    """Where this machine's only agent listens, if one does."""
    sh_is_dash: bool = True

    @cached_property
    def once_shell(self) -> str:
        """The full path of `leader-once`: where packages put it, or beside `leader`."""
        usual, beside = f"/usr/bin/{ONCE_SHELL}", f"{self.program.rpartition('/')[0]}/{ONCE_SHELL}"
        return beside if self.finds(beside, "") and not self.finds(usual, "") else usual

    jobs: Jobs | None = None
    """Those of all its crontabs that were read by now; None to look at each crontab alone."""


@dataclass(frozen=True)
class Fault:
    """What is wrong, in which line (0: the file); the remedy is a sentence, edits of the line, or both."""

    severity: Severity
    code: str
    number: int
    what: str
    why: str
    remedy: str = ""
    edits: tuple[Edit, ...] = ()


@dataclass(frozen=True)
class Line:
    """An entry with what its shell starts."""

    entry: CronEntry
    script: Script | None
    """None if it cannot be read."""
    objection: str = ""
    """What the shell says of it then."""
    lost_signs: tuple[int, ...] = ()
    """Where a bare % ends the command that is none of that kind."""
    odd: tuple[Edit, ...] = ()
    lacks_user: bool = False
    job: Said | None = None
    """What it is to leader-once, if that is its shell."""

    @cached_property
    def calls(self) -> list[tuple[Script, LeaderCall]]:
        """The calls of `leader` in it, also those in quotes behind a -c."""
        return list(self.script.all_calls()) if self.script else []

    @property
    def shell(self) -> str:
        """The name of the program that SHELL= names for it."""
        return (self.entry.settings.get("SHELL", "/bin/sh").split() or [""])[0].rpartition("/")[2]

    @property
    def reader(self) -> str:
        """The name of the shell that reads it; `leader-once` hands it on to one."""
        if self.shell != ONCE_SHELL:
            return self.shell
        return self.job.shell.rpartition("/")[2] if self.job and self.job.shell else "sh"

    @cached_property
    def loose(self) -> list[Loose]:
        """Each guard in it behind which something runs without it."""
        return list(loose_ends(self.script)) if self.script and self.shell != ONCE_SHELL else []

    @cached_property
    def is_guarded(self) -> bool:
        """Whether anything in it depends on who leads, or was meant to."""
        names = {call.name for _, call in self.calls if call.name in GUARDS or not call.is_known}
        is_meant = self.shell == ONCE_SHELL or MENTIONS_GUARD.search(self.entry.line, self.entry.start)
        return bool(names) or bool(is_meant) or (not self.script and "leader" in self.entry.line)

    @cached_property
    def keeps_path(self) -> bool:
        """Whether nothing in it may give a command another PATH than cron's."""
        return not CHANGES_PATH.search(self.entry.line, self.entry.start)


@dataclass(frozen=True)
class Sheet:
    """One crontab as the rules see it; `has_users` is the form of /etc/crontab."""

    name: str
    text: str
    has_users: bool
    host: CronHost
    elections: Collection[str]
    owner: str = ""
    """Whose crontab it is, if it is one of a user's and that is known."""
    file: os.stat_result | None = None

    @property
    def loss(self) -> str:
        """What cron does about what it cannot read."""
        return f"{self.host.cron.name} ignores {self.host.cron.loses or 'the line'}"

    @property
    def is_ours(self) -> bool:
        """Whether anything in it calls `leader`, or was meant to."""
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
        """The entries that depend on who leads, or were meant to."""
        return [line for line in self.lines if line.is_guarded]

    def path(self, entry: CronEntry) -> str:
        """Where programs are looked for; BusyBox may take its own in spite of the crontab's."""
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
        """Whether what stands in the place of the user is the command already."""
        behind = entry.line[entry.start :].split(maxsplit=1)
        if behind and GOES_ON.match(behind[0]):
            return True
        if entry.user in HARMLESS or (entry.user == "leader" and behind and behind[0] in COMMANDS):
            return True
        if not entry.user or self.host.is_user(entry.user):
            return not entry.user
        return not USER.fullmatch(entry.user) or self.host.finds(entry.user, self.path(entry))


def corrected(line: str, edits: Iterable[Edit]) -> str:
    """The line with all of these, but for one that another has overtaken."""
    pieces, at = [], 0
    for edit in sorted(set(edits), key=lambda edit: (edit.start, edit.end > edit.start, -edit.end)):
        if edit.start >= at:
            pieces += [line[at : edit.start], edit.text]
            at = edit.end
    return "".join([*pieces, line[at:]])


def _shell_text(entry: CronEntry, cron: Cron) -> tuple[Text, tuple[Edit, ...], tuple[int, ...]]:
    """What the shell is to get, as it is meant: what is odd in it, and each % that is lost, told apart."""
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
    """Whether the command is surely cut off at this %, and what follows was never meant as its input."""
    try:
        tree = parse(before, is_dash=True)
    except NotRead:
        return True
    is_number = before[-1:].isdigit() and not behind.strip()
    is_in_comment = tree.end < len(before.rstrip())
    return not is_in_comment and (is_number or bool(MEANT_AS_SIGN.search(before)))


def _odd(line: str, start: int, end: int) -> Iterable[Edit]:
    """Each sign outside of quotes that a shell takes for a letter, or for another sign than was meant."""
    if not ODD_ONE.search(line, start, end):
        return
    plain = QUOTED.sub(lambda quoted: " " * len(quoted.group()), line[:end])
    for found in ODD_ONE.finditer(plain, start):
        yield Edit(found.start(), found.end(), ODD[found.group()])
