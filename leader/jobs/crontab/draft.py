"""Read and parse a crontab that is not installed yet, whose format must therefore be guessed.

Only the doctor's advice rests on the guess. `leader cron` reads its file here too, but knows its format.
"""

import os
import sys
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path, PurePath

from leader.jobs.crontab.crontab_file import MAX_CRONTAB_BYTES, CrontabFile, CrontabTooLargeError
from leader.jobs.crontab.dialects import ANACRON
from leader.jobs.crontab.parser import CronHostEnvironment, ParsedCrontab
from leader.jobs.crontab.syntax import parse_crontab

STDIN, STDIN_NAME = "-", "stdin"


def read_draft(path: str) -> CrontabFile:
    """Read a file that the caller has named, which may be a pipe, or standard input for `-`.

    Raises:
        OSError: it is unreadable or too large.
    """
    with sys.stdin.buffer if path == STDIN else Path(path).open("rb") as file:
        content = file.read(MAX_CRONTAB_BYTES + 1)
        if len(content) > MAX_CRONTAB_BYTES:
            raise CrontabTooLargeError(MAX_CRONTAB_BYTES, content.count(b"\n") + 1)
        if path == STDIN:
            return CrontabFile(STDIN_NAME, content)
        return CrontabFile(path, content, os.fstat(file.fileno()))


def load_draft(
    name: str,
    text: str,
    host: CronHostEnvironment,
    elections: Collection[str] = (),
    status: os.stat_result | None = None,
) -> ParsedCrontab:
    """Parse `text`, the content of the file `name`, which is in none of cron's directories."""
    path = PurePath(name)
    if name.endswith("anacrontab"):
        host = replace(host, cron=ANACRON)
    if host.scheduler:
        has_users, user = False, host.scheduler.user
    elif path.parent.name == "cron.d":
        has_users, user = True, ""
    elif "crontabs" in path.parts:
        has_users, user = False, path.name if host.is_user(path.name) else ""
    else:
        # Standard input is usually from `crontab -l`, but a deploy may pipe in any file.
        is_guessed = name != STDIN_NAME or host.is_deploy_check
        has_users = is_guessed and _names_users(text, host)
        return ParsedCrontab(
            name, text, has_users, host, elections, file=status, is_format_guessed=is_guessed
        )
    return ParsedCrontab(name, text, has_users, host, elections, user, status)


def _names_users(text: str, host: CronHostEnvironment) -> bool:
    """Return whether some entry has a user, and no program of that name, after its schedule."""
    for entry in parse_crontab(text, host.cron, has_users=True).entries:
        after = entry.line[entry.start :]
        is_program = after[:1] == "-" or host.has_program(
            entry.user, entry.settings.get("PATH", host.cron.path)
        )
        if host.is_user(entry.user) and not is_program:
            return True
    return False
