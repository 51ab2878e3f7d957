"""Jobs that run under an agent's leaderships, and drains that wait for them.

This simulates the agent's guards and runs, and `leader step-down --drain` clients, which may time out. The
real agent's `drain` decides when a drain is complete.
"""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from leader.election.rules.drains import Drain
from leader.election.shutdown import drain
from tests.simulation.drains import DrainChecker
from tests.simulation.timeline import Timeline
lazy from tests.simulation.agent import Agent


class Workload:
    """One agent's running jobs and the drains that wait for them."""

    def __init__(
        self,
        agent: Agent,
        time: Timeline,
        promises: DrainChecker,
        whenever_awake: Callable[[Callable[[], None]], None],
    ) -> None:
        self._agent, self._time, self._promises = agent, time, promises
        self._whenever_awake = whenever_awake
        self._jobs: dict[str, set[str]] = {}
        self._runs: dict[str, dict[str, str]] = {}
        """The plain `once` runs of each election, by nonce."""
        self._drains: list[Coroutine[Any, Any, None]] = []

    # Jobs.

    def begin(self, election: str, length_ns: int) -> None:
        """Start a job if the agent leads and is not draining."""
        agent = self._agent
        if agent.dead or agent.frozen or agent.member.drain_phase(election):
            return
        if agent.electors[election].leads(agent.now):
            self._time.count("job: begins")
            self._time.tell(f"{agent.place} {election}: a job begins")
            self._promises.begins(agent, election)
            job = self._time.unique("job")
            self._jobs.setdefault(election, set()).add(job)
            self._time.after(length_ns, self._whenever_awake, partial(self._end, election, {job}))

    def end_all(self, election: str) -> None:
        """End all jobs of an election."""
        self._end(election, set(self._jobs.get(election, ())))

    def _end(self, election: str, jobs: set[str]) -> None:
        running = self._jobs.get(election, set())
        if self._agent.dead or running.isdisjoint(jobs):
            return
        running -= jobs
        self.go_on()
        self._check_drains(election)

    def begin_run(self, election: str, length_ns: int) -> None:
        """Start a plain `once` run on a leader, even during a drain. A hand-over does not stop it."""
        agent = self._agent
        if not (agent.dead or agent.frozen) and agent.electors[election].leads(agent.now):
            self._time.tell(f"{agent.place} {election}: a scheduled run begins")
            nonce = self._time.unique("run")
            self._runs.setdefault(election, {})[nonce] = "report"
            self._time.after(length_ns, self._whenever_awake, partial(self._end_run, election, nonce))

    def _end_run(self, election: str, nonce: str) -> None:
        del self._runs[election][nonce]
        self.go_on()
        self._check_drains(election)

    def _running(self, election: str) -> frozenset[str]:
        return frozenset((*self._jobs.get(election, ()), *self._runs.get(election, ())))

    def _check_drains(self, election: str) -> None:
        if not (self._agent.dead or self._agent.frozen):
            self._promises.work_ended(self._agent, election, self._running(election))

    # Drains.

    def drain(self, election: str, to: str | None, patience_ns: int) -> None:
        """Request a hand-over that waits for jobs, and cancel it on timeout.

        The request is refused immediately if the agent does not lead or sees no eligible successor.
        """
        agent = self._agent
        if agent.dead or agent.frozen or not agent.electors[election].choose_successor(to, agent.now).node:
            return
        self._time.count("drain: asked for")
        self._time.tell(f"{agent.place} {election}: drains")
        waiting = self._drain(election, to)
        self._drains.append(waiting)
        self.go_on()
        self._time.after(patience_ns, self._whenever_awake, partial(self._give_up, waiting))

    async def _drain(self, election: str, to: str | None) -> None:
        agent, promises = self._agent, self._promises
        runs, initial = self._runs.setdefault(election, {}), self._running(election)
        state = Drain(frozenset({election}), frozenset(runs))

        def hand_over() -> bool:
            promises.hands_over(agent, election, len(initial & self._running(election)))
            is_followed = agent.hand_over(election, to)
            self._time.count(f"drain: {'hands over' if is_followed else 'refused'}")
            return is_followed

        promises.asked(agent, election, initial)
        outcome: bool | None = False
        try:
            outcome = await drain(
                state,
                agent.member,
                has_jobs=lambda: bool(self._jobs.get(election) or state.awaited_jobs(runs)),
                is_shutting_down=lambda: agent.leaving is not None,
                wait_until=agent.wait_until,
                hand_over=hand_over,
            )
        finally:
            if not agent.dead:
                promises.over(agent, election, initial, forgotten=outcome is None)

    def _give_up(self, waiting: Coroutine[Any, Any, None]) -> None:
        if waiting in self._drains:
            self._time.count("drain: given up")
            self._time.tell(f"{self._agent.place}: a drain is given up")
            self._drains.remove(waiting)
            waiting.close()

    def finish(self) -> None:
        """Cancel all drains and end all jobs."""
        for waiting in tuple(self._drains):
            self._give_up(waiting)
        for election in self._jobs:
            self.end_all(election)

    def go_on(self) -> None:
        """Resume each drain so that it rechecks its condition."""
        for waiting in tuple(self._drains):
            if self._agent.dead or self._agent.frozen:
                return
            if waiting in self._drains and not waiting.cr_running:
                try:
                    waiting.send(None)
                except StopIteration:
                    self._drains = [other for other in self._drains if other is not waiting]

    def die(self) -> None:
        """Cancel the drains because the agent has died."""
        for waiting in self._drains:
            if not waiting.cr_running:
                waiting.close()
        self._drains.clear()
