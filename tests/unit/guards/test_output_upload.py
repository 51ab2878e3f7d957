"""The rate limit, retries and timeout of an upload, in simulated time."""

import base64
import json
from types import SimpleNamespace

import pytest

from leader.api.claims import JobInvocation
from leader.base.durations import SECOND_NS
from leader.guards import output_upload
from leader.guards.output_upload import OutputChunkSender, OutputUpload
from leader.model.output_chunks import MAX_CHUNK_BYTES, UPLOAD_TIMEOUT_S


class Simulation:
    """An upload with its clock, its agent, and the control socket of a guard that exits at `end_s`."""

    def __init__(self, monkeypatch):
        self.now_s, self.end_s = 0, 0
        self.respond = lambda: 200
        self.requests = []
        sender = OutputChunkSender(JobInvocation("socket", "report", "default"), {})
        control = SimpleNamespace(recv=self._receive, settimeout=lambda _: None, close=lambda: None)
        self.upload = OutputUpload(sender, {1, 2}, control, None)
        monkeypatch.setattr(output_upload, "now_ns", lambda: int(self.now_s * SECOND_NS))
        monkeypatch.setattr(output_upload, "remaining_timeout_s", lambda _: 1)
        monkeypatch.setattr(output_upload, "time", SimpleNamespace(sleep=self._sleep))
        monkeypatch.setattr(output_upload, "exchange", self._exchange)

    def run(self, output):
        self.upload.buffer.append(output)
        self.upload.run()

    def _sleep(self, seconds):
        self.now_s += seconds

    def _receive(self, _size):
        if self.now_s < self.end_s:
            self.now_s += 1
            raise TimeoutError
        self.upload.is_drained = True
        return b""

    def _exchange(self, _path, request, _deadline_ns):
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
