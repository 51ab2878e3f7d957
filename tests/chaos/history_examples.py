"""A valid history of a chaos run, and the parts from which tests build invalid ones."""

from collections.abc import Callable
from dataclasses import replace

from tests.chaos.checker import ALERT_WITHIN_NS
from tests.chaos.history import (
    MILLISECOND_NS,
    NS_PER_S,
    AlertMessage,
    FaultInterval,
    History,
    JobStart,
    Overload,
    ProbeResponse,
    RecoveryPeriod,
    Release,
    ResourceUsage,
    Tick,
)

LEASE_MS = 1000
VALIDITY_MS = 900
A_TICK = Tick(0, "job", 5_000 * MILLISECOND_NS, 8_000 * MILLISECOND_NS)
LATER_TICK = Tick(1, "other", 100 * NS_PER_S, 8 * NS_PER_S)
"""No probe has found a leader around it, so it need not start."""
ALERT_WITHIN_S = ALERT_WITHIN_NS // NS_PER_S


def yes(
    node: str, term: int, sent_ms: float, remaining_ms: int = VALIDITY_MS, took_ms: float = 1.0
) -> ProbeResponse:
    """Build a response in which a node reports that it leads."""
    sent, received = int(sent_ms * MILLISECOND_NS), int((sent_ms + took_ms) * MILLISECOND_NS)
    return ProbeResponse(node, sent, received, 200, term, node, remaining_ms)


def no(node: str, sent_ms: float) -> ProbeResponse:
    """Build a response in which a node reports that it does not lead."""
    return replace(yes(node, 7, sent_ms), status=503, remaining_ms=0)


def released(term: int, at_ms: float) -> Release:
    """Build a server's notification that a lease was released."""
    return Release(term, int(at_ms * MILLISECOND_NS))


def fault_interval(
    kind: str, begin_ms: int, end_ms: int, *touches: str, forgets: tuple[int, ...] = ()
) -> FaultInterval:
    """Build a fault interval."""
    return FaultInterval(kind, begin_ms * MILLISECOND_NS, end_ms * MILLISECOND_NS, touches, forgets)


def recovery(begin_ms: int, answered_ms: int | None, agreed_ms: int | None) -> RecoveryPeriod:
    """Build a fault-free period in which the lab waited up to a minute for a leader. No record was lost."""
    answered, agreed = (None if ms is None else ms * MILLISECOND_NS for ms in (answered_ms, agreed_ms))
    return RecoveryPeriod(
        begin_ms * MILLISECOND_NS, answered, agreed, begin_ms * MILLISECOND_NS + 60 * NS_PER_S, agreed
    )


def valid_history() -> History:
    """Build a valid history with a failover, a hand-over and a tick that started once."""
    return History(
        servers=3,
        lease_ms=LEASE_MS,
        answers=[
            yes("a", 1, 0),
            no("b", 0.5),
            yes("a", 1, 100),
            no("a", 1000),
            yes("b", 2, 1200),
            no("c", 1201),
            yes("b", 2, 4000),
            yes("c", 3, 4100),
            yes("c", 3, 5100),
        ],
        releases=[released(2, 4050), released(2, 4051)],
        ticks=[A_TICK],
        starts=[JobStart(0, "c")],
        faults=[fault_interval("agent killed", 110, 900, "agent:a")],
        recoveries=[recovery(900, 1000, 1200)],
        sizes=[ResourceUsage("e", (20, 20), (40_000_000, 41_000_000))],
    )


def with_later_run(
    outcome: str, *alerts: tuple[int, str], recorded_s: int = ALERT_WITHIN_S, is_overloaded: bool = False
) -> Callable[[History], None]:
    """Return a change that adds a "done", "failed" or "lost" run of the job `other`.

    Each alert has the seconds since that tick, and the jobs that it names.
    """

    def change(history: History) -> None:
        history.ticks.append(replace(LATER_TICK, fails=outcome == "failed"))
        if outcome != "lost":
            history.starts.append(JobStart(LATER_TICK.number, "c"))
        if is_overloaded:
            history.overloads.append(Overload(LATER_TICK.at, LATER_TICK.at + LATER_TICK.wait))
        for after_s, jobs in alerts:
            history.alerts.append(
                AlertMessage(LATER_TICK.at + after_s * NS_PER_S, tuple(jobs.split()), "text")
            )
        history.alerts_until = LATER_TICK.at + recorded_s * NS_PER_S

    return change
