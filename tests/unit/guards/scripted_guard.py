"""Runs `leader once` in the test's process and in virtual time, with a scripted agent and scripted commands.

The guard's decisions and requests are real. Its supervisor, relay and log have tests with real processes.
"""

import base64
import json
import os
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.api import claims, run_reporting
from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.guards import claimed_run, lease, once, output_log, output_relay, retries
from leader.guards.foreground import JobExitStatus
from leader.guards.signal_pipe import SignalPipe
from tests.support.fake_server import fake_unix_server
from tests.support.polling import WAIT_TIMEOUT_S

START_MS = 1_800_000_000_000
TERM = 7
MAX_WAITS = 1000
"""Ends a guard that would wait for ever."""


def response(status: int = 200, body: str = "", **headers: object) -> bytes:
    """Encode a response of the agent. The argument `keep_output` becomes the header `Leader-Keep-Output`."""
    lines = "".join(f"Leader-{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.0 {status} Status\r\n{lines}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def granted(**headers: object) -> bytes:
    """Encode the response that assigns a run to the caller."""
    return response(claim="yours", term=TERM, node="a", cluster="test", tick="02:00", **headers)


NO_RESPONSE = b""


class ScriptedAgent:
    """An agent whose responses a test chooses by a request's action, which is the last part of its path."""

    def __init__(self) -> None:
        self.requests: list[tuple[str, dict]] = []
        self.run_connection: socket.socket | None = None
        self._responses = {action: [granted()] for action in ("claim", "start", "late")}
        self._is_connected = threading.Event()

    def respond(self, action: str, *responses: bytes | Callable[[], bytes]) -> None:
        """Set the responses to an action, of which the last is repeated. The default is a plain 200."""
        self._responses[action] = list(responses)

    def bodies(self, action: str) -> list[dict]:
        """Return the bodies of the requests with this action."""
        return [body for each, body in self.requests if each == action]

    def request_stop(self) -> None:
        """Ask the guard to stop its run, as after `leader job stop`."""
        assert self._is_connected.wait(WAIT_TIMEOUT_S)
        self.run_connection.sendall(run_reporting.STOP_MARKER)

    def serve(self, connection: socket.socket) -> None:
        head, _, body = connection.recv(65_536).partition(b"\r\n\r\n")
        if not head:
            return
        action = head.split()[1].decode().rpartition("/")[2]
        self.requests.append((action, json.loads(body or "{}")))
        if action == "run":
            self.disconnect()
            self.run_connection = connection.dup()
            self._is_connected.set()
            return
        script = self._responses.get(action, [response()])
        chosen = script.pop(0) if len(script) > 1 else script[0]
        with suppress(ConnectionError):
            connection.sendall(chosen() if callable(chosen) else chosen)

    def disconnect(self) -> None:
        """Close the connection that shows that the run is active."""
        if self.run_connection:
            self.run_connection.close()


@contextmanager
def scripted_agent(path: Path) -> Iterator[ScriptedAgent]:
    """Serve at `path` during the block."""
    agent = ScriptedAgent()
    try:
        with fake_unix_server(path, agent.serve):
            yield agent
    finally:
        agent.disconnect()


class VirtualTime:
    """The module `time`, with clocks that advance only in `sleep`."""

    BOOT_NS = 1000 * SECOND_NS

    def __init__(self) -> None:
        self.elapsed_s = 0
        self._sleep_count = 0

    def __getattr__(self, name: str) -> object:
        return getattr(time, name)

    def clock_gettime_ns(self, _clock: int) -> int:
        return self.BOOT_NS + round(self.elapsed_s * SECOND_NS)

    def time_ns(self) -> int:
        return START_MS * 1_000_000 + round(self.elapsed_s * SECOND_NS)

    def sleep(self, seconds: float) -> None:
        self._sleep_count += 1
        assert self._sleep_count < MAX_WAITS
        self.elapsed_s = round(self.elapsed_s + seconds, 6)


@dataclass
class Attempt:
    """What happens in one execution of the command."""

    exit_code: int = 0
    stop_reason: str = ""
    got_ctrl_c: bool = False
    got_sigterm: bool = False
    termination_requested: bool = False
    survivors_until_s: float = 0
    """The time until which processes of the command remain."""
    output: bytes | None = b"output\n"
    write_errno: int = 0
    action: Callable[[], object] = field(default=lambda: None)
    """Called while the command runs."""


class ScriptedGuard:
    """The surroundings of one call. A test sets the script, calls `run`, and reads the observations."""

    def __init__(self, path: Path, agent: ScriptedAgent, monkeypatch: pytest.MonkeyPatch, capfd) -> None:
        self.agent, self.time, self._capfd = agent, VirtualTime(), capfd
        # The script.
        self.attempts = [Attempt()]
        """The last one is repeated."""
        self.signals: list[tuple[float, int]] = []
        """The signals to the guard, each with its time."""
        self.terminals: set[int] = set()
        self.led_terms = [TERM]
        """The term at each check of `--stop-on-loss`, or 0 on a follower. The last one is repeated."""
        # The observations.
        self.starts: list[SimpleNamespace] = []
        self.events: list[str] = []
        """The calls of the relay, the log and the lease."""
        self.logged: list[str] = []
        self.caught_signals: list[set[int]] = []
        self.stderr = ""
        monkeypatch.setenv("LEADER_SOCKET", str(path))
        monkeypatch.setenv("SHELL", "/bin/sh")
        monkeypatch.setattr(os, "isatty", lambda descriptor: descriptor in self.terminals)
        for module in (clock, claims, run_reporting):
            monkeypatch.setattr(module, "time", self.time)
        for module in (claimed_run, retries):
            monkeypatch.setattr(module, "SignalPipe", lambda *arguments: _Signals(self, *arguments))
        monkeypatch.setattr(claimed_run, "ForegroundJobRunner", lambda *arguments: _Runner(self, *arguments))
        monkeypatch.setattr(output_relay, "JobOutputRelay", lambda **_: _Relay(self))
        monkeypatch.setattr(output_log, "RunOutputLog", lambda *_, **__: _Log(self))
        monkeypatch.setattr(lease, "wait_to_lead", self._wait_to_lead)

    def run(self, *options: str) -> int:
        """Run `leader once report OPTIONS -c work`, and return its exit code."""
        return self.call(once.main, "report", *options, "-c", "work")

    def call(self, main: Callable[[list[str]], int], *arguments: str) -> int:
        """Call a guard's main function, and return its exit code."""
        try:
            return main(list(arguments))
        finally:
            self.stderr = self._capfd.readouterr().err

    @property
    def result(self) -> tuple[str, int, str]:
        """The reported state, exit code and stop cause."""
        (body,) = self.agent.bodies("end")
        return body["state"], body["code"], body.get("stop_cause", "")

    @property
    def reported_output(self) -> bytes:
        """The output that was reported with the result."""
        (body,) = self.agent.bodies("end")
        return base64.b64decode(body.get("output", ""))

    @property
    def start_times_s(self) -> list[float]:
        """The time at which each attempt started."""
        return [start.at_s for start in self.starts]

    def attempt(self, index: int) -> Attempt:
        return self.attempts[min(index, len(self.attempts) - 1)]

    def _wait_to_lead(self, client: lease.JobLeadershipClient, until_ns: int, _program: str):
        term = self.led_terms.pop(0) if len(self.led_terms) > 1 else self.led_terms[0]
        if not term:
            client.term = TERM  # it may have led at the first of its two queries
            self.time.sleep((until_ns - clock.now_ns()) / SECOND_NS)
            return None
        client.term, client.until_ns = term, clock.now_ns() + 10 * SECOND_NS
        client.guard = SimpleNamespace(lease_ms=10_000, leave=lambda: self.events.append("leave"), close=int)
        return client.guard


@contextmanager
def scripted_guard(directory: Path, monkeypatch: pytest.MonkeyPatch, capfd) -> Iterator[ScriptedGuard]:
    """Prepare a call, with /dev/null as its input."""
    with scripted_agent(directory / "socket") as agent, standard_input(os.open(os.devnull, os.O_RDONLY)):
        yield ScriptedGuard(directory / "socket", agent, monkeypatch, capfd)


@contextmanager
def standard_input(descriptor: int) -> Iterator[None]:
    """Move a descriptor to this process's standard input during the block."""
    with ExitStack() as stack:
        original = os.dup(0)
        stack.callback(os.close, original)
        stack.callback(os.dup2, original, 0)
        os.dup2(descriptor, 0)
        os.close(descriptor)
        yield


class _Signals(SignalPipe):
    """Delivers the scripted signals, and lets the time pass."""

    def __init__(self, guard: ScriptedGuard, numbers: set[int], _outer: SignalPipe | None = None) -> None:
        self._guard = guard
        guard.caught_signals.append(numbers)

    def __enter__(self) -> SignalPipe:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def wait(self, until_ns: int, _descriptor: int = -1) -> bytes:
        now, signals = self._guard.time, self._guard.signals
        end_s = max(now.elapsed_s, (until_ns - now.BOOT_NS) / SECOND_NS)
        end_s, *numbers = signals.pop(0) if signals and signals[0][0] <= end_s else (end_s,)
        now.sleep(max(0, end_s - now.elapsed_s))
        return bytes(numbers)


class _Runner:
    """Plays the next scripted attempt."""

    def __init__(self, guard: ScriptedGuard, _program, _ignored, policy, client, connection) -> None:
        self._guard, self._policy, self._client, self._connection = guard, policy, client, connection
        self._attempt = guard.attempt(len(guard.starts))
        self.termination_requested = self._attempt.termination_requested

    def run(self, argv: list[str], environment: dict[str, str], _signals) -> JobExitStatus:
        start = SimpleNamespace(argv=argv, environment=dict(environment), at_s=self._guard.time.elapsed_s)
        start.policy, start.lease = self._policy, self._client
        self._guard.starts.append(start)
        self._connection.maintain()
        self._attempt.action()
        self._connection.maintain()
        result = JobExitStatus(self._attempt.exit_code << 8, self._attempt.stop_reason)
        result.got_ctrl_c, result.got_sigterm = self._attempt.got_ctrl_c, self._attempt.got_sigterm
        return result

    def has_survivors(self) -> bool:
        return self._guard.time.elapsed_s < self._attempt.survivors_until_s


class _Relay:
    """Has the output of the next scripted attempt."""

    def __init__(self, guard: ScriptedGuard) -> None:
        self._guard, attempt = guard, guard.attempt(len(guard.starts))
        self.tail, self.write_errno = attempt.output, attempt.write_errno

    def __enter__(self) -> None:
        self._guard.events.append("relay")

    def __exit__(self, *_: object) -> None:
        pass

    def wait_drained(self) -> None:
        self._guard.events.append("drain")


class _Log:
    """Records the guard's messages."""

    def __init__(self, guard: ScriptedGuard) -> None:
        self._guard, self.add_message = guard, guard.logged.append

    def start_attempt(self) -> _Relay:
        self._guard.events.append("log attempt")
        return _Relay(self._guard)

    def end(self) -> None:
        self._guard.events.append("log end")

    def close(self) -> None:
        self._guard.events.append("log close")
