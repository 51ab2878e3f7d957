"""Health checks, which decide from the operator's command and limits whether this node may lead.

An unhealthy node hands over its leaderships and stays out of elections. It takes `fall` consecutive
failures to become unhealthy and `rise` successes to recover. At startup the first check decides alone;
until then the node leads only if it is resuming after a restart. Vitals are always read, for display, and
on a thread, because a hung disk blocks the read.
"""

import asyncio
from collections.abc import Mapping

from leader.base import subprocesses
from leader.base.durations import MINUTE_MS, SECOND_MS
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import run_in_thread
from leader.base.snapshot import HostResourceUsage
from leader.base.stored_reasons import FIRST_CHECK_PENDING
from leader.config.model import HealthCheckConfig
from leader.config.redaction import redact_command, redact_urls
from leader.election.eligibility import EligibilityTracker
from leader.election.rules.events import LeadershipEndCause
from leader.errors import describe_error
from leader.node.vitals import ContainerLoadAverage, check_limits, check_requirements, read_vitals

DISPLAY_INTERVAL_MS = MINUTE_MS
"""The minimum interval between samples if vitals are only displayed."""


class DebouncedHealthState:
    """A node's health, which changes only after several consecutive health checks agree.

    It takes `rise` passes to become healthy and `fall` failures to become unhealthy. `healthy` is None until
    the first result, which applies at once.
    """

    def __init__(self, rise: int, fall: int, *, healthy: bool | None) -> None:
        self.healthy = healthy
        self._thresholds = {True: rise, False: fall}
        self._streak = 0

    def record(self, *, passed: bool) -> None:
        """Record the result of one health check."""
        if passed is self.healthy:
            self._streak = 0
            return
        self._streak += 1
        if self.healthy is None or self._streak >= self._thresholds[passed]:
            self.healthy = passed
            self._streak = 0


class HealthChecker:
    """Run periodic health checks and keep an unhealthy node out of elections."""

    def __init__(
        self,
        limits: HealthCheckConfig,
        environment: Mapping[str, str],
        eligibility: EligibilityTracker,
        event_bus: AgentEventBus,
        *,
        resumes: bool,
    ) -> None:
        """Set up the health checks. `environment` contains extra variables for the check command.

        A node that `resumes` its leadership after a restart starts as healthy.
        """
        self.vitals: HostResourceUsage | None = None
        self._limits = limits
        self._environment = environment
        self._eligibility = eligibility
        self._event_bus = event_bus
        self._state = DebouncedHealthState(limits.rise, limits.fall, healthy=True if resumes else None)
        interval_ms = limits.interval_ms
        if not limits.has_checks:
            interval_ms = max(interval_ms, DISPLAY_INTERVAL_MS)
        self._interval_s = interval_ms / SECOND_MS
        self._timeout_s = limits.timeout_ms / SECOND_MS
        self._load = ContainerLoadAverage()
        self._vitals_future: asyncio.Future[list[str]] | None = None
        self._command_task: asyncio.Task[subprocesses.SubprocessResult] | None = None

    def start(self) -> None:
        """Keep this node out of elections until its first health check, if one is configured."""
        if self._limits.has_checks and self._state.healthy is None:
            self._eligibility.forbid(LeadershipEndCause.UNFIT, FIRST_CHECK_PENDING, is_checked=False)

    async def run(self) -> None:
        """Run health checks at the configured interval until cancelled."""
        try:
            while True:
                problems = await self._check()
                if self._limits.has_checks:
                    self._record_result("; ".join(problems))
                await asyncio.sleep(self._interval_s)
        finally:
            if self._command_task is not None:
                self._command_task.cancel()
                await asyncio.wait([self._command_task], timeout=subprocesses.KILL_GRACE_S)

    def _record_result(self, problem: str) -> None:
        was_healthy = self._state.healthy
        self._state.record(passed=not problem)
        if self._state.healthy:
            self._eligibility.allow(LeadershipEndCause.UNFIT)
        elif problem:
            self._eligibility.forbid(LeadershipEndCause.UNFIT, problem)
        if was_healthy is False and self._state.healthy:
            self._event_bus.publish("fit", "this node is healthy again")
        elif was_healthy is not False and not self._state.healthy:
            self._event_bus.publish("unfit", f"this node is unhealthy: {problem}", reason=problem)

    async def _check(self) -> list[str]:
        """Run the check command and the resource checks concurrently; return a message per failure."""
        if not self._limits.command:
            return await self._read_vitals()
        command_problems, vitals_problems = await asyncio.gather(self._run_command(), self._read_vitals())
        return command_problems + vitals_problems

    async def _run_command(self) -> list[str]:
        """Run the health check command; return its failure message in a list, which is empty on success.

        If the previous command could not be killed, for example on a hung disk, wait for that one instead.
        """
        command = self._limits.command
        program = redact_command(command[0])  # by mistake, it may be a whole command line
        if self._command_task is None:
            self._command_task = asyncio.create_task(
                subprocesses.run(command, self._timeout_s, self._environment, contained=True)
            )
        await asyncio.wait([self._command_task], timeout=self._timeout_s + subprocesses.KILL_GRACE_S)
        if not self._command_task.done():
            return [f"the health check {program} timed out, and cannot be killed"]
        task, self._command_task = self._command_task, None
        try:
            result = task.result()
        except OSError as error:
            return [f"the health check {program} cannot be started ({error.strerror})"]
        if result.code == 0:
            return []
        outcome = "timed out" if result.code is None else result.outcome
        output = redact_urls(result.last_line)
        return [f"the health check {program} {outcome}" + (f": {output}" if output else "")]

    async def _read_vitals(self) -> list[str]:
        """Check load, memory, disks and processes on a thread; return a message per failure.

        No new thread starts while the previous one is blocked on a hung disk.
        """
        if self._vitals_future is None:
            self._vitals_future = run_in_thread(self._check_vitals)
        await asyncio.wait([self._vitals_future], timeout=self._timeout_s)
        if not self._vitals_future.done():
            return ["reading the vitals timed out: a disk may be hung"]
        reading, self._vitals_future = self._vitals_future, None
        try:
            return reading.result()
        except Exception as error:  # noqa: BLE001 - psutil raises many kinds for an unusual /proc
            return [f"the vitals cannot be read: {describe_error(error)}"]

    def _check_vitals(self) -> list[str]:
        sample = read_vitals(self._limits.min_free_disk_percent, self._load)
        self.vitals = sample.view()
        return check_limits(self._limits, sample) + check_requirements(self._limits)
