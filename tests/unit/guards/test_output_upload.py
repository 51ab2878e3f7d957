"""An upload's buffer, and its rate limit, retries and timeout in simulated time."""

import base64
import json
import os
import threading
from types import SimpleNamespace

import pytest

from leader.api.claims import JobInvocation
from leader.base.durations import SECOND_NS
from leader.errors import AgentUnreachable
from leader.guards import output_upload
from leader.guards.output_upload import OutputBuffer, OutputChunkSender, OutputUpload
from leader.model.output_chunks import LOG_HEAD_BYTES, LOG_TAIL_BYTES, MAX_CHUNK_BYTES, UPLOAD_TIMEOUT_S


class Simulation:
    """An upload with its clock, its agent, and the control socket of a guard that exits at `end_s`."""

    def __init__(self, monkeypatch, fields=None, streams=(1, 2), previous=None):
        self.now_s, self.end_s = 0, 0
        self.control_data = []
        """What the guard sends before it exits, at one read each."""
        self.drained_s = 0
        """The earliest time at which the relay has forwarded all output."""
        self.is_closed = False
        self._timeout_s = None
        self.respond = lambda: 200
        self.requests = []
        sender = OutputChunkSender(JobInvocation("socket", "report", "default"), fields or {})
        control = SimpleNamespace(recv=self._receive, settimeout=self._set_timeout, close=self._close)
        self.upload = OutputUpload(sender, {*streams}, control, previous)
        monkeypatch.setattr(output_upload, "now_ns", lambda: int(self.now_s * SECOND_NS))
        monkeypatch.setattr(output_upload, "remaining_timeout_s", lambda _: 1)
        monkeypatch.setattr(output_upload, "time", SimpleNamespace(sleep=self._sleep))
        monkeypatch.setattr(output_upload, "exchange", self._exchange)

    def run(self, output):
        self.upload.buffer.append(output)
        self.upload.run()

    def _sleep(self, seconds):
        self.now_s += seconds
        self.upload.is_drained |= self.now_s >= self.drained_s

    def _set_timeout(self, seconds):
        self._timeout_s = seconds

    def _close(self):
        self.is_closed = True

    def _receive(self, _size):
        if self.control_data:
            return self.control_data.pop(0)
        if self.now_s < self.end_s:
            self.now_s += self._timeout_s
            raise TimeoutError
        self.upload.is_drained |= self.now_s >= self.drained_s
        return b""

    def _exchange(self, _path, request, deadline_ns):
        assert deadline_ns > self.now_s * SECOND_NS
        body = json.loads(request.partition(b"\r\n\r\n")[2])
        self.requests.append(
            SimpleNamespace(at_s=self.now_s, data=base64.b64decode(body["data"]), end=body.get("end"))
        )
        return b"HTTP/1.0 %d Status\r\n\r\n" % self.respond()


@pytest.fixture
def simulation(monkeypatch):
    """The simulation."""
    return Simulation(monkeypatch)


@pytest.mark.parametrize(("in_retry_delay", "kib"), [(False, 32), (True, 128)])
def test_rate_is_limited_only_while_the_command_runs(simulation, in_retry_delay, kib):
    """An attempt's last lines must be visible during the retry delay."""
    simulation.end_s, simulation.upload.is_drained = 2, in_retry_delay
    simulation.run(bytes(1_000_000))
    assert sum(len(request.data) for request in simulation.requests if request.at_s == 1) == kib * 1024
    assert sum(len(request.data) for request in simulation.requests) == 128 * 1024
    assert simulation.now_s == 2


def test_refused_chunk_is_repeated_unchanged_for_as_long_as_the_command_runs(simulation):
    """New output does not extend a chunk that the agent may have stored."""

    def respond():
        if simulation.now_s == 1:
            simulation.upload.buffer.append(b"second")
        return 500 if simulation.now_s < 60 else 200

    simulation.end_s, simulation.respond = 90, respond
    simulation.run(b"first")
    assert [request.data for request in simulation.requests] == [b"first"] * 60 + [b"second", b""]


@pytest.mark.parametrize("end_s", [0, 5])
def test_rejected_chunk_ends_the_upload(simulation, end_s):
    """For example, logging has been turned off."""
    simulation.end_s, simulation.respond = end_s, lambda: 403
    simulation.run(bytes(100_000))
    assert len(simulation.requests) == 1
    assert simulation.now_s <= 1


def test_upload_is_given_up_if_no_chunk_is_stored(simulation):
    """Otherwise relays would accumulate while the disk hangs."""
    simulation.respond = lambda: 503
    simulation.run(b"text")
    assert UPLOAD_TIMEOUT_S <= simulation.now_s < UPLOAD_TIMEOUT_S + 2
    assert len(simulation.requests) < 25


@pytest.mark.parametrize(("random_byte", "factor"), [(0, 0.5), (255, 1.5)])
def test_retries_after_the_end_back_off_with_jitter(simulation, monkeypatch, random_byte, factor):
    """The agent is restarting."""
    monkeypatch.setattr(os, "urandom", lambda _size: bytes([random_byte]))

    def respond():
        if len(simulation.requests) < 5:
            raise AgentUnreachable
        return 200

    simulation.respond = respond
    simulation.run(b"text")
    assert [request.at_s / factor for request in simulation.requests] == [0, 0.25, 0.75, 1.75, 2.75]


def test_upload_to_a_slow_agent_pauses_after_its_first_second_and_outlasts_the_timeout(simulation):
    """A pause is a multiple of the request's time, up to a max. The timeout applies to each chunk."""
    durations_s = iter([0.75, 0.25, 2, 0.25])

    def respond():
        simulation.now_s += next(durations_s)
        return 200

    simulation.respond = respond
    simulation.run(bytes(4 * MAX_CHUNK_BYTES))
    assert [request.at_s for request in simulation.requests] == [0, 0.75, 4.75, 14.75]
    assert (simulation.requests[-1].end, simulation.now_s) == ("run", 15)


def test_output_is_uploaded_at_the_end_if_no_thread_can_start(simulation, monkeypatch):
    """Threads count towards the user's process limit."""

    def fail(*_):
        raise RuntimeError

    monkeypatch.setattr(output_upload, "_thread", SimpleNamespace(start_new_thread=fail))
    simulation.upload.start()
    simulation.upload.buffer.append(b"text")
    simulation.upload.join()
    assert [(request.data, request.end) for request in simulation.requests] == [(b"text", "run")]


def test_thread_uploads_and_join_waits_for_it(simulation):
    """The relay exits after `join`."""
    threads = []
    simulation.respond = lambda: threads.append(threading.get_ident()) or 200
    simulation.upload.start()
    simulation.upload.join()
    assert simulation.is_closed
    assert [thread == threading.get_ident() for thread in threads] == [False]


@pytest.mark.parametrize(
    ("output", "control_data", "logged", "end"),
    [
        (b"", [b"note\n\xff"], b"note\n", "run"),
        (b"line\n", [b"no", b"te\n", b"\xfe"], b"line\nnote\n", "attempt"),
        (b"unfinished", [b"note\n"], b"unfinished\nnote\n", "run"),
        (b"unfinished", [b"\xff"], b"unfinished", "run"),
    ],
)
def test_guards_messages_follow_on_a_new_line_once_the_relay_has_drained(
    simulation, output, control_data, logged, end
):
    """A stalled reader blocks the relay for 3 s. A guard that is killed sends no end marker."""
    simulation.control_data, simulation.drained_s = [*control_data], 3
    simulation.run(output)
    assert b"".join(request.data for request in simulation.requests) == logged
    assert (simulation.requests[-1].end, int(simulation.requests[-1].at_s)) == (end, 3)


def test_upload_without_streams_announces_that_at_once_and_posts_each_message_once(monkeypatch):
    """A reader who follows the log learns why it stays empty."""
    simulation = Simulation(monkeypatch, {"unlogged": "terminal"}, streams=())
    simulation.end_s = 4
    notes = [b"note\n"]
    simulation.respond = lambda: (notes and simulation.control_data.append(notes.pop())) or 200
    simulation.run(b"")
    sent = [(request.at_s, request.data, request.end) for request in simulation.requests]
    assert sent == [(1, b"", None), (2, b"note\n", None), (4, b"", "run")]


def test_silent_command_causes_no_request_before_its_end(simulation):
    """Most jobs print nothing."""
    simulation.end_s = 3
    simulation.run(b"")
    assert [(request.at_s, request.end) for request in simulation.requests] == [(3, "run")]


def test_upload_begins_after_that_of_the_previous_attempt(monkeypatch):
    """It then closes its sockets."""
    events = []
    previous = SimpleNamespace(recv=lambda _size: events.append("wait"), close=lambda: events.append("close"))
    simulation = Simulation(monkeypatch, previous=previous)
    simulation.respond = lambda: events.append("chunk") or 200
    simulation.run(b"text")
    assert (events, simulation.is_closed) == (["wait", "chunk", "close"], True)


def test_buffer_keeps_the_head_and_the_tail_with_their_positions():
    """Only the bytes between them need not be read."""
    buffer, output = OutputBuffer(), bytes(range(251)) * 1000
    position, skipped = 0, []
    for size in (LOG_HEAD_BYTES - 1, 1, LOG_TAIL_BYTES + 5, 1000):
        assert (buffer.skippable_bytes(10**6) > 0) == (position >= LOG_HEAD_BYTES)
        skipped.append(buffer.skippable_bytes(size))
        buffer.append(output[position + skipped[-1] : position + size], skipped[-1])
        position += size
    assert (skipped, buffer.size) == ([0, 0, 5, 0], position)
    tail = position - LOG_TAIL_BYTES
    for asked, start, end in [
        (0, 0, MAX_CHUNK_BYTES),
        (LOG_HEAD_BYTES - 1, LOG_HEAD_BYTES - 1, LOG_HEAD_BYTES),
        (LOG_HEAD_BYTES, tail, tail + MAX_CHUNK_BYTES),
        (position - 1, position - 1, position),
    ]:
        assert buffer.read_chunk(asked) == (start, output[start:end])
