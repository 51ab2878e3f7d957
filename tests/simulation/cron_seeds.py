"""Simulations of cron failures: one fault every few minutes, with a guarded line that is due every minute."""

from dataclasses import dataclass
from functools import partial
from random import Random

from leader.base.clock import SECOND_NS
from leader.cron_failover.detector import RECOVERY_NS
from leader.cron_failover.external_jobs import record_own_call
from leader.cron_failover.policy import OperatorChoseThisNode
from leader.election.rules.events import NS_PER_MS
from leader.model.cron_readiness import CronHandoverBlockReason
from tests.simulation.clock import BootClock
from tests.simulation.cron_agent import ELECTION, START_MS, CronAgent, CronHost, OlderAgent, call_once
from tests.simulation.cron_checker import HARMLESS_OUTAGE_NS, CronChecker
from tests.simulation.promises import InvariantViolation
from tests.simulation.seeds import SeedResult
from tests.simulation.timeline import LEASE_NS
from tests.simulation.world import World

MINUTE_NS = 60 * SECOND_NS
DAY_NS = 24 * 60 * MINUTE_NS
LASTING_FAULTS = {
    "stop cron": {"is_running": False},
    "remove crontab": {"has_crontab": False},
    "hang cron": {"is_hung": True},
    "repair": {"is_running": True, "has_crontab": True, "is_hung": False},
}
BRIEF_FAULTS = {"restart cron": "is_running", "replace crontab": "has_crontab"}
HARMLESS = (*BRIEF_FAULTS, "connect guard", "run timer job", "reload", "cut off a server")
FAULTS = (*LASTING_FAULTS, *HARMLESS, "crash", "step down", "choose")
MAX_MOVES = 3
"""Per fault: a failover or step-down, a hand-over to a ready node, and a preemption."""
MUST_HAPPEN = (
    *(f"cron fault: {fault}" for fault in FAULTS),
    *(f"cron blocker: {blocker}" for blocker in CronHandoverBlockReason),
    "cron: a silent leader hands over",
    "cron: a broken leader hands over",
    "cron: a run depends on a hand-over",
)


@dataclass(frozen=True, slots=True)
class CronScenario:
    """Nodes A, B and so on, and (fault, node) pairs; an empty node is the leader. Strings list nodes."""

    faults: tuple[tuple[str, str], ...] = ()
    priorities: tuple[int, ...] = (300, 200, 100)
    preempt: bool = False
    hooked: bool = False
    older: str = ""
    unreadable: str = ""
    without_crontab: str = ""


class CronWorld:
    """A simulation that runs one scenario under the checkers."""

    def __init__(self, scenario: CronScenario, world: World) -> None:
        self._scenario, self._world, self._time = scenario, world, world.time
        self._hosts: dict[str, CronHost] = {}
        self._checker = CronChecker(world, self._hosts)
        for name in world.instances:
            world.add_server(name, START_MS)
        for name, priority in zip("ABCD", scenario.priorities, strict=False):
            host = self._hosts[name] = CronHost(
                has_crontab=name not in scenario.without_crontab,
                is_readable=name not in scenario.unreadable,
                is_older=name in scenario.older,
            )
            clock = BootClock(offset=world.random.randrange(10**15))
            node = world.add_node(name, clock=clock, priority=priority, wall_ms=START_MS)
            node.preempt, node.hooked = scenario.preempt, scenario.hooked
            node.agent_type = OlderAgent if host.is_older else partial(CronAgent, self._hosts)
            node.start()

    def run(self) -> None:
        """Apply each fault, and check that leadership moves no more than necessary."""
        self._time.at(MINUTE_NS + SECOND_NS, self._run_cron, 1)
        self._time.run_until(MINUTE_NS + 40 * SECOND_NS)
        for fault, node in self._scenario.faults:
            self._wait_for_fault(fault)
            leader, before = self._leader(), self._terms()
            is_harmless = fault in HARMLESS and self._hosts[leader].starts_jobs
            self._time.count(f"cron fault: {fault}")
            self._time.tell(f"{fault}: {node or leader}")
            self._apply(fault, node or leader)
            self._time.run_until(self._time.now + 150 * SECOND_NS)
            if (moves := self._terms() - before) > (0 if is_harmless else MAX_MOVES):
                raise InvariantViolation("no flapping", f"leadership moved {moves} times after {fault!r}")
            self._checker.check_alert()
            self._check_priority()

    def _wait_for_fault(self, fault: str) -> None:
        """Pick a random second. A cron that is down just when a line is due skips it, as on one machine."""
        second = self._world.random.uniform(*((3, 54) if fault in BRIEF_FAULTS else (2, 60)))
        self._time.run_until(self._time.now + (int(second * SECOND_NS) - self._time.now) % MINUTE_NS)

    def _terms(self) -> int:
        return self._time.counts["role: leads"]

    def _leader(self) -> str:
        if not self._time.run_until(self._time.now + 2 * LEASE_NS, self._world.is_led):
            raise InvariantViolation("leader", "no node leads")
        return self._world.leader().place

    def _run_cron(self, minute: int) -> None:
        self._time.after(MINUTE_NS, self._run_cron, minute + 1)
        for name, host in self._hosts.items():
            if host.starts_jobs:
                call_once(self._world.nodes[name], host, minute, self._checker)
        self._checker.on_due(minute)

    def _check_priority(self) -> None:
        """Check that preemption works as before in a cluster that never had cron jobs."""
        scenario = self._scenario
        if scenario.preempt and not any(
            host.has_crontab or host.installed_ms for host in self._hosts.values()
        ):
            is_best = self._world.nodes[self._leader()].priority == max(scenario.priorities)
            if len(scenario.without_crontab) == len(self._hosts) and not is_best:
                raise InvariantViolation("priority", f"{self._leader()} leads in a cluster without cron jobs")

    # Faults.

    def _apply(self, fault: str, name: str) -> None:
        host, node = self._hosts[name], self._world.nodes[name]
        if fault in LASTING_FAULTS:
            self._change(name, LASTING_FAULTS[fault])
        elif fault in BRIEF_FAULTS:
            attribute = BRIEF_FAULTS[fault]
            self._time.after(HARMLESS_OUTAGE_NS, self._change, name, {attribute: getattr(host, attribute)})
            self._change(name, {attribute: False})
        elif fault == "connect guard":
            host.has_guard = True
        elif fault == "run timer job" and isinstance(node.agent, CronAgent) and name == self._leader():
            host.ran_timer_job = True
            record_own_call(host.evidence.external_jobs, "timer", node.agent.now - DAY_NS)
            node.agent.record_call("timer")
        elif fault == "reload":
            node.reload()
        elif fault == "cut off a server":
            self._world.network.cut(name, "1")
        elif fault == "crash":
            self._crash(name)
        elif fault in ("step down", "choose"):
            self._step_down(name if fault == "choose" else None)

    def _change(self, name: str, values: dict[str, bool]) -> None:
        host, now = self._hosts[name], self._time.now
        started_jobs, was_hung = host.starts_jobs, host.is_hung
        if values.get("has_crontab") and not host.has_crontab:
            host.installed_ms = START_MS + now // NS_PER_MS
        for attribute, value in values.items():
            setattr(host, attribute, value)
        if host.starts_jobs != started_jobs or not host.starts_jobs:
            host.changed_at = now
        if host.starts_jobs and was_hung and host.evidence.silent_at is not None:
            # It is ready a minute after its cron calls again.
            host.changed_at = now + (SECOND_NS - now) % MINUTE_NS + RECOVERY_NS
        if host.starts_jobs and self._checker.chosen == name:
            self._checker.chosen = ""

    def _crash(self, name: str) -> None:
        """Crash an agent, check the ranking in the failover, and restart it."""
        node, was_leader = self._world.nodes[name], name == self._leader()
        node.crash()
        if was_leader:
            self._checker.chosen = ""
            if self._checker.must_elect_ready_node() and not self._hosts[self._leader()].starts_jobs:
                raise InvariantViolation("ranking", f"{self._leader()} won although it is not ready")
            self._leader()
        node.start()
        self._hosts[name].changed_at = self._time.now

    def _step_down(self, to: str | None) -> None:
        leader = self._leader()
        if to == leader:
            return
        agent, self._checker.chosen = self._world.nodes[leader].agent, ""
        agent.hand_over(ELECTION, to)
        if to and not self._hosts[to].starts_jobs:
            self._checker.chosen = to
            self._world.nodes[to].agent.tell(OperatorChoseThisNode())


def run_scenario(scenario: CronScenario, seed: int = 0, **options: bool) -> SeedResult:
    """Run a scenario and return its outcome; `options` are those of `World`."""
    world, outcome = World(seed, ("1", "2", "3"), **options), SeedResult(seed)
    try:
        CronWorld(scenario, world).run()
    except InvariantViolation as broken:
        outcome.broken, outcome.what = broken.promise, str(broken)
    outcome.counts, outcome.leases = world.time.counts, world.time.now / LEASE_NS
    outcome.log = tuple(world.time.log or ())
    return outcome


def run_seed(seed: int, **options: bool) -> SeedResult:
    """Run a random scenario."""
    random = Random(seed)
    names = "ABCD"[: random.choice((2, 3, 3, 4))]

    def some(share: float) -> str:
        return "".join(name for name in names if random.random() < share)

    faults = random.choices((*FAULTS, *LASTING_FAULTS, "repair"), k=6)
    scenario = CronScenario(
        faults=tuple((fault, random.choice(("", random.choice(names)))) for fault in faults),
        priorities=tuple(random.choice((50, 100, 100, 200)) for _ in names),
        preempt=random.random() < 0.6,
        hooked=random.random() < 0.1,
        older=some(0.1),
        unreadable=some(0.08),
        without_crontab=some(random.choice((0, 0, 0, 0.3, 0.3, 1))),
    )
    return run_scenario(scenario, seed, **options)
