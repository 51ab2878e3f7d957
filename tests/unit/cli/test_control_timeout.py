"""`--timeout` of the commands that change something on this node is how long they wait for the agent."""

from pathlib import Path
from typing import NoReturn

import pytest

from leader.api import client
from leader.base.clock import now_ns
from leader.cli.main import main

NS_PER_MS = 1_000_000


def hang(_path: str, _target: str, deadline_ns: int, _body: bytes) -> NoReturn:
    """An agent that says nothing, asked by somebody who has no more than 200 ms."""
    assert deadline_ns - now_ns() <= 200 * NS_PER_MS
    raise TimeoutError


@pytest.mark.parametrize("words", [["pause"], ["resume"], ["forget", "web-9"]])
def test_an_agent_that_does_not_answer_is_waited_for_so_long_and_told(
    words: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """And no longer, whatever the agent has to do for it; 3."""
    monkeypatch.setattr(client, "send_request", hang)
    path = tmp_path / "leader.sock"
    assert main([*words, "--timeout", "200ms", "--socket", str(path)]) == 3
    assert capsys.readouterr().err == (
        f"leader: the agent at {path} did not answer in time: check whether it is hung, or raise --timeout\n"
    )
