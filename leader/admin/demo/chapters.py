"""The demo's chapters, each of which causes an event, checks the outcome and measures the time taken.

A chapter raises `DemoCheckError` if a check fails. It leaves all agents and servers running, with a leader.
The two chapters on losing the majority do so only as a pair.
"""

from collections.abc import Callable, Sequence
from functools import partial

from leader.admin.demo.crontab import FAILING_ATTEMPTS, RETRIED_LINE
from leader.admin.demo.stage import (
    EMPTIED,
    FINE_POLL_S,
    HUNG,
    INSTANCES,
    KILLED,
    LEASE_MS,
    NODES,
    START_TIMEOUT_MS,
    DemoCheckError,
    DemoCluster,
    ObservedLeader,
    elapsed_ms,
)
from leader.base import clock
from leader.base.durations import SECOND_MS
from leader.base.immutable import immutable
from leader.display.formatting import short_duration

HEARTBEAT_MS = LEASE_MS // 3
CRASH_LIMIT_MS = LEASE_MS + HEARTBEAT_MS + 1000
"""One lease, a heartbeat and a round trip, plus a second for a busy machine."""
FIRST_LEADER_LIMIT_MS = 2 * LEASE_MS + 1000
HAND_OVER_LIMIT_MS = 1000
DETECTION_LIMIT_MS = 2 * LEASE_MS
VOTE_LIMIT_MS = 2 * LEASE_MS + 1000
"""An instance that lost its data votes again after one lease, at the next heartbeat."""
QUORUM_LOSS_LIMIT_MS = LEASE_MS
FAULT_DURATION_MS = LEASE_MS * 11 // 10
"""Longer than a lease, so a leader that cannot renew during the fault loses its lease."""
ORDINARY_TICKS = 3


@immutable
class DemoMeasurement:
    """A measured duration and the maximum allowed for it."""

    label: str
    took_ms: int
    limit_ms: int


@immutable
class DemoChapter:
    """A titled step of the demo and the function that runs it."""

    title: str
    run: Callable[[DemoCluster], Sequence[DemoMeasurement]]


def elect_first_leader(cluster: DemoCluster) -> Sequence[DemoMeasurement]:
    """Start three agents and check that one becomes leader once the lease duration has passed."""
    cluster.start_agents()
    cluster.wait_until("a response from every agent", cluster.all_agents_respond, START_TIMEOUT_MS)
    started = clock.now_ns()
    cluster.log(f"three agents run; new Redis servers vote after one lease, {short_duration(LEASE_MS)}")
    leader = cluster.wait_until("a first leader", cluster.leader, FIRST_LEADER_LIMIT_MS, poll_s=FINE_POLL_S)
    took = elapsed_ms(started)
    cluster.log(f"{leader.node} leads with term {leader.term}, {format_elapsed(took)} later")
    cluster.start_crontab()
    return [DemoMeasurement("three agents run to the first leader", took, FIRST_LEADER_LIMIT_MS)]


def run_without_faults(cluster: DemoCluster) -> Sequence[DemoMeasurement]:
    """Check that a healthy cluster executes each scheduled run exactly once.

    Also check this for a job that needs retries.
    """
    leader = cluster.wait_for_leader()
    runs = check_ticks(cluster, leader, first=cluster.crontab.started, ticks=ORDINARY_TICKS)
    cluster.log(f"{runs} runs were due on all three nodes: each ran once, on {leader.node}")
    show_retry(cluster)
    return []


def show_retry(cluster: DemoCluster) -> None:
    """Check that a job which fails twice is retried on the same node, and that its run succeeds.

    Raises:
        DemoCheckError: The attempts or the exit codes differ from that.
    """
    calls = cluster.crontab.start_line(RETRIED_LINE)
    cluster.wait_until("a retry", lambda: all(call.poll() is not None for call in calls), START_TIMEOUT_MS)
    attempts, codes = cluster.crontab.recorded_nodes("attempts"), [call.returncode for call in calls]
    if len(attempts) != FAILING_ATTEMPTS + 1 or len(set(attempts)) != 1 or any(codes):
        raise DemoCheckError(
            f"a job with retries ran on: {', '.join(attempts) or 'no node'}; exit codes: {codes}"
        )
    cluster.log(
        f"a job with LEADER_RETRIES=3 failed twice on {attempts[0]}; attempt 3 succeeded, so no alert"
    )


def kill_leader(cluster: DemoCluster) -> Sequence[DemoMeasurement]:
    """Kill the leader's agent and check that another node takes over in time.

    The time limit is the lease duration plus one heartbeat interval plus one second.
    """
    leader = cluster.wait_for_leader()
    first = cluster.crontab.started
    cluster.nodes[leader.node].kill()
    killed = clock.now_ns()
    cluster.log(f"kill -9 of the agent on {leader.node}, which leads")
    new = wait_for_successor(cluster, leader, CRASH_LIMIT_MS)
    took = elapsed_ms(killed)
    cluster.log(f"{new.node} leads {format_elapsed(took)} later, and {leader.node} is restarted")
    cluster.rejoin(leader.node, new)
    log_outcomes(cluster, first)
    return [DemoMeasurement("kill -9 of the leading agent to the next leader", took, CRASH_LIMIT_MS)]


def hand_over(cluster: DemoCluster) -> Sequence[DemoMeasurement]:
    """Send SIGTERM to the leader's agent and check that another node takes over immediately."""
    leader = cluster.wait_for_leader()
    node = cluster.nodes[leader.node]
    signalled = clock.now_ns()
    node.terminate()
    new = wait_for_successor(cluster, leader, HAND_OVER_LIMIT_MS)
    took = elapsed_ms(signalled)
    cluster.log(f"planned restart of {leader.node}: {new.node} leads {format_elapsed(took)} later")
    cluster.wait_until(f"the end of the agent on {leader.node}", node.has_exited, DETECTION_LIMIT_MS)
    cluster.rejoin(leader.node, new)
    return [DemoMeasurement("SIGTERM to the leading agent to the next leader", took, HAND_OVER_LIMIT_MS)]


def fail_one_server(cluster: DemoCluster, name: str, fault: str) -> Sequence[DemoMeasurement]:
    """Make one Redis server fail, and check that it recovers with no leader change or missed job run."""
    leader = cluster.wait_for_leader()
    first = cluster.crontab.started
    same_leader = cluster.same_leader_check(leader)
    injected = clock.now_ns()
    cluster.inject_fault(name, fault)
    cluster.log(f"Redis server {name} is {fault}; the other four are a majority")
    cluster.wait_until(
        "the leader detecting the fault",
        lambda: cluster.is_fault_detected(name, leader),
        DETECTION_LIMIT_MS,
        invariant=same_leader,
    )
    if fault != EMPTIED:
        cluster.pass_time(FAULT_DURATION_MS, invariant=same_leader)
    healed = injected if fault == EMPTIED else clock.now_ns()
    cluster.heal_instance(name)
    if fault == KILLED:
        cluster.wait_until(
            "a new record",
            lambda: cluster.has_lost_record(name, leader),
            DETECTION_LIMIT_MS,
            invariant=same_leader,
        )
    cluster.wait_until(
        "its vote", lambda: cluster.votes_for(name, leader), VOTE_LIMIT_MS, invariant=same_leader
    )
    took = elapsed_ms(healed)
    runs = check_ticks(cluster, leader, first, ticks=0)
    when = "after that" if fault == EMPTIED else "after it was back"
    cluster.log(f"jobs went on: {runs} of {runs} runs started, and {leader.node} still leads")
    cluster.log(f"server {name} votes again, {format_elapsed(took)} {when}")
    return [DemoMeasurement(f"one server {fault} to its next vote", took, VOTE_LIMIT_MS)]


def kill_majority(cluster: DemoCluster) -> Sequence[DemoMeasurement]:
    """Kill three of five servers and check that leadership and jobs stop before the lease expires."""
    leader = cluster.wait_for_leader()
    gone = INSTANCES[: len(INSTANCES) // 2 + 1]
    for name in gone:
        cluster.inject_fault(name, KILLED)
    killed = clock.now_ns()  # until the last kill, the leader can still renew
    cluster.log(f"servers {', '.join(gone)} are killed: no majority")
    cluster.wait_until(
        "nobody leading",
        lambda: cluster.leader() is None,
        QUORUM_LOSS_LIMIT_MS + HEARTBEAT_MS,
        poll_s=FINE_POLL_S,
    )
    took = elapsed_ms(killed)
    first = cluster.crontab.started
    cluster.wait_until(
        "a scheduled run that has waited for a whole tick",
        lambda: cluster.crontab.started > first + 1,
        START_TIMEOUT_MS,
        invariant=lambda: check_no_leader(cluster),
    )
    totals = cluster.crontab.totals(first)
    if totals.ran_once or totals.ran_twice:
        raise DemoCheckError("a job ran while nobody led")
    cluster.log(f"{leader.node} stopped leading {format_elapsed(took)} later, and no job starts")
    return [DemoMeasurement("majority killed to nobody leading", took, QUORUM_LOSS_LIMIT_MS)]


def restore_majority(cluster: DemoCluster) -> Sequence[DemoMeasurement]:
    """Restart the killed Redis servers without their data, and check that a leader is elected again."""
    started = clock.now_ns()
    # Count from the first run that has waited since the majority was lost.
    due = cluster.crontab.started
    ticks = enumerate(cluster.crontab.ticks(range(due)))
    first = next((number for number, tick in ticks if tick.has_active_call and not tick.nodes), due)
    cluster.heal()
    cluster.log("the three are back, with no data: they vote after one lease")
    leader = cluster.wait_until("a leader", cluster.leader, VOTE_LIMIT_MS, poll_s=FINE_POLL_S)
    took = elapsed_ms(started)
    cluster.log(f"{leader.node} leads with term {leader.term}, {format_elapsed(took)} later")
    check_ticks(cluster, leader, first=cluster.crontab.started, ticks=1)
    log_outcomes(cluster, first)
    return [DemoMeasurement("majority back to the next leader", took, VOTE_LIMIT_MS)]


STORY = (
    DemoChapter("an election", elect_first_leader),
    DemoChapter("jobs run on one node only", run_without_faults),
    DemoChapter("the leader's agent is killed", kill_leader),
    DemoChapter("a planned hand-over", hand_over),
    DemoChapter("one Redis server killed", partial(fail_one_server, name=INSTANCES[0], fault=KILLED)),
    DemoChapter("one Redis server hung", partial(fail_one_server, name=INSTANCES[1], fault=HUNG)),
    DemoChapter("one Redis server emptied", partial(fail_one_server, name=INSTANCES[2], fault=EMPTIED)),
    DemoChapter("a majority killed", kill_majority),
    DemoChapter("the majority back again", restore_majority),
)


def format_elapsed(milliseconds: int) -> str:
    """Format a duration in seconds with two decimals, or in milliseconds below one second."""
    return f"{milliseconds} ms" if milliseconds < SECOND_MS else f"{milliseconds / SECOND_MS:.2f} s"


def wait_for_successor(cluster: DemoCluster, old: ObservedLeader, timeout_ms: int) -> ObservedLeader:
    """Wait until a node other than `old` is the leader.

    Raises:
        DemoCheckError: The wait timed out, or the term did not increase.
    """
    others = [name for name in NODES if name != old.node]
    new = cluster.wait_until("a next leader", lambda: cluster.leader(others), timeout_ms, poll_s=FINE_POLL_S)
    if new.term <= old.term:
        raise DemoCheckError(f"{new.node} leads with term {new.term}, after term {old.term}")
    return new


def check_no_leader(cluster: DemoCluster) -> None:
    """Check that there is no leader.

    Raises:
        DemoCheckError: A node reports that it leads.
    """
    leader = cluster.leader()
    if leader is not None:
        raise DemoCheckError(f"{leader.node} leads without a majority")


def wait_for_runs(cluster: DemoCluster, numbers: range) -> None:
    """Wait until each of these scheduled runs has started or is lost."""

    def are_decided() -> bool:
        return all(tick.nodes or not tick.has_active_call for tick in cluster.crontab.ticks(numbers))

    cluster.wait_until("the waiting runs", are_decided, START_TIMEOUT_MS)


def log_outcomes(cluster: DemoCluster, first: int) -> None:
    """Log how many of the scheduled runs from number `first` on have started."""
    numbers = range(first, cluster.crontab.started)
    wait_for_runs(cluster, numbers)
    started = sum(bool(tick.nodes) for tick in cluster.crontab.ticks(numbers))
    cluster.log(f"of {len(numbers)} runs due meanwhile, {started} started")
    if started < len(numbers):
        cluster.log("a run is lost if the old leader had begun to record it, or if its wait")
        cluster.log("for a leader ends first; `leader jobs` shows it as interrupted or missed")


def check_ticks(cluster: DemoCluster, leader: ObservedLeader, first: int, ticks: int) -> int:
    """Check that each scheduled run executes exactly once, on `leader`.

    The check starts at run number `first` and waits until at least `ticks` runs were due.
    Return the number of runs checked.

    Raises:
        DemoCheckError: A scheduled run did not execute exactly once, on the leader.
    """
    cluster.wait_until(
        "the scheduled runs",
        lambda: cluster.crontab.started >= first + ticks,
        START_TIMEOUT_MS,
        invariant=cluster.same_leader_check(leader),
    )
    numbers = range(first, cluster.crontab.started)
    wait_for_runs(cluster, numbers)
    for tick in cluster.crontab.ticks(numbers):
        if list(tick.nodes) != [leader.node]:
            raise DemoCheckError(f"a job ran on {', '.join(tick.nodes) or 'no node'}, not on {leader.node}")
    return len(numbers)
