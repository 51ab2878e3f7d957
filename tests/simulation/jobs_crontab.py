"""Simulated cron: each node calls `once` when a tick is due by its own wall clock, and each tick is checked.

This module covers the schedule and the callers. The fault schedules control everything else.
"""

from collections.abc import Callable, Mapping

from leader.base.durations import MILLISECOND_NS
from tests.simulation.jobs_once import RESPONSE_TIMEOUT_NS, OnceCall, Schedule
from tests.simulation.jobs_promises import SAMPLE_NS, TickChecker
from tests.simulation.node import Node
from tests.simulation.timeline import LEASE_MS, LEASE_NS
from tests.simulation.world import World


class Crontab:
    """The same line in the crontab of every node."""

    def __init__(
        self,
        world: World,
        schedule: Schedule,
        ahead_ms: Mapping[str, int],
        longest_job_ms: int,
        is_calm: Callable[[int], bool],
    ) -> None:
        self.world, self.time = world, world.time
        self.schedule = schedule
        self.promises = TickChecker(world.time, world.servers, world.nodes)
        self._ahead_ms = ahead_ms
        self._longest_job_ms = longest_job_ms
        self._is_calm = is_calm
        """Returns whether a tick was free of faults; called when the tick is checked."""

    def begins(self, tick: int) -> int:
        """Return the simulation time at which a tick is due, allowing for the initial election."""
        return tick * self.schedule.period_ms * MILLISECOND_NS + 2 * LEASE_NS

    def due(self, tick: int, node: Node) -> int:
        """Return the simulation time at which a tick is due by the node's wall clock."""
        return self.begins(tick) - self._ahead_ms[node.name] * MILLISECOND_NS

    def ends(self, tick: int) -> int:
        """Return a tick's deadline, allowing for the wait on the slowest clock and the response timeout."""
        longest = self.schedule.wait_ms * MILLISECOND_NS * 11 // 10 + RESPONSE_TIMEOUT_NS + LEASE_NS
        return self.begins(tick) + longest

    def plan(self, tick: int) -> None:
        """Schedule each node's call, and the tick's check after all calls have ended."""
        for node in self.world.nodes.values():
            if node.place in self._ahead_ms:
                node.cron_clock.offset_ms = self._ahead_ms[node.name] - 2 * LEASE_MS
                self.time.at(self.due(tick, node), self._call, node, tick)
        self.time.at(self.ends(tick), self._judge, tick)

    def keep_planning(self, tick: int) -> None:
        """Schedule this tick, and each later one a lease after its predecessor is due."""
        self.plan(tick)
        self.time.at(self.begins(tick) + LEASE_NS, self.keep_planning, tick + 1)

    def _call(self, node: Node, tick: int) -> None:
        duration = int(self.world.random.random() * self._longest_job_ms * MILLISECOND_NS)
        once = OnceCall(node, self.schedule, tick, self.promises, duration)
        self.time.tell(f"{node.place} calls once: {once.nonce}")
        self.promises.called(once)
        self.promises.ticks[tick].leaders.add(self.world.leader())
        node.jobs.append(once)
        once.ask()

    def _judge(self, tick: int) -> None:
        """Check a tick. A hand-over between two calls counts as a fault, since both may reach a follower."""
        seen = self.promises.ticks.get(tick)
        if seen is not None:
            seen.is_calm = len(seen.leaders) == 1 and self._is_calm(tick)
            self.promises.judge(tick)

    def keep_sampling(self) -> None:
        """Periodically sample which calls are waiting at a leader."""
        self.world.sample()
        self.promises.sample()
        self.time.after(SAMPLE_NS, self.keep_sampling)
