"""The demo's chapters, each of which causes an event, checks the outcome and measures the time taken.

A chapter raises `DemoCheckError` if a check fails. It leaves all agents and servers running, with a leader.
The two chapters on losing the majority do so only as a pair.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from leader import clock
from leader.clock import SECOND_MS
from leader.demo.stage import (
    EMPTIED,
    FINE_POLL_S,
    HUNG,
    INSTANCES,
    KILLED,
    LEASE_MS,
    NODES,
    START_WITHIN_MS,
    DemoCluster,
    Failed,
    Lead,
    elapsed_ms,
)
from leader.tui.formatting import brief

BEAT_MS = LEASE_MS // 3
CRASH_LIMIT_MS = LEASE_MS + BEAT_MS + 1000
"""One lease, a heartbeat and a round trip, plus a second for a busy machine."""
FIRST_LIMIT_MS = 2 * LEASE_MS + 1000
HAND_OVER_LIMIT_MS = 1000
NOTICE_LIMIT_MS = 2 * LEASE_MS
VOTE_LIMIT_MS = 2 * LEASE_MS + 1000
"""An instance that lost its data votes again after one lease, at the next heartbeat."""
UNSURE_LIMIT_MS = LEASE_MS
FAULT_LASTS_MS = LEASE_MS * 11 // 10
"""Longer than a lease, so a leader that cannot renew during the fault loses its lease."""
ORDINARY_TICKS = 8


@dataclass(frozen=True, slots=True)
class Measure:
    """A measured duration and the maximum allowed for it."""

    what: str
    took_ms: int
    limit_ms: int


@dataclass(frozen=True, slots=True)
class Chapter:
    """A titled step of the demo and the function that runs it."""

    title: str
    play: Callable[[DemoCluster], Sequence[Measure]]


def election(stage: DemoCluster) -> Sequence[Measure]:
    """Start three agents and check that one becomes leader after one lease."""
    stage.start_agents()
    stage.until("a response from every agent", stage.agents_answer, START_WITHIN_MS)
    started = clock.now_ns()
    stage.start_crontab()
    stage.tell(f"three agents run; servers without a record are watched for one lease, {brief(LEASE_MS)}")
    lead = stage.until("a first leader", stage.leader, FIRST_LIMIT_MS, poll_s=FINE_POLL_S)
    took = elapsed_ms(started)
    stage.tell(f"{lead.node} leads with term {lead.term}, {seconds(took)} later")
    return [Measure("three agents run to the first leader", took, FIRST_LIMIT_MS)]


def ordinary(stage: DemoCluster) -> Sequence[Measure]:
    """Check that each tick, and a compound crontab line, runs exactly once when there are no faults."""
    lead = stage.wait_for_leader()
    runs = ran_through(stage, lead, first=stage.crontab.started, ticks=ORDINARY_TICKS)
    stage.tell(f"{runs} ticks of `leader is-leader && job` on every node: each ran once, on {lead.node}")
    calls = stage.crontab.call_line()
    stage.until("a line", lambda: all(call.poll() is not None for call in calls), START_WITHIN_MS)
    ran = stage.crontab.ran_line()
    if len(ran) != 2 or len(set(ran)) != 1:  # noqa: PLR2004 - its two parts
        raise Failed(
            f"the parts of a line below SHELL=/usr/bin/leader-once ran on: {', '.join(ran) or 'no node'}"
        )
    stage.tell(f"`cd DIR && job; another` below SHELL=/usr/bin/leader-once: all of it ran once, on {ran[0]}")
    return []


def crash(stage: DemoCluster) -> Sequence[Measure]:
    """Kill the leader's agent and check for fail-over within a lease, a heartbeat and a round trip."""
    lead = stage.wait_for_leader()
    stage.nodes[lead.node].kill()
    killed = clock.now_ns()
    stage.tell(f"kill -9 of the agent on {lead.node}, which leads")
    new = next_leader(stage, lead, CRASH_LIMIT_MS)
    took = elapsed_ms(killed)
    stage.tell(f"{new.node} leads with term {new.term}, {seconds(took)} later")
    stage.rejoin(lead.node, new)
    stage.tell(f"{lead.node} is back, as a candidate")
    return [Measure("kill -9 of the leading agent to the next leader", took, CRASH_LIMIT_MS)]


def hand_over(stage: DemoCluster) -> Sequence[Measure]:
    """Send SIGTERM to the leader's agent and check that it hands over immediately.

    The signal is sent between two ticks, because a planned hand-over can outdate a positive result of
    `is-leader`.
    """
    lead = stage.wait_for_leader()
    node = stage.nodes[lead.node]
    stage.until(
        "a moment between two ticks", stage.crontab.is_between_ticks, NOTICE_LIMIT_MS, poll_s=FINE_POLL_S
    )
    told = clock.now_ns()
    node.terminate()
    new = next_leader(stage, lead, HAND_OVER_LIMIT_MS)
    took = elapsed_ms(told)
    stage.tell(
        f"SIGTERM to the agent on {lead.node}: {new.node} leads with term {new.term}, {seconds(took)} later"
    )
    stage.until(f"the end of the agent on {lead.node}", node.ended, NOTICE_LIMIT_MS)
    stage.rejoin(lead.node, new)
    stage.tell(f"{lead.node} is back, as a candidate")
    return [Measure("SIGTERM to the leading agent to the next leader", took, HAND_OVER_LIMIT_MS)]


def one_instance(stage: DemoCluster, name: str, fault: str) -> Sequence[Measure]:
    """Inject a fault into one server and check that it recovers with no leader change or missed tick."""
    lead = stage.wait_for_leader()
    first = stage.crontab.started
    stays = stage.stays(lead)
    harmed = clock.now_ns()
    stage.harm_instance(name, fault)
    stage.tell(f"server {name} is {fault}")
    stage.until(
        "the leader detecting the fault",
        lambda: stage.is_missed(name, lead),
        NOTICE_LIMIT_MS,
        meanwhile=stays,
    )
    if fault != EMPTIED:
        stage.pass_time(FAULT_LASTS_MS, meanwhile=stays)
    healed = harmed if fault == EMPTIED else clock.now_ns()
    stage.heal_instance(name)
    if fault == KILLED:
        stage.until(
            "a new record", lambda: stage.has_lost_record(name, lead), NOTICE_LIMIT_MS, meanwhile=stays
        )
    stage.until("its vote", lambda: stage.votes_for(name, lead), VOTE_LIMIT_MS, meanwhile=stays)
    took = elapsed_ms(healed)
    runs = ran_through(stage, lead, first, ticks=0)
    when = "after that" if fault == EMPTIED else "after it was back"
    stage.tell(
        f"nothing happened: {lead.node} leads with the same term, {runs} ticks ran; "
        f"server {name} votes again, {seconds(took)} {when}"
    )
    return [Measure(f"one server {fault} to its next vote", took, VOTE_LIMIT_MS)]


def majority_gone(stage: DemoCluster) -> Sequence[Measure]:
    """Kill three of five servers and check that leadership and jobs stop before the lease expires."""
    lead = stage.wait_for_leader()
    gone = INSTANCES[: len(INSTANCES) // 2 + 1]
    killed = clock.now_ns()
    for name in gone:
        stage.harm_instance(name, KILLED)
    stage.tell(f"servers {', '.join(gone)} are killed: no majority")
    stage.until(
        "nobody leading", lambda: stage.leader() is None, UNSURE_LIMIT_MS + BEAT_MS, poll_s=FINE_POLL_S
    )
    took = elapsed_ms(killed)
    first = stage.crontab.started
    stage.pass_time(LEASE_MS // 2, meanwhile=lambda: nobody_leads(stage))
    ticks = range(first, stage.crontab.finished)
    runs = stage.crontab.tally().count(ticks).runs
    if runs:
        raise Failed(f"{runs} jobs ran while nobody led")
    stage.tell(f"{lead.node} stopped leading {seconds(took)} later; {len(ticks)} ticks, no job ran")
    return [Measure("majority killed to nobody leading", took, UNSURE_LIMIT_MS)]


def back_again(stage: DemoCluster) -> Sequence[Measure]:
    """Restart the killed servers without data and check that there is a leader after one lease."""
    started = clock.now_ns()
    stage.heal()
    stage.tell("the three are back, with no data: they vote after one lease")
    lead = stage.until("a leader", stage.leader, VOTE_LIMIT_MS, poll_s=FINE_POLL_S)
    took = elapsed_ms(started)
    ran_through(stage, lead, first=stage.crontab.started, ticks=2)
    stage.tell(f"{lead.node} leads with term {lead.term}, {seconds(took)} later, and its jobs run")
    return [Measure("majority back to the next leader", took, VOTE_LIMIT_MS)]


STORY = (
    Chapter("an election", election),
    Chapter("jobs run on one node only", ordinary),
    Chapter("the leader's agent is killed", crash),
    Chapter("a planned hand-over", hand_over),
    Chapter("one Redis server killed", partial(one_instance, name=INSTANCES[0], fault=KILLED)),
    Chapter("one Redis server hung", partial(one_instance, name=INSTANCES[1], fault=HUNG)),
    Chapter("one Redis server emptied", partial(one_instance, name=INSTANCES[2], fault=EMPTIED)),
    Chapter("a majority killed", majority_gone),
    Chapter("the majority back again", back_again),
)


def seconds(milliseconds: int) -> str:
    """Format a duration in seconds with two decimals, or in milliseconds below one second."""
    return f"{milliseconds} ms" if milliseconds < SECOND_MS else f"{milliseconds / SECOND_MS:.2f} s"


def next_leader(stage: DemoCluster, old: Lead, within_ms: int) -> Lead:
    """Wait until a node other than `old` is the leader.

    Raises:
        DemoCheckError: The wait timed out, or the term did not increase.
    """
    others = [name for name in NODES if name != old.node]
    new = stage.until("a next leader", lambda: stage.leader(others), within_ms, poll_s=FINE_POLL_S)
    if new.term <= old.term:
        raise Failed(f"{new.node} leads with term {new.term}, after term {old.term}")
    return new


def nobody_leads(stage: DemoCluster) -> None:
    """Check that there is no leader.

    Raises:
        DemoCheckError: A node reports that it leads.
    """
    lead = stage.leader()
    if lead is not None:
        raise Failed(f"{lead.node} leads without a majority")


def ran_through(stage: DemoCluster, lead: Lead, first: int, ticks: int) -> int:
    """Wait for at least `ticks` ticks starting at `first`, check them, and return how many finished.

    Raises:
        DemoCheckError: A tick did not run exactly once, on the leader.
    """
    stage.until(
        "ticks",
        lambda: stage.crontab.finished >= first + ticks,
        START_WITHIN_MS,
        meanwhile=stage.stays(lead),
    )
    tally = stage.crontab.tally()
    over = range(first, stage.crontab.finished)
    for tick in over:
        if tally.nodes(tick) != [lead.node]:
            raise Failed(
                f"tick {tick} ran on {', '.join(tally.nodes(tick)) or 'no node'}, not on {lead.node}"
            )
    return len(over)
