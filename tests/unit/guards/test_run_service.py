"""`leader run` and `leader run --service` from their arguments to their exit code, in virtual time."""

import os
import signal
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.api.lease_policy import NEVER_NS, REASON_HANDOVER
from leader.guards import fence, run
from leader.guards.service_lock import ServiceLock
from leader.guards.service_supervisor import REASON_SIGNAL
from tests.unit.guards.virtual_agent import response
from tests.unit.guards.virtual_kernel import ScriptedSupervisor

STOPPED, WRONG_USAGE = 75, 2
SERVICE = "--service", "worker"
HANDED_OVER = signal.SIGTERM, REASON_HANDOVER


class LeaderRun:
    """Runs `leader run`. Its command dies of SIGTERM at a stop request, and otherwise when a test says so."""

    supervisor: ScriptedSupervisor

    def __init__(self, clock, kernel, path: Path, capfd) -> None:
        self._clock, self._kernel, self._path, self._capfd = clock, kernel, path, capfd
        self.starts: list[float] = []
        self.messages: list[str] = []
        self.on_start: Callable[[], object] = lambda: None
        self.on_stop_request: Callable[[], object] = lambda: self.end(signal.SIGTERM, REASON_SIGNAL)
        kernel.on_fork = self._fork

    def __call__(self, *options: str) -> tuple[float, int | None]:
        """Return when it has ended, and its exit code."""
        code = run.main(["--socket", str(self._path), *options, "--", "daemon"])
        self.messages = [line.partition(": ")[2] for line in self._capfd.readouterr().err.splitlines()]
        return self._clock.seconds, code

    def end(self, status: int = 0, reason: str = "", earlier: str = "") -> None:
        self.supervisor.end(status, reason, earlier=earlier)

    def signal_at(self, seconds: float, number: int = signal.SIGTERM) -> None:
        self._clock.at(seconds, signal.raise_signal, number)

    def _fork(self) -> int:
        self.starts.append(self._clock.seconds)
        self.supervisor = ScriptedSupervisor(self._kernel, self._clock)
        self.supervisor.on_stop_request = self.on_stop_request
        self.supervisor.start_job(stop_s=1000)
        self.supervisor.report(f"sure {NEVER_NS}\n")
        self.on_start()
        return self.supervisor.process.pid


@pytest.fixture
def leader_run(clock, agent, kernel, path: Path, capfd) -> LeaderRun:  # noqa: ARG001
    """Provide `leader run` on a leader."""
    return LeaderRun(clock, kernel, path, capfd)


# Arguments.


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("a", "b"), "one election at a time: leave out 'b'"),
        (("--service", "--forever"), "--service needs a name before --forever"),
        ((*SERVICE, "--timeout", "1s"), "leave out --timeout"),
    ],
)
def test_wrong_arguments_exit_2_without_a_start(leader_run, options, message) -> None:
    """The message says what to change."""
    assert (leader_run(*options), leader_run.starts) == ((0, WRONG_USAGE), [])
    assert message in leader_run.messages[0]


@pytest.mark.parametrize("guard", [run, fence])
def test_closed_stream_is_reopened_and_help_is_left_to_the_full_command_line(guard) -> None:
    """A socket or the term file would otherwise get the stream's descriptor."""
    stdin = os.dup(0)
    os.close(0)
    try:
        assert guard.main(["--help"]) is None
        assert Path("/proc/self/fd/0").readlink() == Path(os.devnull)
    finally:
        os.dup2(stdin, 0)
        os.close(stdin)


@pytest.mark.parametrize(
    ("options", "target"),
    [
        ((), b"/default/guard "),
        (("reports", "--stop-on-drain"), b"/reports/guard?stop-on-drain "),
        (SERVICE, b"/default/guard?stop-on-drain&service=worker "),
    ],
)
def test_guard_names_the_election_and_whether_a_drain_stops_the_command(
    leader_run, clock, agent, options, target
):
    """A drain always stops a service."""
    leader_run.signal_at(1)
    leader_run.on_stop_request = lambda: None
    clock.at(2, leader_run.end, 3 << 8)
    assert (leader_run(*options), leader_run.messages) == ((2, 3), [])
    assert target in agent.guards[0].request


@pytest.mark.parametrize("is_terminal", [False, True])
def test_service_reads_from_dev_null_instead_of_a_terminal(
    leader_run, kernel, monkeypatch, is_terminal
) -> None:
    """Reading would suspend it. Any other input is kept."""
    kernel.has_terminal = is_terminal
    monkeypatch.setattr(run, "os", kernel)
    leader_run.signal_at(1)
    leader_run(*SERVICE)
    assert kernel.redirections == ({0: os.devnull} if is_terminal else {})


# A command that runs once for each leadership.


def test_follower_exits_75_at_its_timeout_and_says_why(leader_run, agent) -> None:
    """The command never starts."""
    agent.term = 0
    assert (leader_run("--timeout", "3s"), leader_run.starts) == ((3, STOPPED), [])
    assert leader_run.messages == [
        "the command was not started: this node does not lead default; nobody does"
    ]


@pytest.mark.parametrize("options", [(), SERVICE])
def test_unknown_election_exits_2_at_once(leader_run, agent, options) -> None:
    """It is probably a typing error."""
    agent.has_election, agent.registration_response = False, response(404, error="no such election")
    assert leader_run(*options) == (0, WRONG_USAGE)


def test_stopped_command_exits_75_and_says_why(leader_run, clock) -> None:
    """Its own exit code would look like a failure."""
    clock.at(1, leader_run.end, *HANDED_OVER)
    assert leader_run() == (1, STOPPED)
    assert leader_run.messages == [f"the command was stopped: {REASON_HANDOVER}"]


def test_forever_starts_the_command_in_each_leadership_until_it_exits_by_itself(
    leader_run, clock, agent
) -> None:
    """Once it has run, it also waits while a reload has removed its election."""
    clock.set_at(1, agent, has_election=False)
    clock.at(1, leader_run.end, *HANDED_OVER)
    clock.set_at(1.95, agent, has_election=True)
    clock.at(3, leader_run.end, 3 << 8)
    assert (leader_run("--forever"), leader_run.starts) == ((3, 3), [0, 2])


def test_forever_ends_if_a_signal_coincides_with_a_stop(leader_run, clock) -> None:
    """A shutdown signals `leader run` and makes the agent hand over."""
    leader_run.signal_at(1)
    clock.at(2, leader_run.end, *HANDED_OVER)
    assert leader_run("--forever") == (2, STOPPED)


# A service that waits.


def test_follower_asks_every_30_s_and_starts_its_service_when_the_agent_announces_a_leadership(
    leader_run, clock, agent
) -> None:
    """A reload signal is dropped meanwhile. The registration ends with the process."""
    agent.term = 0
    leader_run.signal_at(60, signal.SIGHUP)
    clock.at(75, agent.gain_leadership)
    leader_run.signal_at(80)
    assert (leader_run(*SERVICE), leader_run.starts, leader_run.messages) == ((80, 0), [75], [])
    assert sorted(set(agent.queries)) == [0, 30, 60, 75]
    assert [b'"running"' in each.request for each in agent.registrations] == [False, True]
    assert not agent.registrations[-1].is_open


def test_waiting_service_exits_0_at_a_signal_but_leaves_an_ignored_one_alone(leader_run, agent) -> None:
    """A shell ignores SIGINT for a command in the background."""
    agent.term = 0
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    leader_run.signal_at(1, signal.SIGINT)
    leader_run.signal_at(2, signal.SIGQUIT)
    assert (leader_run(*SERVICE), leader_run.starts) == ((2, 0), [])


def test_signal_before_the_first_attempt_prevents_the_start(leader_run, agent) -> None:
    """The service does not even query the agent."""
    leader_run.signal_at(0)
    assert (leader_run(*SERVICE), leader_run.starts, agent.queries) == ((0, 0), [], [])


def test_follower_rejects_a_grace_period_that_would_fail_at_the_failover(leader_run, agent) -> None:
    """The registration names the lease."""
    agent.term = 0
    assert leader_run(*SERVICE, "--grace", "6s") == (0, WRONG_USAGE)


def test_refused_service_exits_1_with_the_agents_reason(leader_run, agent) -> None:
    """This node leads."""
    agent.registration_response = response(403, error="this user may not run jobs")
    assert (leader_run(*SERVICE), leader_run.starts) == ((0, 1), [])
    assert leader_run.messages == ["this user may not run jobs"]


def test_service_starts_if_the_agent_is_unable_to_register_it(leader_run, agent) -> None:
    """The agent's service failover may be down. The lease is then known only from the guard."""
    agent.registration_response = response(503, error="the feature is down")
    leader_run.signal_at(1)
    assert (leader_run(*SERVICE, "--grace", "1s"), leader_run.starts) == ((1, 0), [0])


def test_unregistered_follower_asks_twice_a_second(leader_run, clock, agent) -> None:
    """The agent will not announce a leadership."""
    agent.term, agent.registration_response = 0, response(503, error="the feature is down")
    clock.set_at(2.2, agent, term=8)
    leader_run.signal_at(3)
    assert (leader_run(*SERVICE), leader_run.starts) == ((3, 0), [2.5])


def test_service_does_not_start_before_the_agent_has_responded(leader_run, agent) -> None:
    """It holds no guard meanwhile, which would delay a hand-over."""
    agent.registration_response = b""
    leader_run.signal_at(5)
    assert (leader_run(*SERVICE), leader_run.starts, agent.has_guard) == ((5, 0), [], False)
    assert leader_run.messages == ["waiting to start: the agent has not accepted the service yet"]


@pytest.mark.parametrize(("released_s", "start_s", "reports"), [(2.2, 2.5, 0), (2.7, 3, 1), (20.2, 20.5, 1)])
def test_service_waits_for_another_copy_and_says_so_once_after_2_s(
    leader_run, clock, path, released_s, start_s, reports
) -> None:
    """Its own lock lasts exactly as long as its command."""
    other, was_free = ServiceLock(str(path), "default", "worker"), []
    assert other.try_acquire()
    clock.at(released_s, other.release)
    clock.at(25, lambda: was_free.append(other.try_acquire()))
    leader_run.signal_at(30)
    assert (leader_run(*SERVICE), leader_run.starts) == ((30, 0), [start_s])
    assert leader_run.messages == ["waiting to start: another copy is running on this node"] * reports
    assert (was_free, other.try_acquire()) == ([False], True)
    other.release()


def test_only_each_long_outage_of_the_agent_is_reported(leader_run, clock, agent) -> None:
    """A restart is routine, however long the service has waited before. It registers again within 1 s."""
    agent.term = 0
    for seconds, down_s in ((10, 1.2), (20, 4.7), (30, 4.7)):
        clock.at(seconds, agent.restart, down_s)
    leader_run.signal_at(40)
    leader_run(*SERVICE)
    assert [message[:34] for message in leader_run.messages] == ["waiting to start: no agent listens"] * 2
    assert [each.seconds for each in agent.registrations] == [0, 12, 25, 35]


@pytest.mark.parametrize("has_run", [False, True])
def test_service_waits_while_a_reload_has_removed_its_election(leader_run, clock, agent, has_run) -> None:
    """A registration or a start has shown that the name is right."""
    if has_run:
        agent.registration_response = response(503, error="the feature is down")
        clock.at(1, leader_run.end, *HANDED_OVER)
    else:
        agent.term = 0
    clock.set_at(1, agent, has_election=False)
    clock.set_at(40.2, agent, has_election=True, term=8)
    leader_run.signal_at(50)
    assert (leader_run(*SERVICE), leader_run.starts[-1]) == ((50, 0), 40.5)


# A service whose command ends.


def test_crashing_service_backs_off_until_a_new_leadership(leader_run, clock, agent) -> None:
    """The third exit marks it as failing. A signal ends the backoff too."""
    leader_run.on_start = lambda: leader_run.end(3 << 8)
    clock.at(10, agent.gain_leadership)
    leader_run.signal_at(12)
    assert (leader_run(*SERVICE), leader_run.starts) == ((12, 0), [0, 1, 3, 7, 10])
    failing = "; the service is failing on this node"
    assert leader_run.messages == [
        f"the command exited with 3, and starts again in {delay_s} s{failing * (delay_s > 2)}"
        for delay_s in (1, 2, 4, 8, 16)
    ]


def test_service_that_leader_stops_starts_again_after_a_second_and_never_fails(leader_run) -> None:
    """That is no early exit."""
    leader_run.on_start = lambda: leader_run.end(*HANDED_OVER)
    leader_run.signal_at(3.5)
    assert (leader_run(*SERVICE), leader_run.starts) == ((3.5, 0), [0, 1, 2, 3])
    assert leader_run.messages == [f"the command was stopped: {REASON_HANDOVER}"] * 4


@pytest.mark.parametrize(
    ("code", "reports", "ending"),
    [
        (0, "leftovers\n", "stopped: if it forks, use its foreground option"),
        (127, "leftovers\nkilled\n", "killed: if it forks, use its foreground option"),
        (128, "leftovers\n", "stopped"),
    ],
)
def test_processes_that_a_service_left_behind_are_reported(leader_run, clock, code, reports, ending) -> None:
    """A daemon that died of a signal has not forked into the background."""
    clock.at(1, leader_run.end, code << 8, "", reports)
    leader_run.signal_at(1.5)
    leader_run(*SERVICE)
    beginning = f"the command exited with {code}, and starts again in 1 s"
    assert leader_run.messages == [f"{beginning}; processes that it left behind were {ending}"]


@pytest.mark.parametrize(
    ("status", "reports", "code", "messages"),
    [
        (signal.SIGTERM, "", 0, []),
        (143 << 8, "", 0, []),
        (3 << 8, "", 3, []),
        (0, "killed\n", STOPPED, [f"the command was killed: {REASON_SIGNAL}"]),
    ],
)
def test_exit_code_after_a_signal_is_0_unless_the_stop_went_wrong(
    leader_run, status, reports, code, messages
):
    """Otherwise systemd would mark each stopped unit as failed."""
    leader_run.on_stop_request = lambda: leader_run.end(status, REASON_SIGNAL, reports)
    leader_run.signal_at(1)
    assert (leader_run(*SERVICE), leader_run.messages) == ((1, code), messages)


@pytest.mark.parametrize(
    ("reports", "signal_s", "starts"),
    [("killed\n", 20, [0, 11.5]), ("killed\n", 5, [0]), ("", 20, [0, 2])],
)
def test_restart_waits_for_the_survivor_of_a_kill(leader_run, clock, kernel, reports, signal_s, starts):
    """A signal ends that wait. Without a kill, the child is unrelated to the command."""
    clock.at(0.5, lambda: clock.at(10.2, kernel.exit, kernel.start("survivor")))
    clock.at(1, leader_run.end, *HANDED_OVER, reports)
    leader_run.signal_at(signal_s)
    code = 0 if len(starts) == 2 else STOPPED
    assert (leader_run(*SERVICE), leader_run.starts) == ((signal_s, code), starts)
