"""Simulations of hand-overs for a waiting call, in which each node calls the job at its own times."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from random import Random

from leader.base.clock import SECOND_NS
from leader.model.inventory import NOT_RELOADED, CrontabInventory, CrontabIssue, GuardedCrontabLine
from leader.model.schedule import HOUR_MS, MINUTE_MS, Schedule, TimeZone
from tests.simulation.clock import BootClock
from tests.simulation.cron_agent import ELECTION, START_MS, CronAgent, CronHost, call_once
from tests.simulation.jobs_once import JOB, OnceCall, OnceCallObserver
from tests.simulation.promises import Agent, InvariantViolation
from tests.simulation.seeds import SeedResult
from tests.simulation.world import World

PRIORITIES = {"A": 300, "B": 200, "C": 100}
PREEMPT_DELAY_MS = 5000
SETTLE_S = 100
FILE = "/etc/cron.d/jobs"

Call = tuple[float, int]
"""The time of a call in seconds, and the number of the scheduled run that it is meant for."""


@dataclass(frozen=True, slots=True)
class CallScenario:
    """The calls of each node, and the expected outcome. A leads first, and `preempt` is on."""

    calls: Mapping[str, tuple[Call, ...]]
    crontabs: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    """The minutes at which a node's line is due in UTC. Other nodes have no crontab scan."""
    utc_offsets_min: Mapping[str, int] = field(default_factory=dict)
    events: tuple[tuple[float, str, str], ...] = ()
    """The time in seconds, the event and the node."""
    duration_s: int = 1
    leaders: str = "A"
    """The expected leader of each term."""
    required_runs: tuple[int, ...] = ()


class CallWorld(OnceCallObserver):
    """A simulation that runs one scenario, and checks its runs and leaders."""

    def __init__(self, scenario: CallScenario, world: World) -> None:
        self._scenario, self._world, self._time = scenario, world, world.time
        self._hosts = {name: CronHost(inventory=self._inventory(name)) for name in scenario.calls}
        self._starts: Counter[int] = Counter()
        self._leaders = ""
        world.promises.check_cron_handover = self._check_successor
        for name in world.instances:
            world.add_server(name, START_MS)
        for name in scenario.calls:
            clock = BootClock(offset=world.random.randrange(10**15))
            node = world.add_node(name, clock=clock, priority=PRIORITIES[name], wall_ms=START_MS)
            node.preempt, node.preempt_delay_ms = True, PREEMPT_DELAY_MS
            node.agent_type = partial(CronAgent, self._hosts)
        for second, event, name in scenario.events:
            if second:
                self._time.at(int(second * SECOND_NS), self._apply, event, name)
            else:
                self._apply(event, name)

    def _inventory(self, name: str) -> CrontabInventory | None:
        if name not in self._scenario.crontabs:
            return None
        return _crontab(self._scenario.crontabs[name], self._scenario.utc_offsets_min.get(name, 0))

    def run(self) -> None:
        """Make all calls, and check the outcome."""
        scenario = self._scenario
        for name, calls in scenario.calls.items():
            self._world.nodes[name].start()
            for second, run in calls:
                self._time.at(int(second * SECOND_NS), self._call, name, run)
        last_s = max(second for calls in scenario.calls.values() for second, _ in calls)
        for second in range(50, int(last_s) + SETTLE_S):
            self._time.run_until(second * SECOND_NS)
            if (leader := self._world.leader()) and not self._leaders.endswith(leader.place):
                self._leaders += leader.place
        if self._leaders != scenario.leaders:
            raise InvariantViolation("leaders", f"the leaders were {self._leaders}, not {scenario.leaders}")
        if missed := [run for run in scenario.required_runs if not self._starts[run]]:
            raise InvariantViolation("runs", f"the runs {missed} did not start")

    def started(self, once: OnceCall) -> None:
        """Count a job's start, which must be the first of its scheduled run."""
        self._starts[once.tick] += 1
        if self._starts[once.tick] > 1:
            raise InvariantViolation("once", f"run {once.tick} started twice")

    def _check_successor(self, agent: Agent) -> None:
        tenure = agent.electors[ELECTION].tenure
        assert tenure is not None
        if not self._world.nodes[str(tenure.successor)].allowed:
            raise InvariantViolation("hand-over", f"the successor {tenure.successor} is paused")

    def _call(self, name: str, run: int) -> None:
        call_once(self._world.nodes[name], self._hosts[name], run, self, self._scenario.duration_s)

    def _apply(self, event: str, name: str) -> None:
        host, node = self._hosts[name], self._world.nodes[name]
        match event:
            case "call another job":
                node.agent.record_call("other")
            case "pause":
                node.allow(allowed=False)
            case "reschedule":
                host.inventory = _crontab((59,))
            case "overlook a change":
                host.inventory = replace(host.inventory, findings=(CrontabIssue(NOT_RELOADED, FILE),))
            case "set the clock an hour ahead":
                host.clock_ahead_ms += HOUR_MS
            case "set the clock 20 s ahead":
                host.clock_ahead_ms += 20_000
            case "change the UTC offset":
                host.is_near_offset_change = True
            case "run version 0.2":
                host.announces_calls = False
            case _:
                raise ValueError(event)


def _crontab(minutes: tuple[int, ...], utc_offset_min: int = 0) -> CrontabInventory:
    mask = sum(1 << (START_MS // MINUTE_MS + minute) % 60 for minute in minutes)
    zone = TimeZone(offset_ms=utc_offset_min * MINUTE_MS)
    return CrontabInventory((GuardedCrontabLine(JOB, schedule=Schedule(minutes=mask), zone=zone, file=FILE),))


def run_scenario(scenario: CallScenario, seed: int = 0, **options: bool) -> SeedResult:
    """Run a scenario and return its outcome; `options` are those of `World`."""
    world, outcome = World(seed, ("1", "2", "3"), **options), SeedResult(seed)
    try:
        CallWorld(scenario, world).run()
    except InvariantViolation as broken:
        outcome.broken, outcome.what = broken.promise, str(broken)
    outcome.counts, outcome.log = world.time.counts, tuple(world.time.log or ())
    return outcome


def random_delay_scenario(seed: int) -> CallScenario:
    """Return a scenario in which every cron works, and each call follows a random delay."""
    random = Random(seed)
    max_delay_s = random.choice((20, 30, 50, 110, 230))
    period_s = (max_delay_s + 50) // 60 * 60 + 60
    runs = range(1, 13)
    calls = {
        name: tuple((run * period_s + 1 + random.uniform(0, max_delay_s), run) for run in runs)
        for name in "ABC"
    }
    return CallScenario(calls, required_runs=tuple(runs))
