"""Until when does this node surely lead? Names of files tell those who ask faster than a socket answers.

The command `leader is-leader` (`packaging/bin/leader`) looks at them in the shell, and says yes, or asks the
agent; it never says no by them. There is one for each election that this node leads, and its name is all that
it says, since a shell reads what stands in a file byte by byte, each with a call to the kernel:

    <socket>.leases/ELECTION:TERM:NODE:SINCE:UNTIL:THREAD:SIGN

SINCE is when it was named so, and UNTIL the deadline less 10 ms: hundredths of a second on the boot clock, as
`/proc/uptime` has it. THREAD is one of the agent's that does nothing but bear the name SIGN, which no other
has. It is a yes if all this holds:

- There is one such name for the election, of seven parts.
- `/proc/THREAD/comm` is SIGN. So the agent that wrote it runs, since no thread outlasts its process, and the
  reader sees the agent's processes: in a container with others, another thread has that id or none.
- The reader's boot clock is the machine's, as `/proc/self/timens_offsets` says (Linux 5.6). An agent in a
  time namespace that shifts it has no files.
- SINCE <= uptime < UNTIL. An uptime before SINCE is made up, as lxcfs does for its containers.
- After that, the file still stands under this name, and is not empty. A renewal gives it another name; a file
  that cannot be removed is emptied.

It is removed before what it tells of may be released (rule R4), and who cannot remove it does not release.
Nothing here decides who leads, or until when: the elector computes it each time (rule R6).
"""

import contextlib
import os
import secrets
import threading
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from leader import clock
from leader.agent.logs import log
from leader.files import check_place
from leader.protocol.events import NS_PER_MS, Instant
from leader.threads import start_deaf

SUFFIX = ".leases"
DIRECTORY_MODE = 0o755
SEPARATOR = ":"
"""Stands in no name of an election or node."""

TICK_NS = 10 * NS_PER_MS
"""The step of `/proc/uptime`."""
MARGIN_NS = 10 * NS_PER_MS
"""What a reader must have left at least when it looks at the clock."""
DRIFT_NS = 20 * NS_PER_MS
"""How far `/proc/uptime` may be from the boot clock: its step, and how long it takes to read both."""
SPARED_SHARE = 10
"""A deadline that is later by less than this part of the lease is not worth a file."""


@dataclass(frozen=True, slots=True)
class SureUntil:
    """This node leads with this term, surely until then."""

    term: int
    until: Instant


class Leases:
    """The lease files of the agent that listens at one socket, and has its lock.

    With `open_to_all` False there are none: whom the socket is closed to is told nothing in another way.
    """

    def __init__(self, socket: Path, node: str, lease_ns: int, *, open_to_all: bool = True) -> None:
        """Make their directory, and remove what another process left there.

        Raises:
            ConfigurationError: others decide what stands in the directory.
        """
        self._directory = directory_of(socket)
        self._node = node
        self._spared_ns = lease_ns // SPARED_SHARE
        self._names: dict[str, str] = {}
        """What the files are called, by election; they may be empty, or not there."""
        self._shown: dict[str, SureUntil] = {}
        """What they say for sure, or may say because they could be neither removed nor emptied."""
        self._sign = own_sign() if open_to_all else ""
        self._fails = False
        try:
            self._prepare()
        except OSError as error:
            self._sign = ""
            self._complain(error)

    def _prepare(self) -> None:
        if self._sign:
            self._directory.mkdir(DIRECTORY_MODE, exist_ok=True)
        elif not self._directory.exists():
            return
        check_place(self._directory)
        self._directory.chmod(DIRECTORY_MODE)
        for path in self._directory.iterdir():
            path.unlink(missing_ok=True)

    def show(self, sure: Mapping[str, SureUntil | None]) -> None:
        """Let the files say this of these elections, None is that this node does not lead.

        What is hardly news is not written. A file that cannot be written says what it said, or is gone.
        """
        due = {election: news for election, news in sure.items() if self._is_due(election, news)}
        if due and not clocks_agree():
            due = dict.fromkeys(due)
        for election, news in due.items():
            if news is None:
                self._withdraw_if_possible(election)
            else:
                self._try_to_write(election, news)

    def _is_due(self, election: str, news: SureUntil | None) -> bool:
        shown = self._shown.get(election)
        if news is None or not self._sign:
            return shown is not None
        if shown is None or shown.term != news.term:
            return True
        return news.until < shown.until or news.until - shown.until >= self._spared_ns

    def withdraw(self, election: str) -> None:
        """Return when no file says that this node leads that election.

        Raises:
            OSError: it is still there, and may be believed until the deadline that it tells.
        """
        if election not in self._names:
            return
        path = self._directory / self._names[election]
        try:
            path.unlink(missing_ok=True)
            del self._names[election]
        except OSError:
            with contextlib.suppress(FileNotFoundError):
                os.close(os.open(path, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC))
        self._shown.pop(election, None)

    def close(self) -> None:
        """Leave nothing behind."""
        for election in tuple(self._names):
            self._withdraw_if_possible(election)
        with contextlib.suppress(OSError):
            self._directory.rmdir()

    def _withdraw_if_possible(self, election: str) -> None:
        """Withdraw it; if that fails, it is tried again before anything is released."""
        try:
            self.withdraw(election)
        except OSError as error:
            self._complain(error)

    def _try_to_write(self, election: str, news: SureUntil) -> None:
        try:
            self._write(election, news)
        except OSError as error:
            self._complain(error)
            shown = self._shown.get(election)
            if shown is not None and (shown.term != news.term or shown.until > news.until):
                self._withdraw_if_possible(election)
        else:
            self._shown[election] = news
            self._fails = False

    def _write(self, election: str, news: SureUntil) -> None:
        since, until = clock.now_ns() // TICK_NS, (news.until - MARGIN_NS) // TICK_NS
        name = SEPARATOR.join((election, str(news.term), self._node, str(since), str(until), self._sign))
        if election in self._names:
            try:
                os.rename(f"{self._directory}/{self._names[election]}", f"{self._directory}/{name}")
            except FileNotFoundError:  # somebody has removed it
                self._shown.pop(election, None)
        self._names[election] = name
        if election not in self._shown:
            with contextlib.suppress(FileExistsError):  # it is there, unless somebody has removed it
                self._directory.mkdir(DIRECTORY_MODE)
                self._directory.chmod(DIRECTORY_MODE)
            (self._directory / name).write_bytes(b"\n")

    def _complain(self, error: OSError) -> None:
        if not self._fails:
            log.warning(
                "the lease files in %s cannot be kept (%s), so `leader is-leader` takes longer: "
                "see that this agent's user may write there",
                self._directory,
                error.strerror,
            )
        self._fails = True


def directory_of(socket: Path) -> Path:
    """Where the lease files of the agent at that socket are."""
    return socket.with_name(f"{socket.name}{SUFFIX}")


@cache
def own_sign() -> str:
    """A thread of this process and the name that it alone has, `THREAD:SIGN`; empty where there is none."""
    if not clock.is_the_machines():
        return ""
    sign = f"lease-{secrets.token_hex(4)}"
    thread = threading.Thread(target=threading.Event().wait, name=sign, daemon=True)
    try:
        start_deaf(thread)
        Path(f"/proc/self/task/{thread.native_id}/comm").write_text(sign, encoding="ascii")
    except OSError:
        return ""
    return f"{thread.native_id}{SEPARATOR}{sign}"


def clocks_agree() -> bool:
    """Whether a shell's clock shows here what the agent's shows: it may be made up, in a container."""
    before = clock.now_ns()
    try:
        shown = clock.uptime_ns()
    except (OSError, ValueError):
        return False
    return before - DRIFT_NS <= shown <= clock.now_ns() + DRIFT_NS
