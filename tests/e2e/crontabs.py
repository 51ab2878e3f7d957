"""A sandbox for Debian's cron daemon, with private crontabs, /run, spool and mail. Needs root.

Namespaces leave the host unchanged. The daemon also has its own wall clock, so that tests need not
wait for the host's next full minute.
"""

import os
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from shlex import quote

from leader.base.clock import wall_ms
from tests.chaos.clocks import WallClock, compiled_shim
from tests.support.agents import short_directory
from tests.support.cron import OWN_PID_NAMESPACE

SEARCHABLE = 0o001
MINUTE_MS = 60_000
STARTUP_MARGIN_MS = 8_000
"""Time from starting the daemons to their first full minute."""

MOUNTS = """
set -e
machine=$1
{opening}
mount -t tmpfs -o mode=755 tmpfs /run
mount -t overlay -o "lowerdir=$machine/bin:/usr/bin" overlay /usr/bin
mount -t overlay -o "lowerdir=$machine/sbin:/usr/sbin" overlay /usr/sbin
mount --bind "$machine/spool" /var/spool/cron
mount --bind "$machine/cron.d" /etc/cron.d
: > "$machine/crontab"
mount --bind "$machine/crontab" /etc/crontab
mount --bind "$machine/group" /etc/group
"""
"""The system's own crontabs must not run."""

GROUPS = Path("/etc/group")


class Machine:
    """One node's cron: `leader` is in /usr/bin there, and mail is kept in a file."""

    def __init__(self, directory: Path, programs: Path) -> None:
        """`programs` holds the installed `leader`."""
        self.directory = directory
        self.mail_file = directory / "mail"
        self._needed = (Path(sys.base_prefix), programs.parent)
        self._cron: subprocess.Popen[bytes] | None = None
        for name in ("bin", "sbin", "spool/crontabs", "cron.d"):
            (directory / name).mkdir(parents=True)
        (directory / "spool/crontabs").chmod(0o1730)
        (directory / "bin/leader").symlink_to(programs / "leader")
        (directory / "group").write_text(GROUPS.read_text())
        self.mail_file.touch()
        self.mail_file.chmod(0o666)
        sendmail = directory / "sbin/sendmail"
        sendmail.write_text(f"#!/bin/sh\ncat >> {self.mail_file}\n")
        sendmail.chmod(0o755)

    def add_for_all(self, text: str) -> None:
        """Install a system crontab in /etc/cron.d."""
        file = self.directory / "cron.d" / "jobs"
        file.write_text(text)
        file.chmod(0o644)

    def add_for_user(self, user: str, text: str) -> None:
        """Install a user's crontab, as `crontab FILE` does."""
        file = self.directory / "spool/crontabs" / user
        file.write_text(text)
        file.chmod(0o600)
        subprocess.run(["chown", user, str(file)], check=True)

    def add_member(self, user: str, group: str) -> None:
        """Put a user in a group, as `usermod -aG GROUP USER` does."""
        lines = GROUPS.read_text().splitlines()
        found = next(line for line in lines if line.startswith(f"{group}:"))
        lines[lines.index(found)] = f"{found},{user}" if found[-1] != ":" else f"{found}{user}"
        (self.directory / "group").write_text("\n".join([*lines, ""]))

    def mount_script(self, *readable: Path) -> str:
        """Return the shell script that mounts the machine in `$1`, with these paths open to all users."""
        return MOUNTS.format(opening=expose_paths_script([*self._needed, *readable], self.directory))

    def start(self, clock: Mapping[str, str]) -> None:
        """Run the daemon with the environment that sets its clock."""
        script = f"{self.mount_script()}exec cron -f -L 0"
        with (self.directory / "log").open("wb") as log:
            self._cron = subprocess.Popen(
                [*OWN_PID_NAMESPACE, "sh", "-c", script, "sh", str(self.directory)],
                env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", **clock},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def check(self) -> None:
        """Raise AssertionError if the daemon does not run."""
        assert self._cron is not None
        assert self._cron.poll() is None, (self.directory / "log").read_text()

    def stop(self) -> None:
        """Kill the daemon, which also removes its mounts."""
        if self._cron is not None:
            self._cron.kill()
            self._cron.wait()

    def subjects(self) -> list[str]:
        """Return the subjects of cron's mails, which name the commands that printed output."""
        lines = self.mail_file.read_text().splitlines()
        return [line for line in lines if line.startswith("Subject: ")]


def expose_paths_script(places: Iterable[Path], directory: Path) -> str:
    """Return shell commands that make these paths accessible to unprivileged users."""
    hidden = {place: closed for place in places if (closed := unsearchable_ancestor(place)) != "/"}
    kept = {quote(str(place)): quote(f"{directory}/kept{place}") for place in hidden}
    return "\n".join(
        [
            *(f"mkdir -p {aside}; mount --bind {place} {aside}" for place, aside in kept.items()),
            *(f"mount -t tmpfs -o mode=755 tmpfs {quote(closed)}" for closed in set(hidden.values())),
            *(f"mkdir -p {place}; mount --bind {aside} {place}" for place, aside in kept.items()),
        ]
    )


def unsearchable_ancestor(path: Path) -> str:
    """Return the outermost ancestor that other users may not search, or `/` if there is none."""
    closed = [above for above in reversed(path.parents) if not above.stat().st_mode & SEARCHABLE]
    return os.fspath(closed[0]) if closed else "/"


class CronClock:
    """A shared clock for cron daemons, set to a few seconds before a full minute."""

    def __init__(self, directory: Path) -> None:
        self._clock = WallClock(directory / "clock", compiled_shim(directory))
        self._clock.set_ahead((-wall_ms() - STARTUP_MARGIN_MS) % MINUTE_MS / 1000)
        begins_s = (wall_ms() + STARTUP_MARGIN_MS) / 1000 + self._clock.ahead_s
        self.of_the_hour = time.localtime(begins_s).tm_min

    @contextmanager
    def comes_to(self, machines: Iterable[Machine]) -> Iterator[None]:
        """Run these machines' cron daemons during the block."""
        with ExitStack() as stack:
            for machine in machines:
                stack.callback(machine.stop)
                machine.start(self._clock.environment)
            yield


@contextmanager
def next_minute() -> Iterator[CronClock]:
    """Yield a clock for daemons that are about to start."""
    with short_directory() as directory:
        directory.chmod(0o755)
        yield CronClock(directory)
