"""Rounds of job ticks with one fault each, and a record of the jobs that started.

Half of the jobs tick in each round and the other half in the next, so a job's period is two rounds. A fault
starts within a second of one of its round's ticks, and ends before the next round.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from leader.base.clock import now_ns, utc_iso, wall_ms
from leader.demo.local_servers import LocalRedisServers
from leader.election.rules.events import Instant
from leader.errors import AgentUnreachable
from tests.support.agents import Cluster
from tests.support.cluster_faults import ClusterFaults
from tests.support.polling import until
from tests.support.ticker import NS_PER_S, CallbackScheduler, Tick, Ticker

LEAD_IN_S = 3.0
"""The delay before the first tick, longer than any clock is ahead."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The timing of a test run, in seconds. `skews` is each node's delay in starting its lines."""

    round_s: float = 12.0
    stagger_s: float = 0.5
    jobs_per_round: int = 4
    skews: Mapping[str, float] = field(default_factory=lambda: {"a": 0.0, "b": -1.5, "c": 1.5})

    @property
    def period_s(self) -> float:
        """The interval between two ticks of a job."""
        return 2 * self.round_s

    def jobs(self, number: int) -> list[str]:
        """Return the jobs that tick in this round."""
        first = number % 2 * self.jobs_per_round
        return [f"job{first + index}" for index in range(self.jobs_per_round)]


@dataclass(frozen=True, slots=True)
class Round:
    """One round's fault, and the wall-clock time of each job's tick."""

    misfortune: str
    tick_ms: Mapping[str, int]


class Rounds:
    """A test run: call `play`, then inspect the results."""

    def __init__(
        self, cluster: Cluster, quorum: LocalRedisServers, ticker: Ticker, plan: Plan, random: Random
    ) -> None:
        self.agenda = CallbackScheduler()
        self.misfortunes = ClusterFaults(cluster, quorum, self.agenda)
        self.rounds: list[Round] = []
        self.told: dict[tuple[str, str], dict[str, Any]] = {}
        """The latest run history entry, by job and tick."""
        self._cluster = cluster
        self._ticker = ticker
        self._plan = plan
        self._random = random

    def play(self, lines: Mapping[str, str], misfortunes: Sequence[str]) -> None:
        """Run one round per fault, starting each line at each tick. `lines` is keyed by guard method."""
        begin, wall = now_ns() + int(LEAD_IN_S * NS_PER_S), wall_ms() + int(LEAD_IN_S * 1000)
        for number, misfortune in enumerate(misfortunes):
            offset_s = number * self._plan.round_s
            self.rounds.append(Round(misfortune, self._tick_times(number, wall + int(offset_s * 1000))))
            self._lay_out(number, lines, begin + int(offset_s * NS_PER_S))
        self.agenda.run(self._ticker.tend)
        until(self._ticker.is_idle, "every line has ended")
        self._cluster.settle()
        self.look()

    def _tick_times(self, number: int, begin_ms: int) -> dict[str, int]:
        jobs = self._plan.jobs(number)
        return {job: begin_ms + int(index * self._plan.stagger_s * 1000) for index, job in enumerate(jobs)}

    def _lay_out(self, number: int, lines: Mapping[str, str], begin: Instant) -> None:
        """Schedule one round: each node's calls and the fault."""
        jobs = self._plan.jobs(number)
        moments = [begin + int(index * self._plan.stagger_s * NS_PER_S) for index in range(len(jobs))]
        for job, moment in zip(jobs, moments, strict=True):
            for node, skew_s in self._plan.skews.items():
                for way, line in lines.items():
                    deed = partial(self._ticker.start, line.format(job=job), Tick(way, job, number), node)
                    self.agenda.at(moment + int(skew_s * NS_PER_S), deed)
        near = self._random.choice(moments) + int(self._random.uniform(-1, 1) * NS_PER_S)
        self.agenda.at(near, self.misfortunes.all[self.rounds[number].misfortune])
        earliest_s = min(self._plan.skews.values(), default=0.0) - 1.0
        self.agenda.at(begin + int(earliest_s * NS_PER_S), self.look)

    def look(self) -> None:
        """Collect the run history, which retains only each job's latest ticks."""
        try:
            jobs = next(iter(self._cluster.nodes.values())).client(5.0).jobs()
        except AgentUnreachable:
            return
        for entry in jobs:
            runs: Any = entry["runs"]
            for run in runs:
                self.told[str(entry["job"]), str(run["tick"])] = run

    # Results.

    def ticks(self, way: str) -> list[Tick]:
        """Return all ticks of one guard method, in order."""
        return [Tick(way, job, number) for number, each in enumerate(self.rounds) for job in each.tick_ms]

    def ledger(self, tick: Tick) -> list[dict[str, Any]]:
        """Return the run history entries that are closer to this tick than to the job's other ticks."""
        # An entry has the time at which its guard started, which is seconds late on an overloaded machine.
        at_s, margin_s = self.rounds[tick.number].tick_ms[tick.job] // 1000, int(self._plan.period_s / 2)
        names = [utc_iso(second * 1000) for second in range(at_s - margin_s, at_s + margin_s)]
        return [self.told[tick.job, name] for name in names if (tick.job, name) in self.told]

    def report(self, tick: Tick) -> str:
        """Describe a tick for a failure report."""
        mails = "\n".join(
            f"  {ended.node}: {ended.code} {ended.mail}" for ended in self._ticker.mails_of(tick)
        )
        return (
            f"{tick.job}, tick {tick.number}, {self.rounds[tick.number].misfortune}\n"
            f"  started on: {self._ticker.nodes_of(tick)}\n  ledger: {self.ledger(tick)}\n{mails}"
        )


def make_ticker(directory: Path, programs: Path, cluster: Cluster) -> Ticker:
    """Create a ticker for the cluster's nodes."""
    sockets = {node.name: node.socket for node in cluster.nodes.values()}
    return Ticker(directory, programs, sockets, cluster.group.id)
