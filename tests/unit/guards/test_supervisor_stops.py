"""When the supervisor of a job or a service sends which signal to which process, in virtual time.

The lease is 10 s, so the agent is queried every second. The grace period is 3 s.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress

import pytest

from leader.api.lease_policy import (
    NEVER_NS,
    REASON_DRAIN,
    REASON_HANDOVER,
    REASON_NOT_LEADER,
    REASON_TIME_LIMIT,
    REASON_UNCONFIRMED,
    JobStopPolicy,
)
from leader.base.durations import SECOND_NS
from leader.guards.lease import JobLeadershipClient, try_to_lead
from leader.guards.processes import JobCommand
from leader.guards.service_supervisor import REASON_SIGNAL, ServiceSupervisor
from leader.guards.supervisor import REASON_STOP_REQUEST, REASON_SURVIVOR, JobSupervisor
from tests.unit.guards.virtual_agent import GUARDING, LEASE_MS, json_line, response
from tests.unit.guards.virtual_clock import at_ns
from tests.unit.guards.virtual_kernel import GuardExitError

FOREVER = 5000
TERMINATED, KILLED = -signal.SIGTERM, -signal.SIGKILL


class Supervision:
    """Plays the foreground process of one supervisor. Its command is `main`."""

    def __init__(self, clock, kernel) -> None:
        self._clock, self._kernel = clock, kernel
        self.main = kernel.start("main")
        kernel.on_fork = lambda: self.main.pid
        self._control, self._stop = os.pipe()
        self._reports, self._report = os.pipe()
        self._supervisor = None
        self.lease = JobLeadershipClient("agent.sock", "default", grace_ms=3000)
        self.policy = None
        self.reports: list[str] = []
        self.deadlines: list[float] = []
        """The deadlines that the supervisor has reported, in seconds."""

    def without_lease(self, time_limit_s: float | None = None) -> None:
        """Supervise as for `leader once`."""
        self.lease, self.policy = None, JobStopPolicy(at_ns(0), NEVER_NS, grace_ns=3 * SECOND_NS, margin_ns=0)
        if time_limit_s is not None:
            self.policy.ends_by_ns = at_ns(time_limit_s)

    def request_stop(self) -> None:
        os.write(self._stop, b"\n")

    def die(self) -> None:
        os.dup2(self._reports, self._stop)  # closes the pipe, and leaves a descriptor for `close`

    def report_would_block(self) -> bool:
        return os.get_blocking(self._report)

    def run(self, supervisor_class=JobSupervisor) -> tuple[float, int, str]:
        """Return when the supervisor has exited, the command's exit code, and the reason for its stop."""
        if self.lease:
            try_to_lead(self.lease, retry_unknown=False)
            self.policy = self.lease.create_policy(LEASE_MS)
        self._supervisor = supervisor_class(self.policy, self.lease)
        command = JobCommand("leader run", ("main",), {}, None)
        with pytest.raises(GuardExitError, match="0"):
            self._supervisor.run(command, frozenset(), control=self._control, report=self._report)
        started, *lines, ended = os.read(self._reports, 65536).decode().splitlines()
        assert started == f"started {self.main.pid}"
        self.reports = [line for line in lines if not line.startswith("sure")]
        self.deadlines = [(int(line[5:]) - at_ns(0)) / SECOND_NS for line in lines if line.startswith("sure")]
        _, status, _, reason = ended.split(" ", 3)
        return self._clock.seconds, os.waitstatus_to_exitcode(int(status)), reason

    def close(self) -> None:
        signal.set_wakeup_fd(-1)
        wakeup_pipe = self._supervisor._wakeup_pipe if self._supervisor else ()
        for descriptor in (self._control, self._stop, self._reports, self._report, *wakeup_pipe):
            with suppress(OSError):
                os.close(descriptor)


@pytest.fixture
def job(clock, agent, kernel) -> Iterator[Supervision]:  # noqa: ARG001
    """Provide a command that is about to be supervised on a leader."""
    supervision = Supervision(clock, kernel)
    yield supervision
    supervision.close()


# A job that ends by itself.


def test_job_runs_while_the_lease_is_renewed_and_each_deadline_is_reported(job, clock, agent, kernel) -> None:
    """The guard is closed at the end, so that a hand-over need not wait for the foreground process."""
    clock.at(3.5, kernel.exit, job.main, 3)
    assert job.run() == (3.5, 3, "")
    assert (job.deadlines, job.reports, kernel.events) == ([10, 11, 12, 13], [], [])
    assert not agent.has_guard


def test_background_process_is_stopped_when_a_job_under_a_lease_exits(job, clock, kernel) -> None:
    """It would otherwise outlast the leadership. Its status is not taken for the command's."""
    kernel.start("background", job.main, stop_s=FOREVER)
    clock.at(1, kernel.exit, job.main, 3)
    assert job.run() == (4, 3, "")
    assert (kernel.events, job.reports) == (["1 SIGTERM background", "4 SIGKILL background"], ["killed"])


def test_background_process_outlives_a_job_without_a_lease(job, clock, kernel) -> None:
    """Cron would leave it alone too."""
    job.without_lease()
    kernel.start("background", job.main)
    clock.at(1, kernel.exit, job.main)
    assert (job.run(), kernel.events) == ((1, 0, ""), [])


def test_only_a_suspension_of_the_main_process_is_reported(job, clock, kernel) -> None:
    """An orphan's suspension or exit, and the main process's SIGCONT, change nothing."""
    orphan = kernel.start("orphan")
    clock.at(1, kernel.suspend, orphan, signal.SIGSTOP)
    clock.at(2, kernel.suspend, job.main, signal.SIGTTIN)
    clock.at(3, kernel.kill, job.main.pid, signal.SIGCONT)
    clock.at(4, kernel.exit, orphan, 1)
    clock.at(5, kernel.exit, job.main)
    assert job.run() == (5, 0, "")
    assert job.reports == [f"stopped {signal.SIGTTIN:d}"]


def test_supervisor_ignores_the_signals_of_a_shutdown(job, clock, kernel, uncaught_signals) -> None:
    """Nothing would stop the job without it. It also unblocks SIGCHLD, or it would miss the exit."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGCHLD})
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGTTOU):
        clock.at(1, signal.raise_signal, number)
    clock.at(1.5, kernel.exit, job.main)
    assert (job.run(), uncaught_signals) == ((1.5, 0, ""), [])


def test_supervisor_leaves_the_callers_group_and_streams(job, clock, kernel) -> None:
    """Ctrl-Z must not suspend it, and a reader must get EOF when the job closes its output."""
    clock.at(1, kernel.exit, job.main)
    job.run()
    assert (kernel.has_own_group, kernel.redirections) == (True, {0: os.devnull, 1: os.devnull})


def test_only_the_last_report_waits_for_a_stalled_foreground_process(job, clock, kernel) -> None:
    """Any earlier wait could delay the kill, but the result must not be dropped."""
    clock.at(1, lambda: kernel.log(f"would block: {job.report_would_block()}"))
    clock.at(2, kernel.exit, job.main)
    job.run()
    assert (kernel.events, job.report_would_block()) == (["1 would block: False"], True)


# Stops with a deadline.


def test_handover_signals_each_process_once_and_kills_the_rest_after_the_grace_period(
    job, clock, agent, kernel
) -> None:
    """A process that has left the group is found too, and a suspended one is continued to get its signal."""
    job.main.stop_s = 1
    kernel.suspend(kernel.start("suspended", job.main))
    kernel.start("detached", job.main, group=1, stop_s=FOREVER)
    clock.at(2, agent.tell_guard, "ends")
    clock.at(4.9, lambda: kernel.log(f"has guard: {agent.has_guard}"))
    assert job.run() == (5, 0, REASON_HANDOVER)
    assert kernel.events == [
        *("2 SIGTERM main", "2 SIGTERM detached", "2 SIGCONT suspended", "2 SIGTERM suspended"),
        *("4.9 has guard: True", "5 SIGKILL detached"),
    ]


def test_stop_event_that_arrives_with_the_greeting_stops_the_job(job, agent) -> None:
    """The agent sends it only once."""
    agent.guard_response += json_line(event="ends")
    assert job.run() == (0, TERMINATED, REASON_HANDOVER)


@pytest.mark.parametrize("fault", [{"is_hung": True}, {"term": 0}, {"has_election": False}], ids=str)
def test_job_is_killed_before_a_lease_that_is_not_renewed_expires(job, clock, agent, kernel, fault) -> None:
    """The last renewal, at 1 s, lasts until 11 s."""
    job.main.stop_s = FOREVER
    clock.set_at(1.5, agent, **fault)
    assert job.run() == (10.8, KILLED, REASON_UNCONFIRMED)
    assert kernel.events[-1] == "10.8 SIGKILL main"
    assert kernel.events[:-1] in (["8 SIGTERM main"], ["9 SIGTERM main"])  # a last query may time out


def test_job_is_stopped_when_the_node_leads_with_another_term(job, clock, agent) -> None:
    """Another node may have led in between."""
    clock.set_at(1.5, agent, term=8)
    assert job.run() == (2, TERMINATED, "this node leads with term 8 now")


def test_job_survives_a_restart_of_the_agent_and_registers_as_running(job, clock, agent, kernel) -> None:
    """A draining agent accepts only such a guard."""
    clock.at(1.5, agent.restart, 0.95)
    clock.at(20, kernel.exit, job.main)
    assert job.run() == (20, 0, "")
    assert [(guard.seconds, b"?claimed" in guard.request) for guard in agent.guards] == [
        (0, False),
        (2.5, True),
    ]


def test_stop_event_in_the_greeting_of_a_restarted_agent_stops_the_job(job, clock, agent) -> None:
    """It wakes no poll."""
    clock.set_at(1, agent, guard_response=GUARDING + json_line(event="ends"))
    clock.at(1.5, agent.restart, 0.05)
    assert job.run() == (1.6, TERMINATED, REASON_HANDOVER)


def test_job_is_stopped_at_once_if_a_restarted_agent_neither_leads_nor_guards(job, clock, agent) -> None:
    """No hand-over waits for the job, so another node may lead before the deadline."""
    clock.set_at(1.2, agent, has_election=False, guard_response=response(404, error="no such election"))
    clock.at(1.5, agent.restart, 0)
    assert job.run() == (1.6, TERMINATED, REASON_NOT_LEADER)


@pytest.mark.parametrize(
    ("time_limit_s", "reason", "deadlines"),
    [(60, REASON_STOP_REQUEST, [63, 5]), (1, REASON_TIME_LIMIT, [4])],
)
def test_stop_request_starts_the_grace_period_unless_it_has_begun(
    job, clock, kernel, time_limit_s, reason, deadlines
) -> None:
    """The foreground process learns the earlier deadline, in case the supervisor hangs."""
    job.without_lease(time_limit_s)
    job.main.stop_s = FOREVER
    clock.at(2, job.request_stop)
    assert job.run() == (deadlines[-1], KILLED, reason)
    assert job.deadlines == deadlines
    assert kernel.events == [f"{deadlines[-1] - 3} SIGTERM main", f"{deadlines[-1]} SIGKILL main"]


def test_job_is_killed_when_the_foreground_process_dies(job, clock, kernel) -> None:
    """Its caller takes the job for ended, and may start it again."""
    clock.at(1.5, job.die)
    assert (job.run(), kernel.events) == ((1.5, KILLED, ""), ["1.5 SIGKILL main"])


def test_supervisor_gives_up_on_a_process_of_another_user_and_says_so(job, clock, agent) -> None:
    """It tries to kill it for 5 s."""
    job.main.is_foreign = True
    clock.at(1, agent.tell_guard, "ends")
    assert job.run() == (9, KILLED, f"{REASON_HANDOVER}; {REASON_SURVIVOR}")


# Slow stops of a job.


def test_drain_signals_once_and_lets_the_job_take_its_time(job, clock, agent, kernel) -> None:
    """Whatever the main process then leaves behind gets only the grace period."""
    job.main.stop_s = 30
    kernel.start("child", job.main, stop_s=FOREVER)
    clock.at(1, agent.tell_guard, "drain")
    clock.at(2, agent.tell_guard, "drain")
    assert job.run() == (34, 0, REASON_DRAIN)
    assert kernel.events == ["1 SIGTERM main", "1 SIGTERM child", "34 SIGKILL child"]


def test_drain_continues_for_the_children_of_a_script_that_died_of_its_signal(
    job, clock, agent, kernel
) -> None:
    """The daemon is in the middle of a task."""
    kernel.start("daemon", job.main, stop_s=30)
    clock.at(1, agent.tell_guard, "drain")
    assert job.run() == (31, TERMINATED, REASON_DRAIN)


def test_script_that_somebody_else_terminates_leaves_its_children_only_the_grace_period(
    job, clock, kernel
) -> None:
    """That is an exit like any other."""
    kernel.start("daemon", job.main, stop_s=30)
    clock.at(1, kernel.exit, job.main, TERMINATED)
    assert job.run() == (4, TERMINATED, "")


def test_drain_during_the_grace_period_is_not_reported_as_the_reason(job, clock, agent, kernel) -> None:
    """The job has ended by itself, so its exit code counts."""
    kernel.start("background", job.main, stop_s=2)
    clock.at(1, kernel.exit, job.main, 3)
    clock.at(2, agent.tell_guard, "drain")
    assert job.run() == (3, 3, "")


def test_drain_signals_the_reader_of_a_pipe_after_its_writer_has_ended(job, clock, agent, kernel) -> None:
    """The signal also goes to the process that the reader has started meanwhile."""
    worker = kernel.start("worker", job.main, stop_s=10.5)
    kernel.suspend(worker)
    tee = kernel.start("tee", job.main, writer=worker)
    clock.at(1, agent.tell_guard, "drain")
    clock.at(5, kernel.start, "gzip", tee)
    assert job.run() == (13, TERMINATED, REASON_DRAIN)
    assert kernel.events == [
        *("1 SIGTERM main", "1 SIGCONT worker", "1 SIGTERM worker", "13 SIGTERM tee", "13 SIGTERM gzip")
    ]


@pytest.mark.parametrize("supervisor_class", [JobSupervisor, ServiceSupervisor])
def test_handover_during_a_drain_signals_the_waiting_reader_and_nobody_twice(
    job, clock, agent, kernel, supervisor_class
) -> None:
    """SIGKILL must not be the reader's first signal."""
    worker = kernel.start("worker", job.main, stop_s=FOREVER)
    kernel.start("tee", job.main, writer=worker)
    clock.at(1, agent.tell_guard, "drain")
    clock.at(5.5, agent.tell_guard, "ends")
    assert job.run(supervisor_class) == (8.5, TERMINATED, REASON_HANDOVER)
    assert kernel.events == ["1 SIGTERM main", "1 SIGTERM worker", "5.5 SIGTERM tee", "8.5 SIGKILL worker"]


@pytest.mark.parametrize("supervisor_class", [JobSupervisor, ServiceSupervisor])
def test_handover_signals_all_of_a_pipeline_at_once(job, clock, agent, kernel, supervisor_class) -> None:
    """The grace period is too short to wait for the writer."""
    worker = kernel.start("worker", job.main, stop_s=2)
    kernel.start("tee", job.main, writer=worker)
    clock.at(1, agent.tell_guard, "ends")
    assert job.run(supervisor_class) == (3, TERMINATED, REASON_HANDOVER)
    assert kernel.events == ["1 SIGTERM main", "1 SIGTERM worker", "1 SIGTERM tee"]


# Services.


def test_service_that_exits_without_leftovers_reports_none(job, clock, kernel) -> None:
    """An unrelated orphan's exit before that is no end of the service."""
    clock.at(1, kernel.exit, kernel.start("orphan"), TERMINATED)
    clock.at(2, kernel.exit, job.main, 3)
    assert job.run(ServiceSupervisor) == (2, 3, "")
    assert (kernel.events, job.reports) == ([], [])


def test_stop_of_a_service_signals_its_main_process_first_and_the_others_after_its_exit(
    job, clock, agent, kernel
) -> None:
    """A daemon stops its own workers. A second request or a drain changes neither signals nor reason."""
    job.main.stop_s = 30
    worker = kernel.start("worker", job.main, stop_s=FOREVER)
    kernel.start("helper", worker)
    clock.at(1, job.request_stop)
    clock.at(2, job.request_stop)
    clock.at(3, agent.tell_guard, "drain")
    assert job.run(ServiceSupervisor) == (34, 0, REASON_SIGNAL)
    assert kernel.events == ["1 SIGTERM main", "31 SIGTERM worker", "31 SIGTERM helper", "34 SIGKILL worker"]
    assert job.reports == ["leftovers", "killed"]


@pytest.mark.parametrize("is_stopped", [False, True])
def test_leftovers_of_a_service_are_signalled_through_their_group(job, clock, kernel, is_stopped) -> None:
    """That also reaches a process whose parent is not the supervisor's descendant."""
    kernel.start("worker", job.main)
    kernel.start("stray", job.main).parent = 1
    job.main.stop_s = FOREVER
    if is_stopped:
        clock.at(0.5, job.request_stop)
    clock.at(1, kernel.exit, job.main, 1)
    assert job.run(ServiceSupervisor)[:2] == (1, 1)
    assert kernel.events[is_stopped:] == ["1 SIGTERM worker", "1 SIGTERM stray"]


@pytest.mark.parametrize("is_drain", [False, True])
def test_slow_stop_passes_through_nested_scripts_to_the_daemon(job, clock, agent, kernel, is_drain) -> None:
    """Its worker is signalled only after its exit. A drain names the process that it waits for."""
    daemon = kernel.start("daemon", kernel.start("script", job.main), stop_s=30)
    kernel.start("worker", daemon, stop_s=FOREVER)
    clock.at(1, *((agent.tell_guard, "drain") if is_drain else (job.request_stop,)))
    assert job.run(ServiceSupervisor) == (34, TERMINATED, REASON_DRAIN if is_drain else REASON_SIGNAL)
    assert kernel.events == [
        *("1 SIGTERM main", "1 SIGTERM script", "1 SIGTERM daemon", "31 SIGTERM worker", "34 SIGKILL worker")
    ]
    assert job.reports == ["leftovers", *(["awaits script", "awaits daemon"] if is_drain else []), "killed"]


def test_slow_stop_waits_for_every_orphan_and_signals_none_twice(job, clock, agent, kernel) -> None:
    """The worker of a daemon that has finished is signalled, but not awaited."""
    first = kernel.start("first", job.main, stop_s=10)
    kernel.start("worker", first, stop_s=FOREVER)
    kernel.start("second", job.main, stop_s=20)
    kernel.start("helper", first)
    clock.at(1, agent.tell_guard, "drain")
    assert job.run(ServiceSupervisor) == (24, TERMINATED, REASON_DRAIN)
    assert kernel.events == [
        *("1 SIGTERM main", "1 SIGTERM first", "1 SIGTERM second"),
        *("11 SIGTERM worker", "11 SIGTERM helper", "24 SIGKILL worker"),
    ]
    assert job.reports == ["leftovers", "awaits first", "awaits second", "killed"]


def test_drain_of_a_service_signals_a_log_program_last_and_names_its_writer(
    job, clock, agent, kernel
) -> None:
    """The log program stops its own child."""
    log = kernel.start("log", job.main, stop_s=1)
    log.writer = kernel.start("daemon", job.main, stop_s=10.5)
    kernel.start("gzip", log)
    clock.at(1, agent.tell_guard, "drain")
    assert job.run(ServiceSupervisor) == (14, TERMINATED, REASON_DRAIN)
    assert kernel.events == ["1 SIGTERM main", "1 SIGTERM daemon", "13 SIGTERM log", "14 SIGTERM gzip"]
    assert job.reports == ["leftovers", "awaits daemon", "awaits log"]


def test_drain_signals_each_generation_of_writers_that_a_log_program_waits_for(
    job, clock, agent, kernel
) -> None:
    """They are not awaited themselves, so the drain would never end without their signal."""
    log = kernel.start("log", job.main)
    daemon = kernel.start("daemon", job.main, stop_s=2)
    worker = kernel.start("worker", daemon, stop_s=2)
    log.writer = kernel.start("helper", worker, stop_s=2.5)
    clock.at(1, agent.tell_guard, "drain")
    clock.at(1.5, lambda: clock.after(0.2, kernel.exit, kernel.start("unrelated")))
    assert job.run(ServiceSupervisor) == (9, TERMINATED, REASON_DRAIN)
    assert kernel.events == [
        *("1 SIGTERM main", "1 SIGTERM daemon", "3 SIGTERM worker", "5 SIGTERM helper", "9 SIGTERM log")
    ]
    assert job.reports == ["leftovers", "awaits daemon", "awaits worker", "awaits helper", "awaits log"]


def test_unawaited_writer_that_dies_of_its_signal_does_not_prolong_a_drain(job, clock, agent, kernel) -> None:
    """The daemon has finished, so only the log program is awaited, and not that writer's child."""
    log = kernel.start("log", job.main)
    worker = kernel.start("worker", kernel.start("daemon", job.main, stop_s=2))
    log.writer = kernel.start("helper", worker, stop_s=FOREVER)
    clock.at(1, agent.tell_guard, "drain")
    clock.at(5, kernel.exit, log)
    assert job.run(ServiceSupervisor) == (8, TERMINATED, REASON_DRAIN)


def test_script_that_dies_during_the_grace_period_passes_the_signal_to_its_whole_pipeline(
    job, clock, agent, kernel
) -> None:
    """After a hand-over has overtaken the drain, no time is left to defer the reader."""
    job.main.stop_s = FOREVER
    kernel.start("tee", job.main, writer=kernel.start("worker", job.main, stop_s=1))
    clock.at(1, agent.tell_guard, "drain")
    clock.at(2, agent.tell_guard, "ends")
    clock.at(3, kernel.exit, job.main, TERMINATED)
    assert job.run(ServiceSupervisor) == (4, TERMINATED, REASON_HANDOVER)
    assert sorted(kernel.events) == ["1 SIGTERM main", "3 SIGTERM tee", "3 SIGTERM worker"]
