"""The order in which the scheduler calls, hands over and stops. Its processes are scripted, in virtual time.

`tests/e2e/test_container_cron.py` has the real processes.
"""

import math
import resource
from contextlib import suppress
from signal import SIGHUP, SIGKILL, SIGTERM, SIGUSR1
from types import SimpleNamespace

import pytest

from leader.api.scheduler_call import DUE_VARIABLE
from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS, MINUTE_MS
from leader.base.paths import CATCH_UP_SUFFIX
from leader.base.replica import AGENT_STOP_SIGNAL
from leader.errors import ConfigurationError
from leader.jobs.crontab.container.output_pipe import CLOSED
from leader.jobs.crontab.container.scheduler_file import SchedulerCrontab, scheduler_file
from leader.jobs.scheduler import service
from tests.support.scheduler import parse_lines

PAY = "* * * * * LEADER_JOB=pay pay\n"
STOPPING = "stopping when the running jobs have ended; a second signal stops them"


class Process:
    """A process that exits at `exits_at`, or half a second after a signal that it does not ignore."""

    def __init__(self, replica, name, lasts_s=math.inf, code=0):
        self.replica, self.name, self.pid = replica, name, name
        self.exits_at, self.code = replica.now + lasts_s, code

    @property
    def returncode(self):
        return self.code if self.replica.now >= self.exits_at else None

    def poll(self):
        return self.returncode

    def wait(self):
        assert self.returncode is not None, "the wait would never end"
        return self.returncode

    def send_signal(self, number):
        if self.returncode is None:
            self.replica.note(f"{self.name} gets {number.name}")
            if number == SIGKILL:
                self.exits_at, self.code = self.replica.now, -SIGKILL
            elif number != SIGHUP and self.name not in self.replica.stubborn:
                self.exits_at = min(self.exits_at, self.replica.now + 0.5)

    def terminate(self):
        self.send_signal(SIGTERM)

    def kill(self):
        self.send_signal(SIGKILL)


class Call:
    """A `LoggedCall` whose guard has its decision after `claim_s`, and whose pipe outlasts it briefly."""

    def __init__(self, log, job, due_ms, settings, command):
        replica = log.replica
        if job in replica.broken:
            raise FileNotFoundError(2, "No such file or directory")
        self.job, self.due_ms, self.settings, self.command = job, due_ms, settings, command
        self.process = Process(replica, job or "launcher", replica.job_s)
        self.output = SimpleNamespace(has_waiting_message=replica.has_waiting_message)
        self._replica, self._decided_at = replica, replica.now + replica.claim_s
        replica.note(f"call {self.process.name}")
        replica.made.append(self)

    @property
    def is_running(self):
        return self.process.returncode is None

    @property
    def is_waiting(self):
        return self._replica.now < self._decided_at

    def send_signal(self, number):
        self._replica.signalled_groups.append((self.process.name, number))
        self.process.send_signal(number)

    def send_input(self, text):
        self.stdin = text


class Replica:
    """The scheduler's agent, log and monitor. Times are seconds since the first minute began."""

    def __init__(self, virtual_clock, directory):
        self.clock, self.socket = virtual_clock, str(directory / "leader.sock")
        virtual_clock.wall_step_ms = MINUTE_MS - clock.wall_ms() % MINUTE_MS - 2500
        self.minute_ms = clock.wall_ms() + 2500
        self.events, self.messages, self.made, self.calls, self.limited = [], [], [], [], []
        self.signals, self.stubborn, self.broken, self.stall_s = {}, set(), set(), {}
        self.job_s, self.claim_s, self.handover_s, self._drained_at = 1, 0, 1, math.inf
        self.pipe_s, self.has_waiting_message, self.signalled_groups, self.polls = 0.2, False, [], 0
        self.process = Process(self, "agent")
        self.output_pipe, self.agent_output = CLOSED, SimpleNamespace(descriptor=CLOSED)
        self.replica, self.format = self, SimpleNamespace(style="json")

    @property
    def now(self):
        return self.clock.elapsed_ns / 1e9 - 2.5

    def note(self, event):
        self.events.append((round(self.now, 1), event))

    def run(self, text=PAY, zone="UTC"):
        """Return the scheduler's exit code."""
        settings = {"LEADER_SOCKET": self.socket}
        crontab = SchedulerCrontab("/crontab", text, settings, zone, "app", 0o022, 1, "0")
        return service.Scheduler(crontab, parse_lines(text), clock.wall_ms(), self, None, self).run()

    # As the agent.

    def begin_handover(self):
        self.note("hand-over")
        self._drained_at = self.now + self.handover_s

    @property
    def is_drained(self):
        return self.now >= self._drained_at

    # As the log.

    def add_message(self, message, _level, _fields=None):
        self.messages.append(message)

    def finish(self):
        self.note("exit")

    # As the monitor.

    def poll(self, timeout_ms):
        assert self.now < 300, "the scheduler does not end"
        self.polls += 1
        until = min(self.now + max(timeout_ms, 1) / 1000, *self.signals, math.inf)
        with suppress(ValueError):
            until += self.stall_s.pop(min(at for at in self.stall_s if at <= until))
        self.clock.elapsed_ns += max(1, round((until - self.now) * 1000)) * MILLISECOND_NS
        self.calls = [call for call in self.calls if self.now < call.process.exits_at + self.pipe_s]
        return bytes(self.signals.pop(at) for at in sorted(self.signals) if at <= self.now)


@pytest.fixture
async def replica(virtual_clock, tmp_path, monkeypatch):
    """Provide a replica that starts 2.5 s before a minute."""
    replica = Replica(virtual_clock, tmp_path)
    monkeypatch.setattr(service, "CallMonitor", lambda *_: replica)
    monkeypatch.setattr(service, "LoggedCall", Call)
    monkeypatch.setattr(service, "scheduler_job_context", lambda _crontab, settings: settings)
    monkeypatch.setattr(service, "raise_limit", lambda: None)
    monkeypatch.setattr(resource, "prlimit", lambda pid, *_: replica.limited.append(pid))
    return replica


def stop_of_agent(at):
    """Return the events of a clean exit."""
    return [(at, "agent gets SIGRTMIN"), (at + 0.5, "exit")]


async def test_lines_are_called_as_each_minute_begins(replica):
    """The second line follows at once, and each gets the original limit of open files."""
    replica.signals = {70: SIGTERM}
    assert replica.run(f"{PAY}*/1 * * * * LEADER_JOB=mail cat%hello\n") == 0
    calls = [(0, "call pay"), (0, "call mail"), (60, "call pay"), (60, "call mail")]
    assert replica.events == [*calls, (70, "hand-over"), *stop_of_agent(71)]
    mail = replica.made[1]
    assert (mail.settings[DUE_VARIABLE], mail.stdin) == (str(replica.minute_ms), "hello\n")
    assert (replica.limited, replica.messages) == (["pay", "mail"] * 2, [STOPPING])


async def test_stop_hands_over_after_the_claim_and_lets_the_job_finish(replica):
    """The minute that begins meanwhile is not called."""
    replica.signals, replica.claim_s, replica.job_s = {1: SIGTERM}, 3, 65
    assert replica.run() == 0
    assert replica.events == [(0, "call pay"), (3, "hand-over"), *stop_of_agent(65.2)]


async def test_stop_makes_the_pending_calls_first(replica):
    """All other replicas may be stopping too."""
    replica.signals = {0.001: SIGTERM}
    replica.run("".join(PAY.replace("pay", job) for job in "abcd"))
    assert [event for _, event in replica.events[:5]] == [*(f"call {job}" for job in "abcd"), "hand-over"]


@pytest.mark.parametrize(("job_s", "handover_at"), [(5, 5), (35, 30)])
async def test_line_that_asks_again_delays_the_hand_over_for_up_to_30_seconds(replica, job_s, handover_at):
    """After a hand-over, its `is-leader` would say no to a run that is already claimed."""
    replica.signals, replica.job_s = {1: SIGTERM}, job_s
    replica.run("* * * * * LEADER_JOB=pay leader is-leader && pay\n")
    assert (handover_at, "hand-over") in replica.events


async def test_second_signal_stops_the_job_and_kills_it_ten_seconds_later(replica):
    """The agent outlasts it, in order to record the result."""
    replica.signals, replica.job_s, replica.stubborn = {1: SIGTERM, 4: SIGTERM}, 100, {"pay"}
    assert replica.run() == 0
    stop = [(4, "pay gets SIGTERM"), (14, "pay gets SIGKILL")]
    assert replica.events == [(0, "call pay"), (1, "hand-over"), *stop, *stop_of_agent(14.2)]


async def test_second_signal_ends_the_wait_for_a_claim(replica):
    """A job that obeys is not killed."""
    replica.signals, replica.job_s, replica.claim_s = {1: SIGTERM, 4: SIGTERM}, 100, 30
    replica.run()
    assert replica.events[2:] == [(4, "pay gets SIGTERM"), *stop_of_agent(4.7)]


async def test_further_signal_kills_an_agent_that_does_not_stop(replica):
    """That is no clean exit."""
    replica.signals, replica.stubborn = {3: SIGTERM, 9: SIGTERM}, {"agent"}
    assert replica.run() == 128 + SIGKILL
    assert replica.events[-3:] == [(4, "agent gets SIGRTMIN"), (9, "agent gets SIGKILL"), (9, "exit")]


async def test_agent_that_is_still_starting_stops_cleanly(replica):
    """It has no handler for the signal yet."""
    replica.signals, replica.process.code = {-2: SIGTERM}, -AGENT_STOP_SIGNAL
    assert replica.run() == 0


@pytest.mark.parametrize(
    ("code", "exit_code", "cause"),
    [(0, 1, "exit code 0"), (-SIGKILL, 137, "signal 9"), (ConfigurationError.exit_code, None, "")],
)
async def test_death_of_the_agent_stops_the_jobs_and_fails_the_replica(replica, code, exit_code, cause):
    """An agent that refuses its configuration has already said why."""
    replica.job_s, replica.process.exits_at, replica.process.code = 100, 1.5, code
    assert replica.run() == (exit_code or code)
    assert [event for _, event in replica.events] == ["call pay", "pay gets SIGTERM", "exit"]
    assert replica.messages == [f"the agent has ended with {cause}, so this replica fails"] * bool(cause)


async def test_death_of_the_agent_ends_a_drain(replica):
    """The hand-over would never be confirmed."""
    replica.signals, replica.handover_s, replica.process.exits_at = {3: SIGTERM}, math.inf, 8
    assert replica.run() == 1
    assert replica.events[-1] == (8, "exit")


async def test_exit_waits_a_second_for_the_agents_last_output(replica):
    """A hook's background process may keep the pipe open."""
    replica.signals, replica.agent_output.descriptor = {3: SIGTERM}, 7
    replica.run()
    assert replica.events[-2:] == [(4, "agent gets SIGRTMIN"), (5.5, "exit")]


@pytest.mark.parametrize(("number", "reloads"), [(SIGHUP, True), (SIGUSR1, False)])
async def test_only_sighup_reloads_the_agent_and_nothing_reloads_the_crontab(replica, number, reloads):
    """Neither stops the replica."""
    replica.signals = {2: number, 5: SIGTERM}
    replica.run()
    assert ((2, "agent gets SIGHUP") in replica.events) == reloads
    assert replica.messages == ["the crontab is not reloaded: to change it, replace this container", STOPPING]


@pytest.mark.parametrize("is_signalled", [True, False])
async def test_launcher_is_called_only_for_a_missed_run_and_ends_at_a_stop(replica, tmp_path, is_signalled):
    """The next leader starts the remaining runs."""
    if is_signalled:
        (tmp_path / f"leader.sock{CATCH_UP_SUFFIX}").touch()
    replica.signals, replica.job_s = {3: SIGTERM}, 10
    replica.run()
    events = [event for event in replica.events if "launcher" in event[1] or "gets SIGTERM" in event[1]]
    assert events == [(0, "call launcher"), (3, "launcher gets SIGTERM")] * is_signalled


async def test_line_that_cannot_start_is_logged_and_spares_the_others(replica):
    """Its shell is missing."""
    replica.signals, replica.broken = {3: SIGTERM}, {"pay"}
    replica.run(PAY + PAY.replace("pay", "mail"))
    assert replica.limited == ["mail"]
    assert replica.messages[0].endswith("cannot be started: No such file or directory")


async def test_stall_is_logged_with_the_calls_and_minutes_that_it_cost(replica):
    """It begins between two calls, and ends 20 s into the next minute."""
    replica.signals, replica.stall_s = {90: SIGTERM}, {0.001: 80}
    replica.run(PAY + PAY.replace("pay", "mail"))
    first, second = clock.utc_iso(replica.minute_ms), clock.utc_iso(replica.minute_ms + MINUTE_MS)
    assert replica.messages == [
        f"it is too late to call the run of {first} on this replica",
        f"skipped {second}: this replica was stalled, or its clock was set",
        STOPPING,
    ]


async def test_removed_copy_of_the_crontab_is_written_again_or_reported(replica):
    """A job may have cleaned up the directory."""
    replica.signals = {3: SIGTERM}
    replica.run()
    assert scheduler_file(replica.socket).exists()
    replica.signals, replica.socket, replica.process.exits_at = {63: SIGTERM}, "/missing/socket", math.inf
    replica.run()
    assert replica.messages[1].startswith("the crontab's copy was removed, and cannot be written")


async def test_line_follows_its_own_zone_or_else_the_schedulers(replica):
    """Each line is due in the current hour of one zone."""
    replica.signals, hour = {3: SIGTERM}, replica.minute_ms // HOUR_MS
    tokyo, new_york = (f"* {(hour + offset) % 24} * * * LEADER_JOB=" for offset in (9, -5))
    replica.run(f"{tokyo}a x\n{new_york}b x\nCRON_TZ=EST5\n{tokyo}c x\n{new_york}d x\n", zone="JST-9")
    assert [call.job for call in replica.made] == ["a", "d"]


async def test_idle_scheduler_raises_its_file_limit_and_wakes_once_a_second(replica, monkeypatch):
    """Each call takes two pipes. The agent's death ends the run after 12.5 s."""
    monkeypatch.setattr(service, "raise_limit", lambda: replica.limited.append("scheduler"))
    replica.process.exits_at = 10
    replica.run()
    assert (replica.limited, replica.polls < 20) == (["scheduler", "pay"], True)


@pytest.mark.parametrize(
    ("signals", "handover_s", "signalled"),
    [({2: SIGTERM}, 1, []), ({2: SIGTERM, 3: SIGTERM}, math.inf, [("launcher", SIGTERM)])],
)
async def test_late_runs_of_an_exited_launcher_are_stopped_only_without_a_drain(
    replica, tmp_path, signals, handover_s, signalled
):
    """They are still in its process group. A daemon that an ended job has left behind is spared."""
    (tmp_path / f"leader.sock{CATCH_UP_SUFFIX}").touch()
    replica.signals, replica.handover_s, replica.pipe_s = signals, handover_s, 4
    replica.run()
    assert replica.signalled_groups == signalled


async def test_stop_waits_until_a_jobs_result_is_logged(replica):
    """The job has ended at second 1, but a slow log still has four seconds of its output to write."""
    replica.signals, replica.has_waiting_message, replica.pipe_s = {0.5: SIGTERM}, True, 4
    replica.run()
    assert replica.events[-2:] == stop_of_agent(5)


async def test_pending_calls_are_dropped_when_the_agent_dies(replica):
    """No claim could be decided. The calls are a millisecond apart."""
    replica.process.exits_at = 0.0005
    replica.run("".join(PAY.replace("pay", job) for job in "abcd"))
    assert [call.job for call in replica.made] == ["a", "b"]
