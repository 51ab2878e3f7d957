"""Move the leadership to a test machine."""

from collections.abc import Sequence

from tests.packaging.machine import Machine
from tests.support.polling import until

TIMEOUT_S, POLL_S = 300, 1


def make_leader(nodes: Sequence[Machine], wanted: Machine) -> None:
    """Hand the leadership to the machine that the procedure concerns."""
    name = wanted.do("hostname")

    def has_moved() -> bool:
        for node in nodes:
            node.run(f"leader is-leader && leader step-down --to {name}", within_s=TIMEOUT_S)
        return wanted.succeeds("leader is-leader")

    until(has_moved, f"{name} leads", TIMEOUT_S, poll_s=POLL_S)
