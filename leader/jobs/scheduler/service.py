"""The scheduler's process: it calls the due lines until it is stopped, or its agent dies."""

import os
import resource
import signal
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from leader.api.scheduler_call import DUE_VARIABLE
from leader.base import clock
from leader.base.durations import MILLISECOND_NS, MINUTE_MS, SECOND_MS, SECOND_NS
from leader.base.open_file_limit import ORIGINAL_LIMIT, raise_limit
from leader.base.paths import CATCH_UP_SUFFIX
from leader.base.replica import AGENT_STOP_SIGNAL, RELOAD_SIGNALS, SCHEDULER_SIGNALS
from leader.errors import (
    AgentAlreadyRunningError,
    ConfigurationError,
    Refused,
    describe_error,
    shell_exit_code,
)
from leader.guards.signal_pipe import SignalPipe
from leader.jobs.crontab.container.container_log import ContainerLog
from leader.jobs.crontab.container.log_formats import LOG_STYLE_VARIABLE, run_fields
from leader.jobs.crontab.container.logged_calls import CallMonitor, LoggedCall, describe_exit
from leader.jobs.crontab.container.output_pipe import CLOSED
from leader.jobs.crontab.container.scheduler_context import scheduler_job_context
from leader.jobs.crontab.container.scheduler_file import (
    SchedulerCrontab,
    has_scheduler_file,
    publish_scheduler_crontab,
)
from leader.jobs.crontab.time_zones import machine_zone
from leader.jobs.scheduler.agent_process import LEADER_COMMAND, AgentProcess
from leader.jobs.scheduler.stop_requests import StopRequests
from leader.jobs.scheduler.timetable import DueCall, ScheduledLine, Timetable
from leader.model.gap import MAX_CALL_DELAY_MS
from leader.model.schedule import TimeZone

HANDLED_SIGNALS = SCHEDULER_SIGNALS | {signal.SIGCHLD}
MAX_SLEEP_MS = SECOND_MS
"""A timeout does not follow a step of the clock, so a longer sleep could overshoot the minute."""
STOP_POLL_MS = 20
KILL_GRACE_NS = 10 * SECOND_NS
LAST_OUTPUT_TIMEOUT_NS = SECOND_NS
"""How long the exit waits for a pipe that a job's background process keeps open."""


class Scheduler:
    """Runs a crontab beside its agent. `signals` must catch `HANDLED_SIGNALS`."""

    def __init__(
        self,
        crontab: SchedulerCrontab,
        lines: Sequence[ScheduledLine],
        started_ms: int,
        agent: AgentProcess,
        signals: SignalPipe,
        log: ContainerLog,
    ) -> None:
        self._crontab, self._agent = crontab, agent
        self._timetable = Timetable(lines, partial(_zone_of, crontab), started_ms)
        self._log = log
        self._monitor = CallMonitor(log, signals, agent.output_pipe)
        self._jobs_with_inner_guard = {line.job for line in lines if line.has_inner_guard}
        self._stop_requests = StopRequests()

    def run(self) -> int:
        """Call the lines until a stop signal arrives or the agent exits, and return the exit code."""
        raise_limit()  # each call has two pipes
        while not (self._stop_requests.count or self._has_agent_exited()):
            self._step(MAX_SLEEP_MS)
        self._timetable.stop()
        self._drain()
        has_agent_died = self._has_agent_exited()
        self._end_calls()
        is_clean = not has_agent_died and self._stop_agent()
        self._wait_until(lambda: self._monitor.agent_output.descriptor == CLOSED, LAST_OUTPUT_TIMEOUT_NS)
        code = 0 if is_clean else self._report_agent_exit()
        self._log.finish()
        return code

    # Calling the lines.

    def _step(self, timeout_ms: int) -> None:
        """Wait for the next event, and make at most one call."""
        timeout_ms = min(timeout_ms, MINUTE_MS - clock.wall_ms() % MINUTE_MS)
        numbers = self._monitor.poll(0 if self._timetable.pending else timeout_ms)
        self._stop_requests.add(numbers, clock.now_ns())
        if not RELOAD_SIGNALS.isdisjoint(numbers):
            self._log.add_message("the crontab is not reloaded: to change it, replace this container", "info")
        if signal.SIGHUP in numbers:
            self._agent.process.send_signal(signal.SIGHUP)
        progress = self._timetable.advance(clock.wall_ms(), clock.now_ns() // MILLISECOND_NS)
        for line, due_ms in progress.expired:
            message = f"it is too late to call the run of {clock.utc_iso(due_ms)} on this replica"
            self._log.add_message(message, "warning", run_fields(line.job, due_ms))
        if progress.skipped:
            minutes = " to ".join(dict.fromkeys(map(clock.utc_iso, progress.skipped)))
            self._log.add_message(
                f"skipped {minutes}: this replica was stalled, or its clock was set", "warning"
            )
        if self._timetable.pending:
            self._call_line(self._timetable.pending.popleft())
        if progress.is_new_minute:
            self._restore_scheduler_file()
            self._call_launcher()

    def _call_line(self, call: DueCall) -> None:
        line, due_ms = call
        settings = {**line.settings, DUE_VARIABLE: str(due_ms)}
        self._call(line.job, due_ms, [settings["SHELL"], "-c", line.command], settings, line.stdin)

    def _call_launcher(self) -> None:
        if os.path.lexists(self._crontab.socket + CATCH_UP_SUFFIX):
            settings = {**self._crontab.settings, LOG_STYLE_VARIABLE: self._log.format.style}
            self._call("", 0, [*LEADER_COMMAND, "job", "catch-up"], settings, "")

    def _call(self, job: str, due_ms: int, command: list[str], settings: dict[str, str], stdin: str) -> None:
        try:
            call = LoggedCall(self._log, job, due_ms, scheduler_job_context(self._crontab, settings), command)
            self._monitor.calls.append(call)
            call.send_input(stdin)
        except (OSError, ValueError, Refused) as error:
            self._log.add_message(
                f"{command[0]} cannot be started: {describe_error(error)}", "error", run_fields(job, due_ms)
            )
            return
        with suppress(OSError, AttributeError):  # a Python that was built with old headers lacks prlimit
            resource.prlimit(call.process.pid, resource.RLIMIT_NOFILE, ORIGINAL_LIMIT)

    def _restore_scheduler_file(self) -> None:
        """Write the file again after a job has cleaned up the directory, which the agent recreates."""
        if not has_scheduler_file(self._crontab.socket):
            try:
                publish_scheduler_crontab(self._crontab)
            except OSError as error:
                self._log.add_message(
                    f"the crontab's copy was removed, and cannot be written: {describe_error(error)}", "error"
                )

    # Stopping.

    def _drain(self) -> None:
        """Hand over and let the jobs finish, unless a second signal arrives or the agent exits.

        The hand-over waits until this node's calls of the current minute are decided, and the node stays a
        candidate until then. A deploy may start the new replicas at 2:00:01, and stop all old ones at
        2:00:02. The new replicas first call the lines of 2:01, so an immediate hand-over would lose the runs
        of 2:00 that are not claimed yet. This node must not keep leading after that, because it will not call
        the lines of 2:01.
        """

        def is_cancelled() -> bool:
            return self._stop_requests.count > 1 or self._has_agent_exited()

        for call in self._monitor.calls:
            if not call.job:
                call.process.terminate()  # the launcher's runs continue, and the next leader starts the rest
        if is_cancelled():
            return
        self._log.add_message("stopping when the running jobs have ended; a second signal stops them", "info")
        self._wait_until(lambda: is_cancelled() or not self._needs_leadership())
        self._agent.begin_handover()
        self._wait_until(
            lambda: is_cancelled() or (self._agent.is_drained and not self._has_unfinished_calls())
        )

    def _needs_leadership(self) -> bool:
        """Return whether a hand-over now could lose a run of the current minute.

        A call needs the leadership while it is still to be made, or is waiting for the decision on its claim.
        A command that has started normally needs no leader.

        The exception is a line such as `leader is-leader && job`, whose command asks again after the run was
        claimed. If this node handed over between the claim and that question, `is-leader` would answer no.
        The other replicas skip the line because its run is taken, so the job would run nowhere. The inner
        guard does not report when it has asked. So such a line needs the leadership while it runs, for up to
        `MAX_CALL_DELAY_MS` (30 s) after its due time. A clock that was set back before the due time ends this
        wait, instead of prolonging it.
        """
        return bool(self._timetable.pending) or any(
            call.is_waiting
            or (
                call.job in self._jobs_with_inner_guard
                and 0 <= clock.wall_ms() - call.due_ms < MAX_CALL_DELAY_MS
            )
            for call in self._monitor.calls
            if call.is_running
        )

    def _has_unfinished_calls(self) -> bool:
        return any(call.is_running or call.output.has_waiting_message for call in self._monitor.calls)

    def _end_calls(self) -> None:
        """Stop the jobs that are still running, and log the last output.

        If the agent has died, they cannot be left to finish. No platform would set a deadline or replace this
        container meanwhile, and the other replicas would take the runs for interrupted.
        """
        self._timetable.pending.clear()
        if not self._agent.is_drained or self._has_unfinished_calls():
            self._signal_calls(signal.SIGTERM)
            self._wait_until(lambda: not self._active_calls(), KILL_GRACE_NS)
            self._signal_calls(signal.SIGKILL)
        self._wait_until(lambda: not self._monitor.calls, LAST_OUTPUT_TIMEOUT_NS)

    def _active_calls(self) -> list[LoggedCall]:
        # The late runs of a launcher that has exited are still in its process group.
        return [call for call in self._monitor.calls if call.is_running or not call.job]

    def _signal_calls(self, number: int) -> None:
        for call in self._active_calls():
            call.send_signal(number)

    def _stop_agent(self) -> bool:
        """Stop the agent, and return whether it has exited cleanly."""
        process, requests = self._agent.process, self._stop_requests.count
        process.send_signal(AGENT_STOP_SIGNAL)
        self._wait_until(lambda: self._has_agent_exited() or self._stop_requests.count > requests)
        process.kill()
        # An agent that is still starting has no handler for the signal yet.
        return process.wait() in (0, -AGENT_STOP_SIGNAL)

    def _report_agent_exit(self) -> int:
        code = self._agent.process.returncode
        # An agent that refuses to start has already said why.
        if code not in (ConfigurationError.exit_code, AgentAlreadyRunningError.exit_code):
            self._log.add_message(
                f"the agent has ended with {describe_exit(code)}, so this replica fails", "error"
            )
        return shell_exit_code(code) or 1

    def _has_agent_exited(self) -> bool:
        return self._agent.process.poll() is not None

    def _wait_until(self, condition: Callable[[], bool], timeout_ns: int | None = None) -> None:
        started_ns = clock.now_ns()
        while not condition() and (timeout_ns is None or clock.now_ns() - started_ns < timeout_ns):
            self._step(STOP_POLL_MS)


def _zone_of(crontab: SchedulerCrontab, zone_name: str) -> TimeZone:
    return machine_zone(Path("/"), zone_name or crontab.zone_variable)
