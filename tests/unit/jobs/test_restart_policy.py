"""`ServiceRestartPolicy`: the delay before a restart, and the failing mark. The tests pass the time in."""

from leader.api.lease_policy import NEVER_NS
from leader.base.clock import SECOND_NS
from leader.jobs.restart_policy import ServiceRestartPolicy
from leader.model.services import ServiceState

HOUR_S = 3600


class Service:
    """A policy with a clock."""

    def __init__(self) -> None:
        self.policy = ServiceRestartPolicy("default", "worker")
        self.now = 10**15

    def wait(self, seconds: float) -> None:
        self.now += int(seconds * SECOND_NS)

    def start(self, then_s: float = 0) -> None:
        self.policy.on_start(self.now)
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
    """Exit code 0 counts too. The report has the last code, and the time of the third exit."""
    service, states = Service(), []
    for wall_ms, exit_code in enumerate((0, 0, 0, 7), start=1):
        service.crash(59, exit_code, wall_ms)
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
