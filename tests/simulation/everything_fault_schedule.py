"""The fault schedule of the combined simulation: faults, operators, quorum changes and a crontab.

Each is enabled in many seeds, so that they occur in every pair and all together.
"""

from random import Random

from leader.base.durations import MILLISECOND_NS
from tests.simulation.fault_schedule import FaultSimulation
from tests.simulation.jobs_agent import JobAgent
from tests.simulation.jobs_crontab import Crontab
from tests.simulation.jobs_fault_schedule import FAULT_FREE_LEAD_NS
from tests.simulation.jobs_history_agent import JobHistoryAgent
from tests.simulation.jobs_operator import JobOperator, has_history
from tests.simulation.jobs_parameters import ahead_ms, pick_schedule
from tests.simulation.parameters import ADDRESS_FAULTS, SCRIPTED_FAULTS

FAULTS_INCOMPATIBLE_WITH_TICKS = frozenset((*SCRIPTED_FAULTS, *ADDRESS_FAULTS))
"""Faults outside the tick guarantees: one server under two names, or a list change without a joint step."""


class CombinedSimulation(FaultSimulation):
    """A simulation that combines all features and faults."""

    def __init__(self, seed: int, *, keeps_log: bool = False, checks_deadline: bool = True) -> None:
        parts = Random(f"the parts of {seed}")
        self._seed = seed
        self.crontab: Crontab | None = None
        self._calm_since: int | None = None
        """The start of the current uninterrupted fault-free period."""
        super().__init__(
            seed,
            keeps_log=keeps_log,
            checks_deadline=checks_deadline,
            operators=parts.random() < 0.5,
            changes=parts.random() < 0.75,
            reloads=True,
        )

    def _put_up(self) -> None:
        if FAULTS_INCOMPATIBLE_WITH_TICKS.isdisjoint(self.climate.rates):
            self.crontab = self._draw_crontab()
            self.world.agent_type = JobHistoryAgent if has_history(self._seed) else JobAgent
            self._habits.strike_tick = self.faults.strike_before
        super()._put_up()
        if self.crontab is not None:
            for server in self.world.servers.values():
                server.on_ticks = self.crontab.promises.executed
            self.crontab.keep_planning(1)
            self.crontab.keep_sampling()
            if has_history(self._seed):
                JobOperator(self.crontab, self._seed).keep_disabling()

    def _draw_crontab(self) -> Crontab:
        climate, random = self.climate, self.random
        schedule = pick_schedule(random)
        ahead = {name: ahead_ms(random, schedule) for name, _, _ in climate.nodes}
        crontab = Crontab(self.world, schedule, ahead, random.choice((500, 20_000, 90_000)), self._is_calm)
        self.faults.changes.gap_ns = schedule.gap_ms * MILLISECOND_NS
        self.time.count(f"crontab: the quorum {'changes' if climate.changes else 'stays'}")
        return crontab

    def _is_calm(self, tick: int) -> bool:
        """Return whether there has been no fault since `FAULT_FREE_LEAD_NS` before this tick."""
        began = self._calm_since
        return began is not None and self.crontab is not None and began <= self._latest_calm(tick)

    def _latest_calm(self, tick: int) -> int:
        assert self.crontab is not None
        return self.crontab.begins(tick) - FAULT_FREE_LEAD_NS

    # Start and end of fault-free periods.

    def rage(self, leases: float) -> None:
        """Inject faults for this number of leases."""
        self._calm_since = None
        super().rage(leases)

    def calm(self) -> None:
        """End all faults."""
        super().calm()
        self._calm_since = self.time.now

    def free(self) -> bool:
        """Restart agents blocked by a dead instance, which also restarts the fault-free period."""
        if not super().free():
            return False
        self._calm_since = self.time.now
        return True

    def forgetful(self) -> tuple[str, ...]:
        """Pick instances to lose their data, and end the fault-free period."""
        self._calm_since = None
        return super().forgetful()

    def rest(self) -> None:
        """Extend half of the fault-free periods to cover a whole tick."""
        if self.crontab is None or self.random.random() < 0.5:
            return
        tick = 1
        while self._latest_calm(tick) < self.time.now:
            tick += 1
        self.time.run_until(self.crontab.ends(tick))
        self.time.count("a tick in the calm")
