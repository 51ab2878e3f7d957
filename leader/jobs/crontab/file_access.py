"""Tell from the permission bits whether a crontab line's user is locked out of a file."""

import contextlib
import os
import stat
from pathlib import Path

from leader.base.immutable import immutable


@immutable
class UserCredentials:
    """The IDs with which cron runs a user's lines."""

    uid: int = 0
    gids: tuple[int, ...] = ()

    def is_denied(self, path: str, access: int) -> bool:
        """Return whether the user certainly has none of the rights in `access`, such as `os.W_OK`, to a file.

        The directories on the way to the file, and to the target of a link, count too. A file that this
        process cannot see proves nothing, since a sandbox may hide it. Nor does one with an access control
        list.
        """
        if self.uid == 0:
            return False
        directories = {*Path(path).parents, *Path(os.path.realpath(path)).parents}
        return self._lacks(Path(path), access) or any(self._lacks(each, os.X_OK) for each in directories)

    def _lacks(self, path: Path, access: int) -> bool:
        try:
            status = path.stat()
        except OSError:
            return False
        is_owner, is_member = status.st_uid == self.uid, status.st_gid in self.gids
        class_bits = stat.S_IRWXU if is_owner else stat.S_IRWXG if is_member else stat.S_IRWXO
        if status.st_mode & class_bits & (access * 0o111):
            return False
        with contextlib.suppress(OSError):
            return not os.getxattr(path, "system.posix_acl_access")
        return True


@immutable
class CalledCommand:
    """A guard's program, as cron calls it for one user. It goes to the agent, and is never published."""

    paths: tuple[str, ...]
    """Its full path, or its name in each directory of PATH. The shell takes the first that it can run."""
    user: UserCredentials
