"""Path resolution that another user cannot redirect with a symlink, for `leader fence`.

A check followed by `realpath` is a race: the owner of a directory can swap an entry in between. So each
component is opened once, and that descriptor is checked and used. See O_PATH in open(2).
"""

import errno
import os
import stat

MAX_LINKS = 40
"""The kernel's limit for one path. Source: path_resolution(7)."""

O_PATH = getattr(os, "O_PATH", 0o10000000)
"""A Python that was built with old headers lacks the name. The number is from Linux's asm-generic/fcntl.h."""
NO_FOLLOW = O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC


class UntrustedLinkError(Exception):
    """The path leads through a symlink with which another user could redirect a write."""

    def __init__(self, name: str, uid: int) -> None:
        super().__init__(f"{name} is a symlink owned by another user (uid {uid})")


class SafePathResolver:
    """Resolves one path. It follows the symlinks of root and of this user.

    Another user's symlink is followed only to a directory of that same user, such as a deploy's `current`.
    """

    def __init__(self) -> None:
        self._link_count = 0

    def open_parent(self, path: str, start: int | None = None) -> tuple[int, str]:
        """Return an O_PATH descriptor of the directory that contains the file, and the file's name in it.

        The file need not exist. Open it with O_NOFOLLOW, since it may have become a symlink by then.
        A relative path starts at the directory `start`, or else at the working directory.

        Raises:
            UntrustedLinkError: the path has such a link.
            OSError: a directory cannot be opened.
        """
        parent, name = os.path.split(path.rstrip("/") or "/.")
        directory = self._open_directory(parent, start)
        try:
            link = self._read_link(name, directory)
            if link is None:
                return os.dup(directory), name
            target, owner = link
            if not _is_trusted(owner):
                raise UntrustedLinkError(name, owner)
            return self.open_parent(target, directory)
        finally:
            os.close(directory)

    def _open_directory(self, path: str, start: int | None) -> int:
        directory = os.open("/" if path.startswith("/") else ".", NO_FOLLOW, dir_fd=start)
        for name in filter(None, path.split("/")):
            parent = directory
            try:
                directory = self._open_subdirectory(name, parent)
            finally:
                os.close(parent)
        return directory

    def _open_subdirectory(self, name: str, parent: int) -> int:
        try:
            # Without O_DIRECTORY, an automount point would not be mounted.
            return os.open(name, NO_FOLLOW | os.O_DIRECTORY, dir_fd=parent)
        except NotADirectoryError:
            link = self._read_link(name, parent)
            if link is None:
                raise
        target, owner = link
        directory = self._open_directory(target, parent)
        if _is_trusted(owner) or os.fstat(directory).st_uid == owner:
            return directory
        os.close(directory)
        raise UntrustedLinkError(name, owner)

    def _read_link(self, name: str, directory: int) -> tuple[str, int] | None:
        """Return the target and the owner of a symlink, or None if the entry is missing or is no symlink."""
        try:
            descriptor = os.open(name, NO_FOLLOW, dir_fd=directory)
        except FileNotFoundError:
            return None
        try:
            status = os.fstat(descriptor)
            if not stat.S_ISLNK(status.st_mode):
                return None
            self._link_count += 1
            if self._link_count > MAX_LINKS:
                raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
            # Read through the descriptor, so that target and owner belong to the same link.
            return os.readlink("", dir_fd=descriptor), status.st_uid
        finally:
            os.close(descriptor)


def _is_trusted(uid: int) -> bool:
    return uid in (0, os.geteuid())
