"""`leader-once -c LINE`: a crontab shell that runs each line on one node per tick.

It acts as `leader once` with a job name derived from the line, and is silent if another node runs the job.
Errors that prevent a run are rate-limited to one per hour and job, since cron mails them from every node.
"""

import contextlib
import os
import pwd
import stat

from leader import clock
from leader.errors import LeaderError, Refused, UsageError
from leader.jobs.line_name import guards_itself, name_of_line, settings_of
from leader.jobs.once import UNDECIDED, code_of, once, overlap
from leader.jobs.options import Words
from leader.jobs.start import SHELL, become, complain, give_to_shell, open_standard_streams
from leader.paths import client_socket

PROGRAM = "leader-once"
WRONG = 2
USAGE = (
    "it is the shell of a crontab, which calls it as leader-once -c LINE: write SHELL=/usr/bin/leader-once "
    "above the lines; elsewhere write leader once JOB -c 'LINE'"
)
WAIT = "30s"
"""The claim timeout; independent of the lease, so that all nodes tolerate the same clock skew."""
FROM_CRONTAB = ("LEADER_ELECTION", "LEADER_OVERLAP", "LEADER_SHELL", "LEADER_RUNTIME_DIR", "LEADER_SOCKET")
"""Variables inherited from the crontab. LEADER_JOB is excluded: it would merge all lines into one job."""
NOTES = "/tmp/leader-once-{}"  # noqa: S108 - checked to be this user's own
"""The directory that records when each error was last reported."""
OTHERS_WRITE = 0o022
QUIET_MS = 55 * 60 * 1000
"""Just under an hour, so that an hourly job reports every time."""


def main(arguments: list[str]) -> int:
    """Run the crontab line if this node wins the tick, and return the exit code."""
    open_standard_streams()
    if len(arguments) != 2 or arguments[0] != "-c":  # noqa: PLR2004 - the option and its value
        complain(PROGRAM, USAGE)
        return WRONG
    line, words = os.fsencode(arguments[1]), Words()
    try:
        words = words_of(line)
        if guards_itself(line):  # on every node: within another call it could miss its own tick
            return become(PROGRAM, words.command, {})
        return once(words, PROGRAM)
    except LeaderError as error:
        code = code_of(error)
        if code != UNDECIDED:
            complain(PROGRAM, str(error))
        elif is_due(f"{words.names[0]}.{'refused' if isinstance(error, Refused) else 'undecided'}"):
            complain(PROGRAM, f"{error} (reported once an hour)")
        return code


def words_of(line: bytes) -> Words:
    """Translate a crontab line into arguments for `leader once`.

    Raises:
        LeaderError: a setting is invalid.
    """
    settings = {name: os.environ.get(name, "") for name in FROM_CRONTAB}
    settings |= settings_of(line)
    election = settings["LEADER_ELECTION"] or "default"
    may_overlap = overlap(settings["LEADER_OVERLAP"] or "allow", "LEADER_OVERLAP")
    words = Words()
    words.names = [settings.get("LEADER_JOB") or name_of_line(user(), election, line)]
    words.values = {
        "--election": election,
        "--wait": WAIT,
        "--overlap": may_overlap,
        "--socket": client_socket({**os.environ, **settings}),
    }
    words.command = give_to_shell(os.fsdecode(line), shell_of(settings["LEADER_SHELL"]))
    return words


def user() -> str:
    """Return the user name, which is the same on all nodes; fall back to LOGNAME, then the uid."""
    try:
        return pwd.getpwuid(os.getuid()).pw_name
    except KeyError:
        return os.environ.get("LOGNAME") or str(os.getuid())


def shell_of(named: str) -> str:
    """Return the shell that runs the line, validated before any tick is claimed.

    Raises:
        UsageError: the path is relative, is this program, or is not executable.
    """
    if named and (not named.startswith("/") or named.endswith(f"/{PROGRAM}")):
        raise UsageError(f"LEADER_SHELL is {named!r}: use the full path, as in /bin/bash")
    if named and not os.access(named, os.X_OK):
        raise UsageError(f"LEADER_SHELL is {named!r}, which is not executable: install it, or name another")
    return named or SHELL


def is_due(what: str) -> bool:
    """Apply the hourly rate limit to an error key; always allow it if the state file is unusable."""
    directory = NOTES.format(os.getuid())
    try:
        with contextlib.suppress(FileExistsError):
            os.mkdir(directory, 0o700)  # noqa: PTH102 - see options.py
        found = os.lstat(directory)
        if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.getuid() or found.st_mode & OTHERS_WRITE:
            return True  # another user controls the directory
        note = os.open(f"{directory}/{what}", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        with open(note, "r+", encoding="ascii") as file:  # noqa: PTH123 - see options.py
            told, now = file.read(), clock.wall_ms()
            if told.isdecimal() and 0 <= now - int(told) < QUIET_MS:
                return False
            file.seek(0)
            file.write(str(now))
    except OSError:
        return True
    return True
