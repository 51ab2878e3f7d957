"""`leader job catch-up`: start the missed runs that the agent lists.

The list is only a hint, because the launcher may be root while the agent is not. The launcher reads the
crontab itself, checks the setting and the time, and stamps each run before it starts the line. The line's
guard then claims the run, so the cluster still decides.
"""

import os
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cache, partial

from leader.base import clock
from leader.catch_up.missed_runs import line_to_start
from leader.catch_up.stamps import take_stamp
from leader.cron.job_lines import LocalJobCrontabLine, cron_root, read_guarded_lines
from leader.cron.manual_run import run_line
from leader.cron.time_zones import machine_zone
from leader.errors import LeaderError, Refused
from leader.inventory.cron_daemon import cron_time_zone
from leader.inventory.schedule import DAY_MS
from leader.job_history.status import MissedRunStatus
from leader.jobs.claimed_run import UNDECIDED
from leader.jobs.crontab_shell import current_user

SHADOW_FILE = "etc/shadow"
NotePrinter = Callable[[str], None]


def launch_missed_runs(runs: Iterable[MissedRunStatus], socket: str, print_note: NotePrinter) -> int:
    """Start the runs side by side, and wait for them. Return the highest exit code, or 75 after a refusal."""
    codes, children = [0], []
    # After an outage, many runs are from one large file.
    read_lines = cache(partial(read_guarded_lines, zone=machine_zone(cron_root(), cron_time_zone())))
    for run in runs:
        try:
            local = _reserve_line(run, socket, read_lines)
            if local is not None:
                print_note(f"starting the run of {run.job} that was due at {clock.utc_iso(run.tick_ms)}")
                children.append(_fork(partial(run_line, local, f"--late={run.tick_ms}"), print_note))
        except (Refused, OSError) as error:
            print_note(f"{run.job} is not started late: {error}")
            codes.append(UNDECIDED)
    return max(codes + [_wait(child) for child in children])


def _reserve_line(
    run: MissedRunStatus, socket: str, read_lines: Callable[[str], list[LocalJobCrontabLine]]
) -> LocalJobCrontabLine | None:
    """Stamp a run and return its line, or return None if this launcher has nothing to start.

    Raises:
        Refused: the line may not start late.
        OSError: the stamp cannot be written.
    """
    is_root = os.geteuid() == 0
    if not (is_root or run.user == current_user()):
        return None
    if type(run.tick_ms) is not int:
        raise Refused("the agent's list is invalid")
    lines = {
        local.guard: local
        for local in read_lines(str(run.file))
        if (local.guard.job, local.guard.election, local.guard.user) == (run.job, run.election, run.user)
        and os.path.realpath(local.socket) == os.path.realpath(socket)
    }
    if not any(line.catch_up_ms for line in lines):
        raise Refused(f"{run.file} has no line for it with LEADER_CATCH_UP")
    line = line_to_start(list(lines), run.tick_ms, clock.wall_ms())
    # The stamp precedes the remaining checks, so that cron mails their refusal only once.
    if line is None or not take_stamp(run.job, run.election, run.tick_ms, line.user):
        return None
    if not line.can_start_late:
        raise Refused(f"{line.location} is not wholly under one guard, on a fixed schedule")
    # For any other caller, cron has just checked the account.
    if is_root and is_account_expired(_shadow_entry(line.user), clock.wall_ms() // DAY_MS):
        raise Refused(f"the account or the password of {line.user} has expired")
    return lines[line]


def _shadow_entry(user: str) -> str:
    with suppress(FileNotFoundError):
        text = (cron_root() / SHADOW_FILE).read_text(errors="replace")
        return next((line for line in text.splitlines() if line.startswith(f"{user}:")), "")
    return ""


def is_account_expired(shadow_entry: str, today: int) -> bool:
    """Return whether PAM would refuse a cron job of this account. Source: shadow(5), pam_unix(8)."""
    fields = [*shadow_entry.split(":"), *[""] * 8]
    changed, max_age, expires = (
        int(text) if text.isdecimal() else None for text in (fields[2], fields[4], fields[7])
    )
    if expires is not None and today >= expires:
        return True
    # Day 0 means that the password must be changed first.
    return changed == 0 or (changed is not None and max_age is not None and today - changed > max_age)


def _fork(run: Callable[[], int], print_note: NotePrinter) -> int:
    """Call `run` in a child process, since it redirects the output and handles signals; return its ID."""
    sys.stdout.flush()
    if child := os.fork():
        return child
    code = UNDECIDED
    try:
        code = run()
    except LeaderError as error:
        print_note(str(error))
    finally:
        os._exit(code)  # the child must never continue its parent's loop


def _wait(child: int) -> int:
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    return code if code >= 0 else UNDECIDED
