"""Where does an agent listen and keep its files, who may ask there, and what if that is removed?

A cleaner of temporary files takes a live socket for rubbish. The agent would lead on, and nobody could ask
it: so what is gone is made again. Whoever had a connection keeps it.
"""

import socket
from dataclasses import dataclass
from pathlib import Path

from leader.agent.agent import Directories
from leader.agent.logs import log
from leader.agent.store import make_directory
from leader.config.model import ApiConfig
from leader.files import Lock
from leader.server.binding import Door, bind_socket, make_place, set_rights
from leader.server.peers import group_id

OTHERS_MAY_ASK = 0o002


def renew(path: Path, api: ApiConfig) -> None:
    """Give the socket the rights that the file asks for now."""
    try:
        set_rights(path, api.socket_mode, api.group)
    except OSError as error:
        log.error("the rights of %s stay as they were (%s)", path, error.strerror)


def warn_of_closed(path: Path, api: ApiConfig) -> None:
    """Tell if the mode leaves the socket to a group that this user could not give it to."""
    wanted, given = group_id(api.group), _group_of(path)
    if api.socket_mode & OTHERS_MAY_ASK or wanted is None or given in {None, wanted}:
        return
    log.warning(
        "the socket %s stays closed to the group %s, which the agent's user is not in: make it a member, or "
        "say SupplementaryGroups=%s in its unit",
        path,
        api.group,
        api.group,
    )


def _group_of(path: Path) -> int | None:
    """The file's group; None if the file is gone, as has been told by then."""
    try:
        return path.stat().st_gid
    except OSError:
        return None


RUNTIME_MODE = STATE_MODE = 0o755


@dataclass(frozen=True, slots=True)
class Places:
    """Where the agent listens and keeps its files."""

    socket: Path
    directories: Directories

    @property
    def locked(self) -> tuple[Path, Path, Path]:
        """What no two agents may share."""
        return self.directories.runtime, self.directories.state, self.socket

    def make(self) -> None:
        """Make the directories that are missing.

        Raises:
            Refused: the system does not allow it.
        """
        make_directory(self.directories.runtime, RUNTIME_MODE)
        make_directory(self.directories.state, STATE_MODE)
        make_place(self.socket)


@dataclass(slots=True)
class Held:
    """What this process holds open for its whole life, and hands on at a re-execution."""

    listening: socket.socket
    door: Door
    locks: tuple[Lock, ...]
    is_inherited: bool = False
    """Whether it comes from the process before, whose place this one took."""

    def descriptors(self) -> tuple[int, ...]:
        """The open files, in the order in which `INHERITED` names them."""
        return self.listening.fileno(), *(lock.descriptor for lock in self.locks)

    def release(self) -> None:
        """Close all of it."""
        self.listening.close()
        self.door.close()
        for lock in self.locks:
            lock.release()


class Upkeep:
    """Looks whether all is where it was, and makes again what is not."""

    def __init__(self, places: Places, held: Held, api: ApiConfig) -> None:
        self._places = places
        self._held = held
        self._api = api
        self._socket = _inode(places.socket)

    def is_due(self) -> bool:
        """Whether something is gone."""
        return _inode(self._places.socket) != self._socket or not all(
            lock.stands() for lock in self._held.locks
        )

    def mend(self) -> None:
        """Take all of it again; clients that are connected stay.

        Raises:
            AlreadyRunning: another agent has taken the place.
            Refused: the system does not allow it.
        """
        self._places.make()
        self._held.locks = tuple(map(_taken_again, self._places.locked, self._held.locks))
        if _inode(self._places.socket) != self._socket:
            self._held.listening = bind_socket(self._places.socket, self._api.socket_mode, self._api.group)
            self._socket = _inode(self._places.socket)


def _taken_again(place: Path, lock: Lock) -> Lock:
    """The lock itself, or another one where its file is gone."""
    if lock.stands():
        return lock
    taken = Lock(place)
    lock.release()
    return taken


def _inode(path: Path) -> int | None:
    """Which file stands there; None if there is none."""
    try:
        return path.stat().st_ino
    except OSError:
        return None
