"""A simulated operator that changes the quorum during faults, following the manual.

It adds a server, removes one, lengthens the lease, then reverts everything. Each change has two steps. A step
is applied to one node at a time, and `leader quorum` reports when the next may begin. This module defines the
actions; the nemesis schedules them.
"""

import signal
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import cycle

from leader.errors import AgentUnreachable
from tests.chaos.lab import Lab
from tests.chaos.node import LabNode
from tests.support.node import Settings
from tests.support.polling import until

LONGER_LEASE_FACTOR = 1.2
"""Factor by which the lease is lengthened."""
STEP_TIMEOUT_S = 120.0
CHANGE_TIMEOUT_S = 300.0
"""Both timeouts allow for overload. The second includes up to two 45 s periods of tick retention."""


def steps(first: Settings, spare: str, longer: str) -> Iterator[Settings]:
    """Yield the settings that follow `first`, in an endless cycle."""
    more = (*first.urls, spare)
    changes = ((more, first.lease), (more[1:], first.lease), (more[1:], longer), (first.urls, first.lease))
    step = first
    for urls, lease in cycle(changes):
        step = Settings(urls, lease, generation=step.generation + 1, previous=step)
        yield step
        step = replace(step, generation=step.generation + 1, previous=None)
        yield step


class QuorumChanger:
    """Change the quorum one action at a time."""

    def __init__(self, lab: Lab) -> None:
        shape, urls = lab.shape, lab.urls
        self.step = Settings(urls[: shape.servers], f"{shape.lease_ms}ms")
        """Target settings of all nodes."""
        self.completed = 0
        """Number of completed changes."""
        self._lab = lab
        self._steps = steps(self.step, urls[-1], f"{int(shape.lease_ms * LONGER_LEASE_FACTOR)}ms")

    @property
    def next_node(self) -> LabNode | None:
        """Return the next node that needs the current step, if any."""
        return next((node for node in self._lab.nodes.values() if node.settings != self.step), None)

    def bring(self, node: LabNode) -> None:
        """Write the current step to the node's configuration, reload it and wait until it applies."""
        node.configure(self.step)
        until(node.is_settled, f"{node} has started", STEP_TIMEOUT_S)
        node.signal(signal.SIGHUP)
        until(partial(self._runs_it, node), f"{node} runs the step", STEP_TIMEOUT_S)
        if self.next_node is None and self.step.previous is None:
            self.completed += 1

    def _runs_it(self, node: LabNode) -> bool:
        try:
            return bool(node.status()["generation"] == self.step.generation)
        except AgentUnreachable:
            return False

    def ask(self, node: LabNode) -> bool:
        """Run `leader quorum` on the node; advance to the next step and return True if it succeeds."""
        ended = node.run("quorum", "--config", str(node.config), within_s=STEP_TIMEOUT_S)
        self._lab.timeline.log(f"leader quorum on {node}: {(ended.output or ended.stderr).splitlines()[-1]}")
        if ended.code == 0:
            self.step = next(self._steps)
        return ended.code == 0

    def finish(self) -> None:
        """Complete the change in progress after all faults have ended.

        Raises:
            AssertionError: the change timed out.
        """
        until(
            self._is_finished, f"generation {self.step.generation} is run, and is the last", CHANGE_TIMEOUT_S
        )

    def _is_finished(self) -> bool:
        node = self.next_node
        if node is not None:
            self.bring(node)
        elif self.step.previous is not None:
            self.ask(next(iter(self._lab.nodes.values())))
        return self.next_node is None and self.step.previous is None
