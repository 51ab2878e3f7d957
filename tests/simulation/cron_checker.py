"""The checker for "leadership follows cron". It compares the agents' actions with the machines' true state.

The main property: a due run starts, once, if a cron-ready candidate and a majority are up. The exceptions are
those of the design: a hand-over is blocked (then the leader must say so), or the leader's state is unknown.
"""

from collections import Counter
from collections.abc import Mapping

from leader.base.clock import SECOND_NS
from leader.cron_failover.policy import cron_report
from leader.model.cron_readiness import CronReadiness
from tests.simulation.cron_agent import ELECTION, CronHost
from tests.simulation.jobs_once import OnceCall, OnceCallObserver
from tests.simulation.promises import Agent, InvariantViolation
from tests.simulation.world import World

HARMLESS_OUTAGE_NS = 5 * SECOND_NS
HANDOVER_NS = 15 * SECOND_NS
MIN_READY_NS = 30 * SECOND_NS
PROPAGATION_NS = 15 * SECOND_NS
"""The time for a change to be polled, registered, read by the leader and acted on: a heartbeat each."""
SILENCE_NS = 75 * SECOND_NS
SILENT_INTERVAL_NS = 600 * SECOND_NS


class CronChecker(OnceCallObserver):
    """The checker of runs, hand-overs, rankings and alerts in one simulation."""

    def __init__(self, world: World, hosts: Mapping[str, CronHost]) -> None:
        self.chosen = ""
        """The leader that an operator chose while it was not ready."""
        self._world, self._time, self._hosts = world, world.time, hosts
        self._starts: Counter[int] = Counter()
        self._silent_handover_at = -2 * SILENT_INTERVAL_NS
        world.promises.check_cron_handover = self._check_handover

    def started(self, once: OnceCall) -> None:
        """Count a job's start, which must be the first of its minute."""
        self._starts[once.tick] += 1
        if self._starts[once.tick] > 1:
            raise InvariantViolation("once", f"the run of minute {once.tick} started twice")

    def on_due(self, minute: int) -> None:
        """Check the `is-leader` run of this minute now, and the `leader-once` run when its wait is over."""
        leader = self._world.leader()
        if leader is not None and not self._hosts[leader.place].starts_jobs:
            if not self._must_hand_over(leader.place):
                self._time.count("cron: a run is lost by design")
                return
            if self._is_overdue(leader.place):
                raise InvariantViolation("runs", f"{leader.place} still leads at minute {minute}")
            self._time.count("cron: a run depends on a hand-over")
        elif leader is None and not self.must_elect_ready_node():
            return
        self._time.after(35 * SECOND_NS, self._check_started, minute)

    def _check_started(self, minute: int) -> None:
        if not self._starts[minute]:
            raise InvariantViolation("runs", f"the run of minute {minute} did not start")

    def check_alert(self) -> None:
        """Check that a settled leader publishes a blocker exactly if it is known to lose the runs."""
        leader = self._world.leader()
        if leader is None:
            raise InvariantViolation("leader", "no node leads")
        host = self._hosts[leader.place]
        report = cron_report(leader.cron_policies[ELECTION], leader.electors[ELECTION], leader.now)
        blocker = report.blocker
        has_jobs = any(other.has_crontab and other.is_known for other in self._live_hosts())
        loses_runs = has_jobs and host.is_known and not host.starts_jobs
        if blocker and not (loses_runs or (report.state is CronReadiness.SILENT and not host.starts_jobs)):
            raise InvariantViolation("alert", f"{leader.place} reports {blocker} without evidence")
        if loses_runs and not blocker and self._is_overdue(leader.place) and not self._limit_is_ending():
            raise InvariantViolation("alert", f"{leader.place} loses the runs and reports nothing")
        self._time.count(f"cron blocker: {blocker}")

    def must_elect_ready_node(self) -> bool:
        """Return whether a ready node is up, and no node is up whose fault is unknown."""
        return self._has_successor() and all(host.is_known or host.starts_jobs for host in self._live_hosts())

    def _check_handover(self, agent: Agent) -> None:
        host, now, tenure = self._hosts[agent.place], self._time.now, agent.electors[ELECTION].tenure
        assert tenure is not None
        successor = self._hosts[str(tenure.successor)]
        is_silent = (
            cron_report(agent.cron_policies[ELECTION], agent.electors[ELECTION], agent.now).state
            is CronReadiness.SILENT
        )
        # A waiting call needs no scan, and shows that the successor's cron works.
        is_successor_ready = successor.starts_jobs if is_silent else self._is_ready(successor, MIN_READY_NS)
        errors = {
            "its cron works or is unknown": host.starts_jobs or not (host.is_known or is_silent),
            "the outage was brief": now - host.changed_at <= HARMLESS_OUTAGE_NS,
            "that could do harm": self._is_blocked(agent.place),
            "the successor has not been ready": not is_successor_ready,
            "another silent node just did": is_silent and now - self._silent_handover_at < SILENT_INTERVAL_NS,
        }
        for error, applies in errors.items():
            if applies:
                raise InvariantViolation("hand-over", f"{agent.place} handed over although {error}")
        if is_silent:
            self._silent_handover_at = now
        self._time.count(f"cron: a {'silent' if is_silent else 'broken'} leader hands over")

    def _must_hand_over(self, leader: str) -> bool:
        host = self._hosts[leader]
        is_limited = self._time.now - self._silent_handover_at < SILENT_INTERVAL_NS + PROPAGATION_NS
        if host.has_crontab and host.is_running and is_limited:
            return False
        return host.is_known and not self._is_blocked(leader) and self._has_successor()

    def _limit_is_ending(self) -> bool:
        return 0 <= self._time.now - self._silent_handover_at - SILENT_INTERVAL_NS < PROPAGATION_NS

    def _is_overdue(self, leader: str) -> bool:
        host, agent = self._hosts[leader], self._world.nodes[leader].agent
        assert agent is not None
        has_settled = agent.now - agent.electors[ELECTION].role_since > HANDOVER_NS
        return has_settled and self._time.now - host.changed_at > (
            SILENCE_NS if host.is_hung else HANDOVER_NS
        )

    def _is_blocked(self, leader: str) -> bool:
        host = self._hosts[leader]
        has_work = self._world.nodes[leader].hooked or host.has_guard or host.ran_timer_job
        return has_work or leader == self.chosen or any(other.is_older for other in self._live_hosts())

    def _has_successor(self) -> bool:
        return any(self._is_ready(host, MIN_READY_NS + PROPAGATION_NS) for host in self._live_hosts())

    def _is_ready(self, host: CronHost, for_ns: int) -> bool:
        return host.starts_jobs and host.is_known and self._time.now - host.changed_at >= for_ns

    def _live_hosts(self) -> list[CronHost]:
        return [self._hosts[agent.place] for agent in self._world.agents]
