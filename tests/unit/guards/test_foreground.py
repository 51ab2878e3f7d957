"""The foreground process of a job or a service, with a scripted supervisor, in virtual time."""

import errno
import signal
from collections.abc import Callable
from contextlib import closing

import pytest

from leader.api.lease_policy import NEVER_NS, REASON_HANDOVER, JobStopPolicy
from leader.guards.foreground import (
    REASON_SUPERVISOR_HUNG,
    REASON_SUPERVISOR_KILLED,
    ForegroundJobRunner,
    JobExitStatus,
)
from leader.guards.lease import JobLeadershipClient, try_to_lead
from leader.guards.restart_policy import ServiceRestartPolicy
from leader.guards.service_lock import ServiceLock
from leader.guards.service_registration import ServiceRegistration
from leader.guards.service_supervisor import ServiceRunner
from tests.unit.guards.virtual_clock import at_ns
from tests.unit.guards.virtual_kernel import GUARD_GROUP, SHELL_GROUP, ScriptedSupervisor

FLAGS = ("was_killed", "left_processes", "got_ctrl_c", "got_sigterm")


class Foreground:
    """Runs a job whose supervisor starts the command after 1 s. The lease ends at 10 s."""

    supervisor: ScriptedSupervisor
    runner: ForegroundJobRunner

    def __init__(self, clock, kernel) -> None:
        self._clock, self._kernel = clock, kernel
        self.policy = JobStopPolicy(at_ns(0), NEVER_NS, until_ns=at_ns(10))
        kernel.on_fork = self._fork

    def at(self, seconds: float, action: Callable, *arguments: object, **options: object) -> None:
        """Call a method of `ScriptedSupervisor` at this time."""
        self._clock.at(seconds, lambda: action(self.supervisor, *arguments, **options))

    def run(self, ignored=(), lease=None, *, starts: bool = True) -> JobExitStatus:
        self.runner = ForegroundJobRunner("leader run", frozenset(ignored), self.policy, lease)
        if starts:
            self.at(1, START, stop_s=1000)
        return self.runner.run(["job"], {})

    def _fork(self) -> int:
        self.supervisor = ScriptedSupervisor(self._kernel, self._clock)
        return self.supervisor.process.pid


START, REPORT, END = ScriptedSupervisor.start_job, ScriptedSupervisor.report, ScriptedSupervisor.end


@pytest.fixture
def job(clock, kernel) -> Foreground:
    """Provide a job that has not started yet."""
    return Foreground(clock, kernel)


def flags(result: JobExitStatus) -> set[str]:
    """Return the names of the result's flags that are set."""
    return {name for name in FLAGS if getattr(result, name)}


# The result.


def test_new_exit_status_has_no_flags() -> None:
    """Guards create one for a command that never started."""
    assert flags(JobExitStatus(0, "")) == set()


@pytest.mark.parametrize(("status", "code"), [(3 << 8, 3), (signal.SIGINT, 130)])
def test_result_has_the_exit_code_that_a_shell_reports(job, kernel, status, code) -> None:
    """Without a terminal, a death by SIGINT is no Ctrl-C. The supervisor has been reaped."""
    job.at(2, END, status)
    result = job.run()
    assert (result.exit_code, result.stop_reason, flags(result)) == (code, "", set())
    assert (job.runner.termination_requested, kernel.events, kernel.table) == (False, [], {})
    assert not job.runner.has_survivors()


@pytest.mark.parametrize(
    ("report", "flag", "verb"),
    [("killed", "was_killed", "killed"), ("leftovers", "left_processes", "stopped")],
)
def test_result_says_how_and_why_the_supervisor_stopped_the_job(job, report, flag, verb) -> None:
    """A report may arrive in pieces."""
    job.at(2, REPORT, report[:3])
    job.at(3, END, 0, REASON_HANDOVER, earlier=f"{report[3:]}\n")
    result = job.run()
    assert (flags(result), result.stop_reason.cause) == ({flag}, REASON_HANDOVER.cause)
    assert result.describe_stop() == f"the command was {verb}: {REASON_HANDOVER}"


# Failures of the supervisor.


@pytest.mark.parametrize(("renewals", "deadline_s"), [((), 10), ((15, 20), 20)])
def test_job_is_killed_at_the_last_deadline_that_a_hung_supervisor_has_reported(
    job, kernel, renewals, deadline_s
) -> None:
    """Another node may lead from then on."""
    for seconds in renewals:
        job.at(seconds - 6, REPORT, f"sure {at_ns(seconds)}\n")
    result = job.run()
    assert (result.exit_code, result.stop_reason, flags(result)) == (
        137,
        REASON_SUPERVISOR_HUNG,
        {"was_killed"},
    )
    assert sorted(kernel.events) == [f"{deadline_s} SIGKILL {name}" for name in ("job", "supervisor")]


def test_supervisor_that_hangs_before_the_start_is_not_awaited(job, clock, kernel) -> None:
    """There is no process group to kill yet."""
    assert job.run(starts=False).stop_reason == REASON_SUPERVISOR_HUNG
    assert job.runner.has_survivors()
    assert (clock.seconds, kernel.events) == (10, [])


def test_renewal_that_arrived_while_the_foreground_process_stalled_counts(job, clock, monkeypatch) -> None:
    """The stall begins just after a poll has returned nothing."""
    wait = clock.wait

    def stall_once(until_ns, is_ready):
        wait(until_ns, is_ready)
        if clock.seconds == 10:
            monkeypatch.setattr(clock, "wait", wait)
            job.at(10, REPORT, f"sure {at_ns(20)}\n")

    monkeypatch.setattr(clock, "wait", stall_once)
    job.at(15, END)
    assert job.run().stop_reason == ""


def test_renewal_that_arrived_during_a_stall_after_a_signal_counts(job, clock, kernel) -> None:
    """The stall begins before the deadline, while the signal is forwarded, and ends after it."""
    kernel.killpg = lambda *_: clock.wait(at_ns(12))
    clock.at(5, signal.raise_signal, signal.SIGWINCH)
    job.at(9, REPORT, f"sure {at_ns(20)}\n")
    job.at(15, END)
    assert job.run().stop_reason == ""


def test_guard_stays_open_until_the_job_of_a_killed_supervisor_is_gone(job, clock, agent, kernel) -> None:
    """A hand-over must wait for that kill."""
    lease = JobLeadershipClient("agent.sock", "default")
    try_to_lead(lease, retry_unknown=False)
    clock.watchers.append(lambda: agent.has_guard or kernel.log("no guard"))
    job.at(2, ScriptedSupervisor.exit)
    assert job.run(lease=lease).stop_reason == REASON_SUPERVISOR_KILLED
    assert (kernel.events, agent.has_guard) == (["2 SIGKILL job"], False)


def test_system_error_in_the_supervisor_kills_the_job_and_is_raised(job, kernel) -> None:
    """The caller explains it."""
    job.at(2, REPORT, f"failed {errno.EMFILE}\n")
    with pytest.raises(OSError, match="Too many open files"):
        job.run()
    assert sorted(kernel.events) == ["2 SIGKILL job", "2 SIGKILL supervisor"]


@pytest.mark.parametrize("has_unrelated_child", [False, True])
@pytest.mark.parametrize("survives", [False, True])
def test_survivors_are_the_commands_processes_once_the_supervisor_has_exited(
    job, clock, kernel, has_unrelated_child, survives
) -> None:
    """A child that the guard has inherited from its shell is none."""
    if has_unrelated_child:
        kernel.start("logger")
    job.at(2, REPORT, "ended 0  \n")
    if not survives:
        clock.at(3, lambda: kernel.exit(job.supervisor.job))
    job.at(4, ScriptedSupervisor.exit)
    job.run()
    assert (job.runner.has_survivors(), clock.seconds) == (survives, 4)
    kernel.exit(job.supervisor.job)
    assert not job.runner.has_survivors()


def test_survivor_that_proc_does_not_list_is_found(job, kernel, monkeypatch) -> None:
    """The mount option `hidepid` hides the processes of other users."""
    job.at(2, REPORT, "ended 0  \n")
    job.at(2, ScriptedSupervisor.exit)
    job.run()
    monkeypatch.setattr(kernel, "listdir", lambda _path: [])
    assert job.runner.has_survivors()


# Signals.


@pytest.mark.parametrize(
    ("name", "expected_flags"),
    [
        ("SIGTERM", {"got_sigterm"}),
        ("SIGINT", {"got_ctrl_c"}),
        ("SIGHUP", set()),
        ("SIGUSR1", set()),
    ],
)
@pytest.mark.parametrize("sent_s", [0.5, 2])
def test_signal_is_forwarded_once_and_no_earlier_than_the_start(
    job, clock, kernel, name, expected_flags, sent_s
) -> None:
    """The result remembers it, although another signal has followed."""
    clock.at(sent_s, signal.raise_signal, signal.Signals[name])
    clock.at(3, signal.raise_signal, signal.SIGWINCH)
    job.at(4, END)
    assert flags(job.run()) == expected_flags
    assert kernel.events == [f"{max(sent_s, 1)} {name} job", "3 SIGWINCH job"]
    assert job.runner.termination_requested == (name != "SIGUSR1")


def test_ignored_signal_is_not_caught_nor_is_ctrl_z_without_a_terminal(job, clock, kernel) -> None:
    """`nohup` ignores SIGHUP. A job's suspension is passed on only to a terminal's shell."""
    for number in (signal.SIGHUP, signal.SIGTSTP):
        signal.signal(number, signal.SIG_IGN)
        clock.at(2, signal.raise_signal, number)
    job.at(3, REPORT, f"stopped {signal.SIGSTOP}\n")
    job.at(4, END)
    job.run(ignored={signal.SIGHUP})
    assert kernel.events == []


# The terminal.


@pytest.fixture
def terminal_job(job, clock, kernel) -> Foreground:
    """Provide a job that has the terminal from its start."""
    kernel.has_terminal = True
    clock.at(1.5, lambda: setattr(kernel, "foreground_group", job.supervisor.job.pid))
    return job


def suspend(supervisor: ScriptedSupervisor, kernel, number: int) -> None:
    """Suspend the command, and report that."""
    kernel.suspend(supervisor.job, number)
    supervisor.report(f"stopped {number}\n")


@pytest.mark.parametrize(("status", "expected_flags"), [(0, set()), (signal.SIGINT, {"got_ctrl_c"})])
def test_terminal_is_taken_back_at_the_end_and_a_death_by_sigint_is_ctrl_c(
    terminal_job, clock, kernel, status, expected_flags
) -> None:
    """The key's signal goes to the job alone. A SIGTSTP for the guard is forwarded."""
    signal.signal(signal.SIGTSTP, signal.SIG_IGN)  # any handler would feed the guard's pipe
    clock.at(2, signal.raise_signal, signal.SIGTSTP)
    terminal_job.at(3, END, status)
    assert flags(terminal_job.run()) == expected_flags
    assert (kernel.events, kernel.descriptors) == (["2 SIGTSTP job", "3 terminal to guard"], set())


@pytest.mark.parametrize(
    ("group", "events"),
    [
        pytest.param(GUARD_GROUP, ["2 terminal to job", "2 SIGCONT job", "3 terminal to guard"], id="fg"),
        pytest.param(SHELL_GROUP, ["2 SIGCONT job"], id="bg"),
    ],
)
def test_ctrl_z_suspends_the_guard_and_only_fg_returns_the_terminal(
    terminal_job, kernel, group, events
) -> None:
    """After `bg`, the shell keeps it at the job's end too."""
    kernel.on_guard_suspended = lambda: setattr(kernel, "foreground_group", group)
    terminal_job.at(2, suspend, kernel, signal.SIGTSTP)
    terminal_job.at(3, END)
    terminal_job.run()
    assert kernel.events == ["2 terminal to guard", "2 SIGSTOP guard", *events]


@pytest.mark.parametrize(
    ("group", "number", "events"),
    [
        (GUARD_GROUP, signal.SIGTTIN, ["4 terminal to job", "4 SIGCONT job", "5 terminal to guard"]),
        (GUARD_GROUP, signal.SIGTSTP, ["4 SIGSTOP guard", "4 SIGCONT job"]),
        (SHELL_GROUP, signal.SIGTTIN, ["4 SIGSTOP guard", "4 SIGCONT job"]),
    ],
)
def test_background_job_that_reads_the_terminal_gets_it_only_after_fg(
    terminal_job, clock, kernel, group, number, events
) -> None:
    """`fg` gives the terminal to the guard without a signal. Any other suspension suspends the guard too."""
    kernel.on_guard_suspended = lambda: setattr(kernel, "foreground_group", SHELL_GROUP)
    terminal_job.at(2, suspend, kernel, signal.SIGTSTP)
    clock.set_at(3, kernel, foreground_group=group, events=[])
    terminal_job.at(4, suspend, kernel, number)
    terminal_job.at(5, END)
    terminal_job.run()
    assert kernel.events == events


def test_job_that_starts_in_the_background_never_gets_the_terminal(job, kernel) -> None:
    """The shell is reading from it."""
    kernel.has_terminal, kernel.foreground_group = True, SHELL_GROUP
    job.at(2, END, signal.SIGINT)
    assert (flags(job.run()), kernel.events, kernel.descriptors) == (set(), [], set())


# Services.


@pytest.fixture
def run_service(job, agent, path) -> Callable[[], JobExitStatus]:  # noqa: ARG001
    """Return a function that runs `job` as a registered service."""

    def run() -> JobExitStatus:
        lock = ServiceLock(str(path), "default", "worker")
        restarts = ServiceRestartPolicy("default", "worker")
        with closing(ServiceRegistration(str(path), restarts, lock)) as registration:
            lease = JobLeadershipClient(str(path), "default")
            job.runner = ServiceRunner("leader run", frozenset(), job.policy, lease, registration)
            job.at(1, START)
            return job.runner.run(["job"], {})

    return run


def test_signals_to_end_a_service_become_one_request_to_its_supervisor(
    job, run_service, clock, kernel
) -> None:
    """The command gets neither them nor the terminal."""
    kernel.has_terminal = True
    for seconds, number in ((2, signal.SIGINT), (3, signal.SIGTERM)):
        clock.at(seconds, signal.raise_signal, number)
    job.at(4, END)
    run_service()
    assert (kernel.events, job.runner.termination_requested) == (["2 stop request"], True)


def test_reload_signal_goes_only_to_a_services_running_main_process(job, run_service, clock, kernel) -> None:
    """It has no handler before its start, and its pid may be reused after its exit."""
    clock.at(1.5, lambda: kernel.start("worker", job.supervisor.job))
    job.at(3, REPORT, "leftovers\n")
    for seconds in (0.5, 2, 4):
        clock.at(seconds, signal.raise_signal, signal.SIGHUP)
    job.at(5, END)
    run_service()
    assert (kernel.events, job.runner.termination_requested) == (["2 SIGHUP job"], False)


def test_running_service_registers_again_after_a_restart_and_names_a_leftover(
    job, run_service, clock, agent
) -> None:
    """The foreground process wakes for the lost connection, and for each retry."""
    clock.at(2, agent.restart, 1.5)
    job.at(6, REPORT, "awaits celery (pid 812)\n")
    job.at(7, END)
    run_service()
    assert [registration.seconds for registration in agent.registrations] == [0, 4, 6]
    assert b'"leftover": "celery (pid 812)"' in agent.registrations[-1].request


def test_service_is_killed_at_its_deadline_although_its_registration_is_idle(run_service, clock) -> None:
    """The earlier of the two timeouts counts."""
    assert (run_service().stop_reason, clock.seconds) == (REASON_SUPERVISOR_HUNG, 10)
