"""The validation of what other agents and clients send to the run log."""

from base64 import b64encode

import pytest

from leader.http_server.request_body import BadRequestError
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.output_log import MAX_ATTEMPT, OutputRequest, decode_page
from leader.jobs.run_log.peers import MAX_ERROR_CHARS, PAGE_BYTES
from leader.jobs.run_log.routes import _parse_cursor
from leader.model.run_log import OutputPage
from tests.support.run_log import log_nodes

ROW = LoggedRun(1, "a:b", "id", "a-new-state", "web1")
REQUEST = {"job": "a:b", "id": "id", "started_ms": 1, "attempt": 1, "position": 0, "user": None}


def test_row_may_have_further_items_but_none_may_be_missing() -> None:
    """A newer release may add items and states. The rows of 0.10 lack the last one."""
    assert LoggedRun.decode([*ROW, {"new": 1}]) == LoggedRun.decode(ROW[:-1]) == ROW
    with pytest.raises(ValueError, match="lacks fields"):
        LoggedRun.decode(ROW[:-2])


@pytest.mark.parametrize("field", LoggedRun._fields)
def test_row_with_an_invalid_item_is_rejected(field: str) -> None:
    """Its texts reach terminals, and its numbers reach SQLite."""
    invalid = "a b" if isinstance(getattr(ROW, field), str) else -2
    with pytest.raises(ValueError, match="Expected"):
        LoggedRun.decode(list(ROW._replace(**{field: invalid})))


@pytest.mark.parametrize("attempt", [1, MAX_ATTEMPT])
def test_output_request_ignores_unknown_fields(attempt: int) -> None:
    """The message also has its `kind`."""
    request = OutputRequest.decode(REQUEST | {"kind": "output", "attempt": attempt})
    assert request == OutputRequest("a:b", "id", 1, attempt, 0, None)


@pytest.mark.parametrize(
    "change", [{"job": "a"}, {"id": ""}, {"attempt": 0}, {"attempt": MAX_ATTEMPT + 1}, {"position": -1}]
)
def test_invalid_output_request_is_rejected(change) -> None:
    """The agent then replies that it does not understand the request."""
    with pytest.raises(ValueError, match="Expected"):
        OutputRequest.decode(REQUEST | change)


def test_output_request_without_a_user_is_rejected() -> None:
    """Only an explicit null stands for an administrator."""
    with pytest.raises(ValueError, match="user"):
        OutputRequest.decode({name: value for name, value in REQUEST.items() if name != "user"})


def test_texts_of_an_output_page_are_cleaned() -> None:
    """They reach terminals."""
    data = b64encode(bytes(PAGE_BYTES)).decode()
    page = decode_page({"state": "more", "data": data, "unlogged": "a\n", "reason": "\x1b" * 999, "new": 1})
    assert page == OutputPage("more", data=data, unlogged="a?", reason="?" * MAX_ERROR_CHARS)


@pytest.mark.parametrize(
    "change",
    [{"state": "new"}, {"position": -1}, {"data": "?"}, {"data": b64encode(bytes(PAGE_BYTES + 1)).decode()}],
    ids=["state", "position", "encoding", "size"],
)
def test_invalid_output_page_is_rejected(change) -> None:
    """The reader is then told that the reply is invalid."""
    with pytest.raises(ValueError, match=r"valid|base64|too large"):
        decode_page({"state": "more"} | change)


@pytest.mark.parametrize("change", [{"period": [-1, 2]}, {"period": None}, {"before": [1, "a", "id"]}])
async def test_request_for_runs_with_an_invalid_period_or_cursor_is_rejected(tmp_path, change) -> None:
    """Without a cursor, the newest rows are sent."""
    async with log_nodes(tmp_path, names="a") as (node,):
        assert await node.service.respond({"kind": "runs", "period": [1, 2, "new"]}) == {"runs": []}
        with pytest.raises(ValueError, match="Expected"):
            await node.service.respond({"kind": "runs", "period": [1, 2]} | change)


@pytest.mark.parametrize("cursor", ["x,a:b,id", "1,a,id", "1,a:b", "1,a:b,id,more"])
def test_invalid_cursor_of_a_client_is_a_bad_request(cursor: str) -> None:
    """A valid one is the key of a row."""
    assert _parse_cursor("1,a:b,id") == ROW.key
    with pytest.raises(BadRequestError, match="next_cursor"):
        _parse_cursor(cursor)
