"""A container with systemd as PID 1, on which tests can install packages. Needs root.

It sees a root directory, by default the host's, through an in-memory overlay. It has its own processes,
mounts, network, hostname and cgroups. The root directory stays unchanged, and everything ends with PID 1.
The container has no kernel, devices or hardware clocks of its own, and no udev, logind or journal.
"""

import os
import shlex
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Self

from tests.support.agents import short_directory
from tests.support.node import ProcessResult
from tests.support.polling import WAIT_TIMEOUT_S, until

SHARED = "/srv/shared"
"""The mount point of the directory shared with the test."""

HOST_ROOT = Path("/")

CGROUPS = """
set -e
mkdir -p "$1/cgroups"
mount -t cgroup2 cgroup2 "$1/cgroups"
"""
ENTER = CGROUPS + (
    'mkdir "$1/cgroups/$2"; echo $$ > "$1/cgroups/$2/cgroup.procs"; shift 2; '
    "exec unshare --mount --pid --fork --kill-child --uts --ipc --net --cgroup --mount-proc sh -c"
    ' "$@"'
)
REENTER = (
    'set -e; echo $$ > "$1/cgroups/$2/cgroup.procs"; shift 2; '
    'exec unshare --mount --pid --fork --kill-child --uts --ipc --cgroup --mount-proc sh -c "$@"'
)
"""Runs in the namespaces that a reboot keeps, where the overlay is still mounted."""
LEAVE = CGROUPS + 'find "$1/cgroups/$2" -depth -type d -exec rmdir {} +'

CREATE_ROOT = f"""
set -e
mount -t tmpfs tmpfs "$1/upper"
mkdir "$1/upper/files" "$1/upper/work"
mount -t overlay -o "lowerdir=$2,upperdir=$1/upper/files,workdir=$1/upper/work" overlay "$1/root"
cd "$1/root"
mkdir -p .{SHARED}
: > etc/fstab
rm -rf etc/systemd/system usr/lib/systemd/system/*.wants usr/sbin/policy-rc.d var/lib/systemd
rm -f var/lib/man-db/auto-update
if [ "$2" = {HOST_ROOT} ]; then
    rm -rf etc/apt/sources.list* var/lib/apt/lists/*
    touch etc/apt/sources.list
fi
mkdir -p etc/systemd/system/service.d
printf '[Unit]\\n' > etc/systemd/system/machine.target
printf '[Service]\\nStandardOutput=append:/var/log/%%N.log\\nStandardError=inherit\\n' \
    > etc/systemd/system/service.d/log.conf
echo machine > etc/hostname
"""
"""The host's services do not start, since no unit wants them.

The host's package sources are removed because there is no network. Another root directory keeps its sources,
which apt needs to install downloaded packages from its cache.

The man page index is disabled because each installation would rebuild it.
"""

CLEAN_ROOT = """
set -e
cd "$1/root"
umount --recursive --lazy proc sys run dev
"""
BOOT = f"""
set -e
cd "$1/root"
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,ro,bind proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp
chmod 1777 tmp
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do
    touch dev/$device
    mount --bind /dev/$device dev/$device
done
mkdir -p dev/shm dev/pts
ln -s /proc/self/fd dev/fd
ln -s pts/ptmx dev/ptmx
mount --bind "$1/shared" .{SHARED}
mount --make-rshared .
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot . \
    /lib/systemd/systemd --unit=machine.target --log-target=console --show-status=no
"""
"""/proc/sys is shared, and therefore read-only."""


class Machine:
    """A context manager that boots one machine and shuts it down."""

    def __init__(self, directory: Path, root: Path = HOST_ROOT) -> None:
        self.shared = directory / "shared"
        self._root = root
        self._directory = directory
        self._cgroup = f"machine-{directory.name}"
        self._process: subprocess.Popen[bytes] | None = None
        self._first = 0

    def __enter__(self) -> Self:
        for name in ("root", "upper", "shared"):
            (self._directory / name).mkdir()
        self._directory.chmod(0o755)
        try:
            self._boot(["unshare", "--mount", "sh", "-c", ENTER], CREATE_ROOT + BOOT)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        leaving = ["unshare", "--mount", "sh", "-c", LEAVE, "sh", str(self._directory), self._cgroup]
        until(
            lambda: subprocess.run(leaving, capture_output=True, check=False).returncode == 0, "all has ended"
        )

    def _boot(self, launcher: list[str], script: str) -> None:
        arguments = [str(self._directory), self._cgroup, script, "sh", str(self._directory), str(self._root)]
        with self._console.open("ab") as console:
            self._process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *launcher, "sh", *arguments],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
            )
        until(self._has_booted, "the machine boots")

    @property
    def _console(self) -> Path:
        return self._directory / "console"

    def _has_booted(self) -> bool:
        assert self._process is not None
        assert self._process.poll() is None, self._console.read_text()
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().split()
        if not children:
            return False
        self._first = int(children[0])
        return (
            self.run("test -S /run/systemd/private && systemctl is-active --quiet machine.target").code == 0
        )

    @property
    def first(self) -> int:
        """The host PID of the machine's init process."""
        return self._first

    @property
    def is_running(self) -> bool:
        """Whether the machine is up."""
        return self._process is not None and self._process.poll() is None

    # Operations for tests.

    def run(self, line: str, user: str = "root", within_s: float = 60) -> ProcessResult:
        """Run a shell command as `user`, and return its result.

        The command gets its own session, as a login does. With autogrouping (sched(7)), Linux divides the CPU
        among sessions, and every service and cron job has one. In pytest's session, the commands of all
        workers would share one part, and a few busy services on another machine could make them time out.
        """
        entering = ["nsenter", "--target", str(self._first), "--all", "--root", "--wd"]
        shell = ["runuser", "-u", user, "--", "sh", "-c", line] if user != "root" else ["sh", "-c", line]
        done = subprocess.run(
            [*entering, *shell],
            env={
                "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
                "LC_ALL": "C.UTF-8",
                "DEBIAN_FRONTEND": "noninteractive",
            },
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=within_s,
            check=False,
            start_new_session=True,
        )
        return ProcessResult(done.returncode, done.stdout, done.stderr)

    def do(self, line: str, user: str = "root", within_s: float = 60) -> str:
        """Run a shell command that must succeed, and return its output."""
        ended = self.run(line, user, within_s)
        assert ended.code == 0, f"{line}\nended with {ended.code}: {ended.output}{ended.stderr}"
        return ended.output.strip()

    def kill(self) -> None:
        """Kill all processes at once, as a power cut does."""
        assert self._process is not None
        self._process.kill()
        self._process.wait()

    def reboot(self, within_s: float = 120) -> None:
        """Run `reboot`, wait until systemd has exited, and boot again with the enabled units."""
        assert self._process is not None
        with ExitStack() as stack:
            # An open namespace outlives its processes. These hold the files and the address.
            options = []
            for option, name in (("--mount", "mnt"), ("--net", "net")):
                namespace = stack.enter_context(Path(f"/proc/{self._first}/ns/{name}").open("rb"))
                options.append(f"{option}=/proc/{os.getpid()}/fd/{namespace.fileno()}")
            self.run("reboot")
            self._process.wait(within_s)
            self._boot(["nsenter", *options, "sh", "-c", REENTER], CLEAN_ROOT + BOOT)
        self.do("systemctl start multi-user.target")

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        """Write a file on the machine, creating its parent directories."""
        file = shlex.quote(path)
        self.do(f"mkdir -p $(dirname {file}); printf %s {shlex.quote(text)} > {file}; chmod {mode:o} {file}")

    def succeeds(self, line: str, user: str = "root") -> bool:
        """Return whether a shell command succeeds."""
        return self.run(line, user).code == 0

    def shown(self, unit: str, name: str) -> str:
        """Return a property of a systemd unit."""
        return self.do(f"systemctl show --value --property {name} {unit}")

    def log(self, unit: str) -> str:
        """Return a service's output so far. A running agent writes it late: see `wait_for_log`."""
        return self.run(f"cat /var/log/{unit}.log").output

    def wait_for(
        self, unit: str, condition: Callable[[], bool], description: str, within_s: float = WAIT_TIMEOUT_S
    ) -> None:
        """Poll the condition. A failure includes the service's output at the end of the wait."""
        try:
            until(condition, description, within_s)
        except AssertionError as error:
            error.add_note(f"log of {unit}:\n{self.log(unit)}")
            raise

    def wait_for_log(self, unit: str, text: str, count: int = 1) -> None:
        """Wait until a service's output contains the text at least `count` times."""
        self.wait_for(unit, lambda: self.log(unit).count(text) >= count, f"{unit} logs {count} x {text!r}")

    def stop_and_clear_log(self, unit: str) -> None:
        """Stop a service and empty its log."""
        # Stop first, or the service's last lines could arrive after the truncation.
        self.do(f"systemctl stop {unit} && : > /var/log/{unit}.log")


@contextmanager
def machine(root: Path = HOST_ROOT) -> Iterator[Machine]:
    """Yield a machine booted from that root directory."""
    with short_directory() as directory, Machine(directory, root) as booted:
        yield booted
