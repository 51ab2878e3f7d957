"""A simulated operator who disables and enables the job, and sets the nodes' wall clocks back."""

from functools import partial
from random import Random

from leader.base.durations import MILLISECOND_NS
from leader.model.job_status import JobDisableRecord
from tests.simulation.jobs_crontab import Crontab
from tests.simulation.jobs_history_agent import JobHistoryAgent
from tests.simulation.jobs_once import JOB
from tests.simulation.jobs_parameters import MAX_CLOCK_OFFSET_MS
from tests.simulation.jobs_veto_promises import VetoChecker
from tests.simulation.node import Node

SECOND_NS = 1000 * MILLISECOND_NS


def has_history(seed: int) -> bool:
    """Return whether a seed's agents keep a history. Without one, no veto can mask a faulty claim rule."""
    return seed % 3 != 0


def disable_job(node: Node, checker: VetoChecker, until_ms: int | None) -> None:
    """Run `leader job disable` on a node."""
    time = node.network.time
    now_ms = node.cron_clock.read_ms(time.now)
    _send(node, checker, JobDisableRecord(now_ms, until_ms, time.unique("request "), "root", node.name))


def enable_job(node: Node, checker: VetoChecker) -> None:
    """Run `leader job enable` on a node."""
    _send(node, checker, None)


def _send(node: Node, checker: VetoChecker, disable: JobDisableRecord | None) -> None:
    if isinstance(node.agent, JobHistoryAgent):
        on_written = partial(checker.on_operator_request, node.place, disable)
        node.agent.set_disable((JOB, node.elections[0]), disable, on_written)


class JobOperator:
    """The operator's random actions in one seed."""

    def __init__(self, crontab: Crontab, seed: int) -> None:
        self._crontab, self._time = crontab, crontab.time
        self._random = Random(f"the operator of {seed}")
        self._disable_share = self._random.choice((0.0, 0.15, 0.4))

    def keep_disabling(self, tick: int = 1) -> None:
        """Disable the job around some ticks, from this one on."""
        if self._random.random() < self._disable_share:
            self._time.at(self._moment(tick), self._disable, tick)
        self._time.at(self._crontab.begins(tick), self.keep_disabling, tick + 1)

    def _node(self) -> Node:
        return self._random.choice(
            [node for node in self._crontab.world.nodes.values() if node.place == node.name]
        )

    def _moment(self, tick: int) -> int:
        """Pick a time before a tick, often so close that the request races with the claim."""
        earlier_s = self._random.uniform(0, self._random.choice((0.05, 5, 25)))
        return self._crontab.begins(tick) - int(earlier_s * SECOND_NS)

    def _disable(self, tick: int) -> None:
        node, checker = self._node(), self._crontab.promises.vetoes
        if self._random.random() < 0.5:
            next_tick_ms = (tick + 1) * self._crontab.schedule.period_ms - node.cron_clock.set_back_ms
            disable_job(node, checker, max(1, next_tick_ms + self._random.choice((-10_000, 0, 1))))
        else:
            disable_job(node, checker, None)
            for later in (tick + 1, tick + 2):  # twice, because the first request may be refused
                self._time.at(self._moment(later), enable_job, self._node(), checker)

    def maybe_set_clocks_back(self, tick: int) -> None:
        """Sometimes set all clocks back by a period, so that this tick shows its predecessor's time."""
        if self._random.random() < 0.5:
            before_calls = self._crontab.begins(tick) - (MAX_CLOCK_OFFSET_MS + 1) * MILLISECOND_NS
            self._time.at(before_calls, self._set_clocks_back, tick)

    def _set_clocks_back(self, tick: int) -> None:
        """Set the clocks back if every agent has known the previous tick's runs for a gap.

        Only then do the agents' boot clocks tell the two ticks apart.
        """
        crontab = self._crontab
        nodes = crontab.world.nodes.values()
        written = set().union(*(server.model.ledger.written for server in crontab.world.servers.values()))
        previous = [once.nonce for once in crontab.promises.calls.values() if once.tick == tick - 1]
        # This holds on the slowest boot clock.
        latest = self._time.now - crontab.schedule.gap_ms * MILLISECOND_NS * 21 // 20
        for node in nodes:
            if not isinstance(node.agent, JobHistoryAgent):
                return
            if any(
                node.agent.heard_of.get(nonce, self._time.now) > latest for nonce in written & {*previous}
            ):
                return
        self._time.count("operator: clocks set back")
        self._time.tell("the nodes' wall clocks are set back by one period")
        for node in nodes:
            node.cron_clock.set_back_ms += crontab.schedule.period_ms
