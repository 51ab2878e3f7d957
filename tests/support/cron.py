"""Crontab parsing by real cron daemons, read from their startup logs to avoid waiting for a full minute."""

import os
import re
import select
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from tests.support.polling import until

HAS_READ_ALL = "@reboot jobs"
"""The message that Debian's cron logs after reading all crontabs."""

REFUSED = re.compile(r"\(\*system\*([^)]+)\) (?:ERROR|INSECURE|WRONG|NUMBER|NOT A)")
LOG_TIMEOUT_S = 20.0
PARTS = ("cron.d", "spool/crontabs", "run")
MACHINE = """
set -e
cd "$1"
mount --bind /dev/null null
mount -t tmpfs tmpfs /dev
for file in null log; do : > /dev/$file; mount --bind $file /dev/$file; done
mount --bind cron.d /etc/cron.d
mount --bind crontab /etc/crontab
mount --bind spool /var/spool/cron
mount --bind run /run
exec cron -f $2
"""
"""Runs cron on private mounts, with /dev/log bound to the test's socket."""

OWN_PID_NAMESPACE = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
"""The command prefix of every cron daemon, which also makes its mounts private. Needs root.

Other tests' agents would otherwise see the daemon come and go, and rescan their crontabs each time.
"""
BUSYBOX = os.environ.get("LEADER_TEST_BUSYBOX", "busybox")
"""A BusyBox build that includes `crond`. On Debian, that is `busybox-static`."""
BUSYBOX_CROND = (*OWN_PID_NAMESPACE, BUSYBOX, "crond", "-f")


def refused_by_debian(files: Mapping[str, bytes], modes: Mapping[str, int], option: str = "") -> set[str]:
    """Return the names of the /etc/cron.d files that Debian's cron logs as rejected. Needs root."""
    with tempfile.TemporaryDirectory() as directory, _syslog_socket(Path(directory)) as log:
        for name, content in files.items():
            file = Path(directory, "cron.d", name)
            file.write_bytes(content)
            file.chmod(modes.get(name, 0o644))
        daemon = subprocess.Popen([*OWN_PID_NAMESPACE, "sh", "-c", MACHINE, "sh", directory, option])
        try:
            lines = list(_until_read(log))
        finally:
            daemon.kill()
            daemon.wait()
    return {found[1] for line in lines if (found := REFUSED.search(line))}


@contextmanager
def _syslog_socket(here: Path) -> Iterator[socket.socket]:
    """Create the sandbox's directories, and yield its syslog socket."""
    for part in PARTS:
        (here / part).mkdir(parents=True)
    for file in ("crontab", "null"):
        (here / file).touch(0o644)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as log:
        log.bind(str(here / "log"))
        yield log


def _until_read(log: socket.socket) -> Iterator[str]:
    while select.select([log], [], [], LOG_TIMEOUT_S)[0]:
        line = log.recv(65536).decode(errors="replace")
        yield line
        if HAS_READ_ALL in line:
            return
    raise AssertionError("cron has not read its files in time")


def minutes_of_busybox(lines: list[str]) -> list[list[set[int]] | None]:
    """Return each line's five schedule fields as parsed by BusyBox's crond, or None for an invalid line."""
    with tempfile.TemporaryDirectory() as directory:
        spool, log = Path(directory, "spool"), Path(directory, "log")
        spool.mkdir()
        (spool / "root").write_text("\n".join([*lines, "* * * * * last\n"]))
        command = [*BUSYBOX_CROND, "-l", "0", "-L", str(log), "-c", str(spool)]
        daemon = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        try:
            until(lambda: log.exists() and len(_logged_entries(log)) > len(lines), "crond has read its file")
        finally:
            daemon.kill()
            daemon.wait()
        return [_fields(told) for told in _logged_entries(log)[: len(lines)]]


def _logged_entries(log: Path) -> list[str]:
    """Return the log text for each crontab line, or an empty list while the last is incomplete."""
    told = log.read_text().split("user:root entry:")[1:]
    return told if told and len(_rows(told[-1])) == len(PARTS) + 2 else []


def _rows(told: str) -> list[str]:
    return re.findall(r"^[01]{7,}$", told, re.MULTILINE)


def _fields(told: str) -> list[set[int]] | None:
    rows = _rows(told)
    if "parse error" in told or not rows:
        return None
    return [{at for at, sign in enumerate(row) if sign == "1"} for row in rows]
