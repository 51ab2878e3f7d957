"""`--timeout` limits how long a control command waits for the agent."""

from pathlib import Path
from typing import NoReturn

import pytest

from leader.api import client, queries
from leader.base.clock import now_ns
from leader.cli.main import main

MILLISECOND_NS = 1_000_000


def hang(_path: str, _target: str, deadline_ns: int, _body: bytes = b"") -> NoReturn:
    """Simulate a request that times out, and check that its timeout is at most 200 ms."""
    assert deadline_ns - now_ns() <= 200 * MILLISECOND_NS
    raise TimeoutError


@pytest.mark.parametrize("words", [["pause"], ["pause", "--force"], ["resume"], ["forget", "web-9"]])
def test_control_command_exits_3_after_timeout(
    words: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The timeout applies regardless of how much work the request needs."""
    monkeypatch.setattr(client, "send_request", hang)
    monkeypatch.setattr(queries, "send_request", hang)
    path = tmp_path / "leader.sock"
    assert main([*words, "--timeout", "200ms", "--socket", str(path)]) == 3
    (message,) = capsys.readouterr().err.splitlines()
    assert str(path) in message
    assert "in time" in message
    assert "--timeout" in message
