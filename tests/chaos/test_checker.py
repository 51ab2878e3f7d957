"""The chaos checker accepts valid histories, and rejects a violation of each guarantee."""

import ast
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests.chaos.checker import RULES, check, promised
from tests.chaos.history import (
    DAEMON_CRASHED,
    MILLISECOND_NS,
    NS_PER_S,
    SET_CLOCK,
    DaemonEvent,
    FaultInterval,
    History,
    JobStart,
    Overload,
    ProbeResponse,
    RecoveryPeriod,
    ResourceUsage,
    ServiceRecovery,
)
from tests.chaos.history_examples import (
    A_TICK,
    ALERT_WITHIN_S,
    fault_interval,
    no,
    recovery,
    released,
    valid_history,
    with_later_run,
    yes,
)

HERE = Path(__file__).parent
INDEPENDENT = (
    "checker.py",
    "service_checker.py",
    "proof.py",
    "history.py",
    "prober.py",
    "listener.py",
    "daemon.py",
)
DAEMON_CRASH = FaultInterval(DAEMON_CRASHED, 89 * NS_PER_S, 90 * NS_PER_S, ("service:c",))


def with_records_back(after_ms: int | None, kind: str = "server flushed") -> Callable[[History], None]:
    """Return a change in which the records return this long after the leader, following such a fault."""

    def change(history: History) -> None:
        (period,) = history.recoveries
        restored = None if after_ms is None else period.agreed + after_ms * MILLISECOND_NS
        history.recoveries = [replace(period, restored=restored)]
        history.faults.append(fault_interval(kind, 100, 200, "server:0"))

    return change


def with_late_records_after_an_earlier_eviction(history: History) -> None:
    """Delay the records, with a recovery period between the eviction and the last fault."""
    with_records_back(3001, "server evicting")(history)
    history.answers += [no("b", 300), no("c", 300), yes("a", 1, 300)]
    history.recoveries.insert(0, replace(recovery(200, 200, 200), end=400 * MILLISECOND_NS))


def with_recovery(one: RecoveryPeriod, overload: Overload) -> Callable[[History], None]:
    """Return a change that adds a recovery period and a period of overload."""

    def change(history: History) -> None:
        history.recoveries.append(one)
        history.overloads.append(overload)

    return change


def with_recovery_responses(*answers: ProbeResponse) -> Callable[[History], None]:
    """Return a change that adds a successful recovery period with only these responses."""

    def change(history: History) -> None:
        history.recoveries.append(recovery(70_000, 70_000, 70_500))
        history.answers.extend(answers)

    return change


def with_daemon_after(delay_ms: int, *faults: FaultInterval, is_running: bool = True):
    """Return a change in which the lab waits this long for the daemon, from second 100 on."""

    def change(history: History) -> None:
        begin = 100 * NS_PER_S
        history.service_recoveries.append(
            ServiceRecovery(begin, begin + delay_ms * MILLISECOND_NS, is_running)
        )
        history.faults += faults

    return change


def without_start_beside_a_service_fault(history: History) -> None:
    """Remove the tick's start, and drain a service at that time."""
    history.starts.clear()
    history.faults.append(fault_interval("drained", 4900, 8000, "service:c"))


def with_yes(*answers: ProbeResponse) -> Callable[[History], None]:
    """Return a change that adds these responses."""
    return lambda history: history.answers.extend(answers)


def without_release(history: History) -> None:
    """Remove the release of the second leadership."""
    history.releases.clear()


def with_late_release(history: History) -> None:
    """Delay the release of the second leadership until after the third was observed."""
    history.releases[:] = [released(2, 4200)]


def with_second_start(history: History) -> None:
    """Start the tick on a second node."""
    history.starts.append(JobStart(0, "d"))


def with_second_start_and_one_that_forgot(history: History) -> None:
    """Start the tick on a second node after a minority of the servers lost their data."""
    with_second_start(history)
    history.faults.append(fault_interval("server flushed", 6000, 6001, "server:0", forgets=(0,)))


def with_false_second_start(history: History) -> None:
    """Report a second start of a job that has only failed."""
    with_later_run("failed", (70, "other"))(history)
    history.alerts[-1] = replace(history.alerts[-1], text="other started twice, on c and on d")


def without_start(history: History) -> None:
    """Remove the tick's start, with no fault to explain it."""
    history.starts.clear()


def without_start_beside_a_kill(history: History) -> None:
    """Remove the tick's start and restart an agent, which does not excuse it."""
    history.starts.clear()
    history.faults.append(fault_interval("agent killed", 5100, 6000, "agent:c"))


def without_start_beside_a_server(history: History) -> None:
    """Remove the tick's start and stop one of three servers, which does not excuse it."""
    history.starts.clear()
    history.faults.append(fault_interval("server stopped", 5100, 9000, "server:1"))


def with_clock_set(one: FaultInterval) -> Callable[[History], None]:
    """Return a change that sets a node's clock, and has the node report the jump."""

    def change(history: History) -> None:
        history.faults.append(one)
        history.jumps["c"] = 1

    return change


VIOLATIONS: dict[str, tuple[str, Callable[[History], None]]] = {
    "an unreported failure": ("unreported", with_later_run("failed")),
    "an unreported failure under overload": ("unreported", with_later_run("failed", is_overloaded=True)),
    "an unreported lost run": ("unreported", with_later_run("lost")),
    "an alert that names no job": ("unreported", with_later_run("lost", (70, ""))),
    "a late alert": ("unreported", with_later_run("failed", (ALERT_WITHIN_S + 1, "other"), recorded_s=999)),
    "an alert about a success": ("false alert", with_later_run("done", (70, "other"))),
    "an alert that also names a healthy job": ("false alert", with_later_run("failed", (70, "job other"))),
    "a second start that did not happen": ("false alert", with_false_second_start),
    "an alert before the failure": ("false alert", with_later_run("failed", (-1, "other"), (70, "other"))),
    "one term on two nodes": ("one node", with_yes(yes("d", 3, 7000))),
    "a lower term later": ("order", with_yes(yes("b", 2, 4150, 0))),
    "a lower term much later": ("order", with_yes(yes("a", 1, 9000))),
    "two leaders at once": ("expiry", with_yes(yes("d", 4, 5500))),
    "two leaders at once, the lower heard later": (
        "expiry",
        with_yes(yes("d", 4, 6500), yes("c", 3, 6400, 600, 200)),
    ),
    "a leader before the lease is over, not released": ("expiry", without_release),
    "a leader before the release": ("expiry", with_late_release),
    "a yes for longer than a lease": ("answer", with_yes(yes("c", 3, 6000, 901))),
    "an answer in another name": ("answer", with_yes(replace(yes("c", 3, 6000), node="d", asked="c"))),
    "an answer that is none": ("answer", with_yes(replace(no("a", 6000), status=500))),
    "a leader whose clock was set": (
        "clock",
        with_clock_set(fault_interval(SET_CLOCK, 4200, 5000, "agent:c")),
    ),
    "a jump where there was none": ("clock", lambda history: history.jumps.update(c=1)),
    "a second start": ("once", with_second_start),
    "a second start beside one server that forgot": ("once", with_second_start_and_one_that_forgot),
    "no start": ("missed", without_start),
    "no start beside a kill": ("missed", without_start_beside_a_kill),
    "no start beside one server": ("missed", without_start_beside_a_server),
    "no leader": ("recovery", lambda history: history.recoveries.append(recovery(0, 100, None))),
    "a leader too late": ("recovery", lambda history: history.recoveries.append(recovery(0, 100, 3101))),
    "a leader too late after an overload": (
        "recovery",
        with_recovery(recovery(0, 100, 4000), Overload(0, 999_000_000)),
    ),
    "no leader on a busy machine": (
        "recovery",
        with_recovery(recovery(0, 100, None), Overload(0, 59 * NS_PER_S)),
    ),
    "records that never return": ("recovery", with_records_back(None)),
    "records too late": ("recovery", with_records_back(3001)),
    "evicted records too late": ("recovery", with_records_back(63_001, "server evicting")),
    "records too late after an earlier eviction": ("recovery", with_late_records_after_an_earlier_eviction),
    "no answer": ("recovery", lambda history: history.recoveries.append(recovery(0, None, None))),
    "an answer too late": (
        "recovery",
        lambda history: history.recoveries.append(recovery(0, 15_001, 15_002)),
    ),
    "a node that was heard no more": (
        "evidence",
        with_recovery_responses(no("a", 70_000), yes("c", 3, 70_000)),
    ),
    "nobody heard to lead": ("evidence", with_recovery_responses(*(no(node, 70_000) for node in "abc"))),
    "a leader without a lease": (
        "evidence",
        with_recovery_responses(no("a", 70_000), no("b", 70_000), yes("c", 3, 70_000, 0)),
    ),
    "descriptors leaked": (
        "leak",
        lambda history: history.sizes.append(ResourceUsage("e", (20, 21), (0, 0))),
    ),
    "memory leaked": (
        "leak",
        lambda history: history.sizes.append(ResourceUsage("e", (20, 20), (0, 6_000_000))),
    ),
    "no start beside a drain": ("missed", without_start_beside_a_service_fault),
    "a second daemon": (
        "two copies",
        lambda history: history.daemons.append(DaemonEvent("conflict", 0, "b", 2, 99)),
    ),
    "no daemon": ("service", with_daemon_after(0, is_running=False)),
    "a daemon too late": ("service", with_daemon_after(6001)),
    "a daemon too late after a backoff": ("service", with_daemon_after(26_001, DAEMON_CRASH)),
    "a crash": ("crash", lambda history: history.crashes.append("the agent of a ended by itself, with 1")),
}


def with_second_start_that_a_majority_forgot(history: History) -> None:
    """Start the tick on a second node after a majority of the servers lost their data."""
    with_second_start(history)
    history.faults.append(fault_interval("server flushed", 6000, 6001, forgets=(0, 2)))


def without_start_beside_a_majority(history: History) -> None:
    """Remove the tick's start and stop a majority of the servers."""
    history.starts.clear()
    history.faults.append(fault_interval("server stopped", 5100, 9000, "server:0", "server:1"))


def without_start_on_a_busy_machine(history: History) -> None:
    """Remove the tick's start and overload the machine for two seconds."""
    history.starts.clear()
    history.overloads += [Overload(6 * NS_PER_S, 7 * NS_PER_S), Overload(8 * NS_PER_S, 9 * NS_PER_S)]


def without_start_and_leader(history: History) -> None:
    """Remove the tick's start and the leader at that time."""
    history.starts.clear()
    del history.answers[5:]


ALLOWED: dict[str, Callable[[History], None]] = {
    "a lower term that was asked for before": with_yes(yes("b", 2, 4049, 0, 60)),
    "an answer that came after its lease": with_yes(yes("c", 3, 5500, 900, 3000), yes("d", 4, 6600)),
    "a second start, but a majority forgot": with_second_start_that_a_majority_forgot,
    "no start, but a majority was stopped": without_start_beside_a_majority,
    "no start, but nobody led": without_start_and_leader,
    "no start, but an overload": without_start_on_a_busy_machine,
    "a leader as late as may be": with_recovery(recovery(0, 100, 3100), Overload(0, 0)),
    "a leader late by an overload": with_recovery(
        recovery(0, 100, 4000), Overload(1 * NS_PER_S, 2 * NS_PER_S)
    ),
    "records as late as may be": with_records_back(3000),
    "evicted records that wait for the periodic sync": with_records_back(63_000, "server evicting"),
    "an agent that starts slowly": with_recovery(recovery(0, 14_000, 14_100), Overload(0, 0)),
    "a leader whose clock was set before": with_clock_set(fault_interval(SET_CLOCK, 4050, 4090, "agent:c")),
    "a yes while the clock is set": with_clock_set(fault_interval(SET_CLOCK, 4200, 5200, "agent:c")),
    "a daemon as late as may be": with_daemon_after(6000),
    "a daemon that waits for its backoff": with_daemon_after(26_000, DAEMON_CRASH),
    "an alerted failure": with_later_run("failed", (70, "other")),
    "a lost run that is alerted twice": with_later_run("lost", (70, "other"), (ALERT_WITHIN_S, "other")),
    "an alert that is not due yet": with_later_run("failed", recorded_s=ALERT_WITHIN_S - 1),
    "an unreported run that was lost to overload": with_later_run("lost", is_overloaded=True),
    "an alert about the cluster": with_later_run("done", (70, "")),
    "memory grew a little": lambda history: history.sizes.append(
        ResourceUsage("e", (20, 20), (0, 5_000_000))
    ),
}


def test_checker_accepts_valid_history() -> None:
    """It has a crash, a planned hand-over and a tick that started once."""
    assert check(valid_history()) == []


@pytest.mark.parametrize("modify", ALLOWED.values(), ids=ALLOWED.keys())
def test_checker_accepts_allowed_edge_cases(modify: Callable[[History], None]) -> None:
    """Each is close to a violation."""
    history = valid_history()
    modify(history)
    assert check(history) == []


@pytest.mark.parametrize(("rule", "modify"), VIOLATIONS.values(), ids=VIOLATIONS.keys())
def test_checker_reports_violation_under_the_right_rule(rule: str, modify: Callable[[History], None]) -> None:
    """No other rule reports it."""
    history = valid_history()
    modify(history)
    assert {violation.rule for violation in check(history)} == {rule}


def test_every_checker_rule_is_violated_by_some_history() -> None:
    """A rule that nothing violates would be untested."""
    for rule in RULES:
        broken = 0
        for _, modify in VIOLATIONS.values():
            history = valid_history()
            modify(history)
            broken += bool(list(rule(history)))
        assert broken, rule.__name__


def test_checker_requires_no_job_run_during_network_fault() -> None:
    """The valid history guarantees its tick; a network fault in the tick's first seconds voids that."""
    assert promised(valid_history()) == [A_TICK]
    history = valid_history()
    history.faults.append(fault_interval("cut off", 5500, 5600, "link:a:0"))
    assert promised(history) == []


@pytest.mark.parametrize("name", INDEPENDENT)
def test_checker_and_recorders_import_no_product_code(name: str) -> None:
    """Nor do they import a helper that does."""
    for node in ast.walk(ast.parse((HERE / name).read_text())):
        match node:
            case ast.Import(names=names):
                modules = [alias.name for alias in names]
            case ast.ImportFrom(module=str(module)):
                modules = [module]
            case _:
                continue
        for module in modules:
            assert module.split(".")[0] != "leader"
            assert not module.startswith("tests.") or f"{module.rpartition('.')[2]}.py" in INDEPENDENT
