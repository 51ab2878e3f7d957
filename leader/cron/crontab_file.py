"""Find, read, decode and parse crontab files."""

import codecs
import contextlib
import os
import re
import sys
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

from leader.cron.dialects import CronDialect
from leader.cron.host import DIRECTORIES, FILES, MAX_CRONTAB_BYTES, local_host
from leader.cron.ownership import SYSTEM, crontab_owner
from leader.cron.parser import MENTIONS_LEADER, CronHostEnvironment, ParsedCrontab
from leader.errors import UsageError

STDIN = "-"
UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
BACKUP_NAME = re.compile(
    r"^[.#]|~$|\.(?:bak|backup|old|orig|save|swp|tmp|off|disabled?|dpkg-\w+|ucf-\w+|rpm\w+)(?:[\d._-]*)$"
)


def find_crontabs(root: Path = Path("/")) -> list[str]:
    """Return the paths of the readable crontabs that mention `leader`.

    Files in cron.d are included even if cron ignores them because of their names, unless they are backups.
    """
    host = local_host()
    files = [root / file for file in FILES]
    for directory in (root / directory for directory in DIRECTORIES):
        with contextlib.suppress(OSError):
            entries = sorted(directory.iterdir())
            if directory.name == "cron.d":
                files += [file for file in entries if not is_backup(file.name, host.cron)]
            else:
                files += [file for file in entries if host.is_user(file.name)]
    return [str(file) for file in files if _mentions_leader(file)]


def _mentions_leader(path: Path) -> bool:
    """Return whether a regular file mentions `leader` outside comment lines."""
    with contextlib.suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                lines = decode_crontab(file.read(MAX_CRONTAB_BYTES)).split("\n")
            return any(MENTIONS_LEADER.search(line) for line in lines if not line.lstrip().startswith("#"))
    return False


def is_backup(path: str, cron: CronDialect) -> bool:
    """Return whether the file is named like a backup or a disabled crontab, and cron therefore ignores it."""
    name = Path(path).name
    return not cron.files.fullmatch(name) and BACKUP_NAME.search(name) is not None


def read_crontab(path: str) -> tuple[bytes, os.stat_result | None]:
    """Return a crontab's content and its `stat` result, which is None for standard input (`-`).

    Raises:
        UsageError: the file is unreadable or too large.
    """
    try:
        with sys.stdin.buffer if path == STDIN else Path(path).open("rb") as file:
            content = file.read(MAX_CRONTAB_BYTES + 1)
            status = None if path == STDIN else os.fstat(file.fileno())
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) and error.strerror else str(error)
        raise UsageError(f"the crontab {path} cannot be read ({reason}): specify a readable file") from None
    if len(content) > MAX_CRONTAB_BYTES:
        raise UsageError(
            f"{path} has more than {MAX_CRONTAB_BYTES // 1_000_000} MB, too large for a crontab: "
            "specify another file"
        )
    return content, status


def decode_crontab(content: bytes) -> str:
    """Decode a crontab, removing any byte-order mark and converting line endings to LF.

    Invalid UTF-8 is preserved, because job names are derived from a line's bytes and must match the
    names computed when cron runs the line.
    """
    if content.startswith(UTF16_MARKS):
        content = content.decode("utf-16", errors="replace").encode()
    content = content.removeprefix(codecs.BOM_UTF8)
    line_ending = b"\r" if has_cr_line_endings(content) else b"\r\n"
    return content.replace(line_ending, b"\n").decode(errors="surrogateescape")


def has_cr_line_endings(content: bytes) -> bool:
    """Return whether lone CR characters separate the lines."""
    return b"\r" in content.replace(b"\r\n", b"") and b"\n" not in content.rstrip()


def load_crontab(
    name: str,
    text: str,
    host: CronHostEnvironment,
    elections: Collection[str] = (),
    status: os.stat_result | None = None,
) -> ParsedCrontab:
    """Parse `text`, the content of the installed crontab at the path `name`.

    `elections` lists the configured election names, and `status` is the file's `stat` result.

    Raises:
        ValueError: no cron reads a crontab at this path.
    """
    owner = crontab_owner(name)
    if owner is None:
        raise ValueError("it is in none of cron's directories")
    # A system crontab may be a link to any user's file, which cron ignores.
    is_foreign = status is not None and owner is SYSTEM and status.st_uid not in system_uids(host.root)
    if is_foreign or (owner.user and not host.is_trusted(owner.user)):
        # This process may be privileged, and a shell's syntax check can have bugs that run the text.
        host = replace(host, check_syntax=lambda _shell, _line: "")
    return ParsedCrontab(name, text, owner is SYSTEM, host, elections, owner.user, status)


def system_uids(root: Path) -> set[int]:
    """Return the users who may own a system crontab below `root`."""
    return {0, root.stat().st_uid}
