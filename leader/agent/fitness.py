"""Health checks, which decide from the operator's command and limits whether this node may lead.

An unhealthy node hands over its leaderships and stays out of elections. It takes `fall` consecutive
failures to become unhealthy and `rise` successes to recover. At startup the first check decides alone;
until then the node leads only if it is resuming after a restart. Vitals are always read, for display, and
on a thread, because a hung disk blocks the read.
"""

import asyncio
from collections.abc import Mapping

from leader.agent import subprocesses
from leader.agent.eligibility import Contention
from leader.agent.event_bus import Changes
from leader.agent.scheduling import on_a_thread
from leader.agent.vitals import (
    Load,
    broken_limits,
    missing,
    read_vitals,
)
from leader.clock import SECOND_MS
from leader.config.model import FitnessConfig
from leader.protocol.events import Cause
from leader.protocol.snapshot import VitalsView

ONLY_SHOWN_MS = 60_000
"""The minimum interval between samples if vitals are only displayed."""
NOT_YET = "its first health check has not finished yet"


class Judgement:
    """Health state that flips after `rise` or `fall` consecutive results; None before the first."""

    def __init__(self, rise: int, fall: int, *, fit: bool | None) -> None:
        self.fit = fit
        self._needed = {True: rise, False: fall}
        self._in_a_row = 0

    def take(self, *, is_good: bool) -> None:
        """Record the result of one health check."""
        if is_good is self.fit:
            self._in_a_row = 0
            return
        self._in_a_row += 1
        if self.fit is None or self._in_a_row >= self._needed[is_good]:
            self.fit = is_good
            self._in_a_row = 0


class Fitness:
    """Run periodic health checks and keep an unhealthy node out of elections."""

    def __init__(
        self,
        limits: FitnessConfig,
        environment: Mapping[str, str],
        contention: Contention,
        changes: Changes,
        *,
        resumes: bool,
    ) -> None:
        """Set up the checks. `environment` is added for the command; a resuming leader starts healthy."""
        self.vitals: VitalsView | None = None
        self._limits = limits
        self._environment = environment
        self._contention = contention
        self._changes = changes
        self._judgement = Judgement(limits.rise, limits.fall, fit=True if resumes else None)
        interval_ms = limits.interval_ms
        if not limits.asks_for_something:
            interval_ms = max(interval_ms, ONLY_SHOWN_MS)
        self._interval_s = interval_ms / SECOND_MS
        self._timeout_s = limits.timeout_ms / SECOND_MS
        self._load = Load()
        self._reading: asyncio.Future[list[str]] | None = None
        self._asking: asyncio.Task[subprocesses.Ended] | None = None

    def begin(self) -> None:
        """Keep this node out of elections until its first health check, if one is configured."""
        if self._limits.asks_for_something and self._judgement.fit is None:
            self._contention.forbid(Cause.UNFIT, NOT_YET)

    async def run(self) -> None:
        """Run health checks at the configured interval until cancelled."""
        try:
            while True:
                complaints = await self._complaints()
                if self._limits.asks_for_something:
                    self._judge("; ".join(complaints))
                await asyncio.sleep(self._interval_s)
        finally:
            if self._asking is not None:
                self._asking.cancel()
                await asyncio.wait([self._asking], timeout=subprocesses.PATIENCE_S)

    def _judge(self, complaint: str) -> None:
        was_fit = self._judgement.fit
        self._judgement.take(is_good=not complaint)
        if self._judgement.fit:
            self._contention.allow(Cause.UNFIT)
        elif complaint:
            self._contention.forbid(Cause.UNFIT, complaint)
        if was_fit is False and self._judgement.fit:
            self._changes.tell("fit", "this node is healthy again")
        elif was_fit is not False and not self._judgement.fit:
            self._changes.tell("unfit", f"this node is unhealthy: {complaint}", reason=complaint)

    async def _complaints(self) -> list[str]:
        """Run the command and check the vitals concurrently; return a message per failure."""
        said, read = await asyncio.gather(self._ask_command(), self._read_vitals())
        return said + read

    async def _ask_command(self) -> list[str]:
        """Run the health check command, unless the last one survived SIGKILL, as on a dead disk."""
        command = self._limits.command
        if not command:
            return []
        if self._asking is None:
            self._asking = asyncio.create_task(
                subprocesses.run(command, self._timeout_s, self._environment, leaves_nothing=True)
            )
        await asyncio.wait([self._asking], timeout=self._timeout_s + subprocesses.PATIENCE_S)
        if not self._asking.done():
            return [f"the health check {command[0]} timed out, and cannot be killed"]
        asking, self._asking = self._asking, None
        try:
            ended = asking.result()
        except OSError as error:
            return [f"the health check {command[0]} cannot be started ({error.strerror})"]
        if ended.code == 0:
            return []
        how = "timed out" if ended.code is None else ended.outcome
        return [f"the health check {command[0]} {how}" + (f": {ended.said}" if ended.said else "")]

    async def _read_vitals(self) -> list[str]:
        """Check the vitals on a thread, unless the last one is still blocked on a hung disk."""
        if self._reading is None:
            self._reading = on_a_thread(self._examine)
        await asyncio.wait([self._reading], timeout=self._timeout_s)
        if not self._reading.done():
            return ["reading the vitals timed out: a disk may be hung"]
        reading, self._reading = self._reading, None
        try:
            return reading.result()
        except OSError as error:
            return [f"the vitals cannot be read: {error}"]

    def _examine(self) -> list[str]:
        found = read_vitals(self._limits.min_free_disk_percent, self._load)
        self.vitals = found.view()
        return broken_limits(self._limits, found) + missing(self._limits)
