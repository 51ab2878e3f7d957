"""Network faults between nodes and servers, in one direction or both."""

from collections.abc import Iterator

from tests.chaos.kinds import FaultInjector, FaultTarget, ServerScope, TargetType, kind
from tests.faults.proxy import Fault

DELAYS_S = (0.005, 0.03, 0.1, 0.3)
"""Delays below, at and above the request timeout."""

LASTING = {
    "cut off": Fault.SWALLOW_ALL,
    "requests lost": Fault.SWALLOW_REQUESTS,
    "replies lost": Fault.SWALLOW_REPLIES,
    "refused": Fault.REFUSE,
    "dribbled": Fault.DRIBBLE,
    "trickled": Fault.TRICKLE,
    "requests held": Fault.HOLD_REQUESTS,
    "replies held": Fault.HOLD_REPLIES,
}


def misbehaving(fault: Fault) -> FaultInjector:
    """Return an injector for a proxy fault; held data is delivered when it ends, however late."""

    def play(target: FaultTarget) -> Iterator[None]:
        for node in target.nodes:
            node.misbehave(fault, target.numbers)
        yield
        for node in target.nodes:
            node.misbehave(Fault.NONE, target.numbers)

    return play


for name, fault in LASTING.items():
    kind(name, TargetType.LINK)(misbehaving(fault))


kind("cut off from a majority", TargetType.LINK, least_leases=1.5, share=ServerScope.MAJORITY)(
    misbehaving(Fault.SWALLOW_ALL)
)


@kind("delayed", TargetType.LINK)
def delayed(target: FaultTarget) -> Iterator[None]:
    """Delay each chunk by a constant time."""
    delay_s = target.random.choice(DELAYS_S)
    for node in target.nodes:
        node.order(at=target.numbers, delay_s=delay_s)
    yield
    for node in target.nodes:
        node.order(at=target.numbers, delay_s=0.0)


@kind("jitter", TargetType.LINK)
def jitter(target: FaultTarget) -> Iterator[None]:
    """Delay each chunk by a random time."""
    most_s = target.random.choice(DELAYS_S)
    for node in target.nodes:
        node.order(at=target.numbers, jitter_s=most_s)
    yield
    for node in target.nodes:
        node.order(at=target.numbers, jitter_s=0.0)


@kind("connections cut", TargetType.LINK, longest_leases=0.3)
def connections_cut(target: FaultTarget) -> Iterator[None]:
    """Close all open connections; new ones work."""
    for node in target.nodes:
        node.order(at=target.numbers, cut=True)
    yield


@kind("half open", TargetType.LINK, longest_leases=0.3)
def half_open(target: FaultTarget) -> Iterator[None]:
    """Silently drop all traffic on open connections; new ones work."""
    for node in target.nodes:
        node.order(at=target.numbers, lose=True)
    yield
