"""The guard's side of a call by `leader cron`: it learns its scheduled time, and reports its run.

A system cron does not say for which minute it calls a line, so a guard dates a call by its own start. In a
burst on a small container, that can be 20 s late. The next run is then within the gap, and counts as the same
one. So `leader cron` passes the scheduled time.

It does so in variables, which also reach a line's own `leader once`. The first guard removes them, so neither
the job nor a nested guard sees them.
"""

import os

from leader.api.claims import JobInvocation
from leader.errors import Undecided, suppress
from leader.model.gap import MAX_CALL_DELAY_MS

DUE_VARIABLE, REPORT_PIPE_VARIABLE = "LEADER_CRON_DUE_MS", "LEADER_CRON_START_FD"


class SchedulerCall:
    """What `leader cron` has passed to this process. Under any other caller, the methods do nothing."""

    def __init__(self) -> None:
        self._due_ms = _take_number(DUE_VARIABLE)
        self._report_pipe = _take_number(REPORT_PIPE_VARIABLE)
        self.is_from_scheduler = bool(self._report_pipe)

    def apply_due_time(self, call: JobInvocation) -> None:
        """Date a call by its scheduled time, from which its wait then counts too.

        Raises:
            Undecided: the call is too late.
        """
        if not self._due_ms:
            return
        # The scheduler checks this too, but the container may have been frozen since.
        if call.tick_ms - self._due_ms > MAX_CALL_DELAY_MS:
            raise Undecided(
                f"{call.job} was not started: it was called over {MAX_CALL_DELAY_MS // 1000} s late, "
                "so this replica was frozen or is overloaded"
            )
        call.backdate(self._due_ms)

    def report_start(self, job: str) -> None:
        """Tell the scheduler that the job starts here. After any other decision, the guard just exits."""
        self._send(f"{job} started")

    def report_end(self, job: str, state: str, code: int, duration_ms: int) -> None:
        """Tell the scheduler the result. The line's exit code would not show a stop or an interruption."""
        self._send(f"{job} {state} {code} {duration_ms}")

    def _send(self, report: str) -> None:
        if self._report_pipe:
            with suppress(OSError):
                os.set_inheritable(self._report_pipe, False)  # the job must not get it
                os.write(self._report_pipe, f"{report}\n".encode())


def _take_number(variable: str) -> int:
    text = os.environ.pop(variable, "")
    return int(text) if text.isdecimal() else 0
