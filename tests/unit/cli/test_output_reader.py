"""Reading pages of output as escaped text."""

from base64 import b64encode

import pytest

from leader.base import clock
from leader.cli.job_log import reader
from leader.cli.job_log.reader import OutputUnavailableError, RunOutputReader
from leader.errors import AgentUnreachable
from leader.model.job_status import escape_output
from leader.model.run_log import OutputPage


@pytest.fixture(autouse=True)
def virtual_time(monkeypatch):
    """Let each pause take no real time."""
    pauses = []
    monkeypatch.setattr(reader.time, "sleep", pauses.append)
    monkeypatch.setattr(clock, "now_ns", lambda: int(sum(pauses) * 1e9))


def page(state: str, position: int = 0, data: bytes = b"", **fields) -> OutputPage:
    """Return a page with this data."""
    return OutputPage(state, position, b64encode(data).decode(), **fields)


def read(*responses, follow: bool = False) -> str:
    """Return the text, with notes in brackets. The agent repeats its last response forever."""
    remaining = iter(responses)

    def fetch(_attempt, _position):
        response = next(remaining, responses[-1])
        if isinstance(response, Exception):
            raise response
        return response

    return "".join(
        f"[{it.note}]" if it.note else it.text for it in RunOutputReader(fetch, follow=follow).pieces()
    )


def test_escaping_does_not_depend_on_where_a_page_ends():
    """The result is that of `leader job logs` without options."""
    data = "é€\U0001f480\r\n\r\r\n\x1b[1;31m\x1b[2J\x9b\u202e\t".encode() + b"\xff\xe2\r\n\xe2\x82"
    for cut in range(len(data)):
        assert read(page("more", 0, data[:cut]), page("complete", cut, data[cut:])) == escape_output(data)


def test_omitted_and_incomplete_output_is_marked():
    """The following attempt is still read."""
    pages = (
        page("more", 0, b"a"),
        page("incomplete", 2001, b"z", has_next_attempt=True),
        page("complete", 0, b"b"),
    )
    assert read(*pages, follow=True) == (
        "a[2,000 bytes are omitted here]z"
        "[the output is incomplete: its end did not reach the log][attempt 2:]b"
    )


def test_only_following_waits_for_a_silent_job_and_for_restarting_agents():
    """The silence lasts longer than any timeout."""
    silence = [page("running", 1)] * 100
    outage = [AgentUnreachable("restarting"), page("unreachable")] * 10
    responses = page("running", 0, b"a"), *silence, *outage, page("uploading", 1), page("complete", 1, b"b")
    assert (read(*responses), read(*responses, follow=True)) == ("a", "ab")


def test_following_ends_if_the_node_stays_down():
    """The error is the agent's sentence."""
    with pytest.raises(OutputUnavailableError, match="web1 is down"):
        read(page("unreachable", reason="web1 is down"), follow=True)


@pytest.mark.parametrize(
    "response", [page("more"), page("uploading"), page("complete", has_next_attempt=True)]
)
def test_agent_cannot_keep_the_reader_busy_without_output(response):
    """Only a running run may be silent for long."""
    assert len(read(response, follow=True)) < 2000


def test_page_that_goes_back_is_refused():
    """It would print a line twice."""
    with pytest.raises(OutputUnavailableError, match="invalid"):
        read(page("more", 0, b"a"))
