"""`ServiceRestartPolicy`: the delay before a restart, and the failing mark. The tests pass the time in."""

import pytest

from leader.api.lease_policy import NEVER_NS
from leader.base.durations import SECOND_NS
from leader.guards.restart_policy import ServiceRestartPolicy
from leader.model.services import FailingMark, ServiceReport, ServiceState

HOUR_S = 3600


class Service:
    """A policy with a clock."""

    def __init__(self) -> None:
        self.policy = ServiceRestartPolicy("default", "worker")
        self.now = 10**15
        self.term = 1

    def wait(self, seconds: float) -> None:
        self.now += int(seconds * SECOND_NS)

    def start(self, then_s: float = 0) -> None:
        self.policy.on_start(self.now, self.term)
        self.wait(then_s)

    def crash(self, after_s: float = 0, exit_code: int = 1, wall_ms: int = 0) -> int:
        """Start the command, let it exit, and return the delay."""
        self.start(after_s)
        return self.policy.on_exit(exit_code, self.now, wall_ms)

    @property
    def report(self):
        return self.policy.report(self.now)


def failing_service() -> Service:
    """Return a service after three early exits."""
    service = Service()
    for _ in range(3):
        service.crash()
    return service


def test_delay_doubles_up_to_30_s_and_resets_after_a_minute_of_running() -> None:
    """The exit after that minute is no early exit."""
    service = Service()
    assert [service.crash(59) for _ in range(100)] == [1, 2, 4, 8, 16, *[30] * 95]
    assert [service.crash(60), service.crash(), service.crash()] == [1, 1, 2]
    assert service.report.state is ServiceState.WAITING


def test_third_early_exit_marks_the_service_as_failing() -> None:
    """A quick exit with 0 counts too. The report has the last code, and the time of the third exit."""
    service, states = Service(), []
    for wall_ms, exit_code in enumerate((0, 0, 0, 7), start=1):
        service.crash(4, exit_code, wall_ms)
        states.append(service.report.state)
    assert states == ["waiting", "waiting", "failing", "failing"]
    assert (service.report.exit_code, service.report.failed_ms) == (7, 3)


def test_failing_mark_ends_after_a_minute_of_running() -> None:
    """The policy names that time, so that the agent is told without any event."""
    service = failing_service()
    service.start(59)
    assert service.report.state is ServiceState.FAILING
    assert service.policy.next_change_ns(service.now) == service.now + SECOND_NS
    service.wait(1)
    assert (service.report.state, service.report.is_stable) == (ServiceState.RUNNING, True)
    assert service.policy.next_change_ns(service.now) == NEVER_NS


def test_failing_mark_ends_after_an_hour_of_waiting() -> None:
    """The count starts again, even if nobody has asked for the report meanwhile."""
    service = failing_service()
    service.wait(HOUR_S - 1)
    assert service.report.state is ServiceState.FAILING
    service.wait(1)
    assert service.crash() == 1
    assert service.report.state is ServiceState.WAITING


def test_stop_by_leader_neither_counts_as_an_exit_nor_clears_the_mark() -> None:
    """A failing service that is stopped by its own hand-over must stay marked."""
    for service, state in ((Service(), "waiting"), (failing_service(), "failing")):
        for _ in range(3):
            service.start(1)
            assert service.policy.on_stop(service.now) == 1
        assert service.report.state == state


@pytest.mark.parametrize(
    ("run_s", "exit_code", "left_processes", "state"),
    [(5, 0, False, "waiting"), (4.9, 0, False, "failing"), (5, 1, False, "failing"), (5, 0, True, "failing")],
)
def test_only_a_clean_exit_after_5_s_resets_the_early_exits(run_s, exit_code, left_processes, state) -> None:
    """The backoff ends with them."""
    service = failing_service()
    service.start(run_s)
    delay_s = service.policy.on_exit(exit_code, service.now, 0, left_processes=left_processes)
    assert (service.report.state, delay_s) == (state, 1 if state == "waiting" else 8)


def test_batches_add_up_to_the_stable_minute() -> None:
    """Only that minute ends the mark. A crash in a later batch is still an early exit."""
    service = failing_service()
    for _ in range(5):
        service.crash(11, exit_code=0)
    service.start(4)
    assert (service.report.is_stable, service.report.mark) == (False, FailingMark.NEW)
    assert service.policy.next_change_ns(service.now) == service.now + SECOND_NS
    service.wait(1)
    assert (service.report.is_stable, service.report.mark) == (True, FailingMark.NONE)
    assert [service.crash() for _ in range(3)] == [1, 2, 4]


@pytest.mark.parametrize("interruption", ["crash", "new term"])
def test_batches_before_an_interruption_do_not_count_as_stable(interruption) -> None:
    """They say nothing about the present."""
    service = Service()
    service.crash(59, exit_code=0)
    if interruption == "crash":
        service.crash()
    else:
        service.term += 1
    service.start(59)
    assert not service.report.is_stable


def test_marked_service_counts_as_running_in_a_new_term_until_it_exits() -> None:
    """One early exit is then enough, and it is a new failure."""
    service = failing_service()
    service.term += 1
    service.start(30)
    assert (service.report.state, service.report.mark) == (ServiceState.RUNNING, FailingMark.NEW)
    service.policy.on_exit(1, service.now, wall_ms=77)
    service.start(30)
    assert (service.report.state, service.report.failed_ms) == (ServiceState.FAILING, 77)


@pytest.mark.parametrize(("after_s", "mark"), [(0, "repeated"), (120, "repeated"), (HOUR_S, "forgiven")])
def test_mark_is_forgiven_only_once_an_hour(after_s, mark) -> None:
    """A stable run on this node does not shorten that hour."""
    service = failing_service()
    service.policy.on_stable_elsewhere(service.now)
    assert (service.report.mark, service.report.is_down) == (FailingMark.FORGIVEN, False)
    service.crash(after_s)
    for _ in range(3):
        service.crash()
    assert service.report.is_down
    service.policy.on_stable_elsewhere(service.now)
    assert service.report.mark == mark


def test_new_service_waits_unmarked_and_is_never_stable_without_running() -> None:
    """That holds just after a boot, when the clock is near 0, and hours later."""
    policy = ServiceRestartPolicy("default", "worker")
    for now in (0, 10**15):
        assert policy.report(now) == ServiceReport("default", "worker", ServiceState.WAITING)


def test_two_early_exits_set_no_mark() -> None:
    """The node would otherwise be avoided for an hour."""
    service = Service()
    service.crash()
    service.crash()
    assert service.report.mark == FailingMark.NONE


def test_second_series_of_early_exits_in_one_term_is_a_new_failure() -> None:
    """A stable minute lies between them."""
    service = failing_service()
    service.crash(60)
    for wall_ms in (1, 2, 3):
        service.crash(wall_ms=wall_ms)
    assert service.report.failed_ms == 3


def test_marked_service_is_failing_again_once_it_is_stopped_in_a_new_term() -> None:
    """It has not proved anything."""
    service = failing_service()
    service.term += 1
    service.start(30)
    service.policy.on_stop(service.now)
    assert service.report.state is ServiceState.FAILING


def test_expired_mark_does_not_use_up_the_forgiveness() -> None:
    """The next mark can still be forgiven."""
    service = failing_service()
    service.wait(HOUR_S)
    service.policy.on_stable_elsewhere(service.now)
    for _ in range(3):
        service.crash()
    assert service.report.mark == FailingMark.NEW


def test_leftover_process_counts_as_running_until_the_stop() -> None:
    """The drain waits for it, even if the service is failing."""
    service = failing_service()
    service.start()
    service.policy.leftover = "celery (pid 812)"
    assert (service.report.state, service.report.leftover) == (ServiceState.RUNNING, "celery (pid 812)")
    service.policy.on_stop(service.now)
    assert (service.report.state, service.report.leftover) == (ServiceState.FAILING, "")
