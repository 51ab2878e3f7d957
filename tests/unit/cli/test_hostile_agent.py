"""Root's commands against a fake agent, as the agent's account could run one."""

import json
import re
import socket
import sys
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import pytest

from leader.api.guard import guard_error, parse_greeting
from leader.api.transport import parse_json_object
from leader.base.sanitize import CONTROL_CODES
from leader.model.job_status import JobCrontabLineView, JobRunSummary
from tests.support.agents import short_directory
from tests.support.fake_server import fake_unix_server
from tests.support.polling import WAIT_TIMEOUT_S
from tests.support.processes import spawn

ATTACK = "start\x1b]0;title\x07\x1b[2J\r\x08\x7f\x9b31m\udcc2\udc9b\u202eend"
HEADER_ATTACK = "start\x1b[2J\r\x08\x7f\x9b31mend"
RUN = asdict(JobRunSummary("r1", "failed", ATTACK, 1, 0, 5, 1, manual=False))
LEADERSHIP = {"election": "default", "leader": False, "term": 1, "remaining_ms": 0, "cluster": "c"}
DOCUMENT = {
    **LEADERSHIP,
    **dict.fromkeys(("node", "holder", "successor", "warning", "running", "text"), ATTACK),
    "job": "report",
    "run": RUN,
    "truncated": False,
    "is_last_failure": True,
}
"""Has the fields of several responses, because clients ignore the others."""
LISTED_RUN = RUN | {"tick_ms": 0, "attempts": 2} | dict.fromkeys(("job", "election", "stop_cause"), ATTACK)
RUN_LOG = DOCUMENT | {
    **dict.fromkeys(("storage_problem", "reason", "unlogged"), ATTACK),
    "now_ms": 0,
    "runs": [LISTED_RUN | {"id": ATTACK, "state": ATTACK}],
    "jobs": [{"job": "report", "runs": [RUN | {"state": "running", "node": "a"}]}],
    "state": "complete",
    "data": b64encode(ATTACK.encode(errors="surrogateescape")).decode(),
}
"""Logged output is in base64, so the command itself must escape it."""


@pytest.fixture
def path() -> Iterator[Path]:
    """Provide the path of the agent's socket."""
    with short_directory() as directory:
        yield directory / "leader.sock"


def output_of(path: Path, command: str, status: int, document: object) -> bytes:
    """Run a command against an agent that gives one response to every request, and return all it printed."""
    names = ("Node", "Holder", "Error")
    headers = "".join(f"Leader-{name}: {HEADER_ATTACK}\r\n" for name in names)
    response = f"HTTP/1.0 {status} X\r\n{headers}Leader-Remaining-Ms: 0\r\n\r\n{json.dumps(document)}\n"

    def respond(connection: socket.socket) -> None:
        connection.recv(4096)
        connection.sendall(response.encode("latin-1"))

    environment, output = {"LEADER_SOCKET": str(path), "PATH": str(path.parent)}, path.with_name("output")
    output.write_bytes(b"")
    with fake_unix_server(path, respond):
        spawn([sys.executable, "-m", "leader", *command.split()], environment, output).wait(WAIT_TIMEOUT_S)
    return output.read_bytes()


@pytest.mark.parametrize(
    ("command", "status", "document"),
    [
        ("job logs report", 200, DOCUMENT),
        ("job runs", 200, RUN_LOG),
        ("job runs report --json", 200, RUN_LOG),
        ("job logs report --run last", 200, RUN_LOG),
        ("job logs report --run last --json", 200, RUN_LOG),
        ("job logs report --run older", 200, RUN_LOG | {"state": "absent"}),
        ("job logs report --run r1", 200, RUN_LOG | {"state": "unreachable"}),
        ("job logs report -f", 200, RUN_LOG),
        ("job logs report --follow", 200, RUN_LOG | {"state": "incomplete", "data": ""}),
        ("step-down --drain", 200, DOCUMENT | {"holder": "other" + ATTACK}),
        ("pause", 200, DOCUMENT | {"elections": []}),
        ("pause --timeout 1s", 200, DOCUMENT | {"elections": [LEADERSHIP], "due_line": ATTACK}),
        ("is-leader --verbose", 503, {}),
        ("once report -- true", 403, {}),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_command_prints_no_control_character_from_the_agent(
    path: Path, command: str, status: int, document: object
) -> None:
    """The rest of the text is shown."""
    output = output_of(path, command, status, document)
    assert re.search(rb"start.*\n?.*end", output)
    assert b"a bug in leader" not in output
    assert b"\x9b" not in output
    assert output.decode(errors="replace").replace("\n", "").isprintable()


def test_job_logs_prints_an_honest_agents_output_unchanged(path: Path) -> None:
    """The agent has escaped it already, and scripts may parse it."""
    text = "a\tb\n\\x1b[31m \u00e9\u00a0\U0001f480\n"
    output = output_of(path, "job logs report", 200, DOCUMENT | {"text": text})
    assert text.encode() in output


@pytest.mark.parametrize("ensure_ascii", [True, False])
def test_every_control_character_in_a_response_is_escaped(*, ensure_ascii: bool) -> None:
    """All commands parse their responses with this function. Keys and nested values count too."""
    for char in map(chr, CONTROL_CODES):
        is_surrogate = char >= "\ud800"  # it has no UTF-8 form
        text = json.dumps({char: [{"a": char}, 1]}, ensure_ascii=ensure_ascii or is_surrogate)
        escape = ascii(char)[1:-1]
        assert parse_json_object(text.encode()) == {escape: [{"a": escape}, 1]}
        assert parse_json_object(f'{{"a": "\\u{ord(char):04X}"}}'.encode()) == {"a": escape}


def test_guard_greeting_gives_no_control_character() -> None:
    """`leader run` prints the node's name and the agent's error."""
    event = json.dumps({"cluster": ATTACK, "node": ATTACK, "lease_ms": 1000})
    greeting, _ = parse_greeting(f"HTTP/1.0 200 OK\r\n\r\n{event}\n".encode())
    assert f"{greeting.cluster}{greeting.node}{guard_error('s', ValueError(ATTACK))}".isprintable()


def ssh_arguments(path: Path, holder: object, user: str = "app") -> tuple[list[str], str]:
    """Run `job run --ssh` with a fake ssh; return that program's arguments, and the command's output."""
    ssh, arguments = path.with_name("ssh"), path.with_name("arguments")
    ssh.write_text(f'#!/bin/sh\nprintf "%s\\n" "$@" >> {arguments}\n')
    ssh.chmod(0o755)
    arguments.touch()
    line = JobCrontabLineView(ATTACK, 1, user, "once", "@daily", "UTC", True, None, (holder,))
    jobs = [{"job": "report", "election": "other", "lines": [asdict(line)]}]
    document = DOCUMENT | {"holder": holder, "now_ms": 0, "jobs": jobs}
    output = output_of(path, "job run report --ssh {}", 200, document).decode()
    assert output.removesuffix("\n").isprintable()
    return arguments.read_text().splitlines(), output


@pytest.mark.parametrize(
    "holder", ["-V", "-oProxyCommand=id", "root@b", "b c", "$(id)", "b:22", ATTACK], ids=ascii
)
def test_job_run_starts_no_ssh_for_a_leader_that_is_no_host_name(path: Path, holder: str) -> None:
    """The name could become an option, a login or a command."""
    arguments, output = ssh_arguments(path, holder)
    assert (arguments, "is not a host name" in output) == ([], True), output


@pytest.mark.parametrize("user", ["start ]; id; [ end", "start$(id)", "start\\'", ATTACK], ids=ascii)
def test_remote_command_has_only_the_typed_arguments(path: Path, user: str) -> None:
    """Neither the agent's election and file nor a user name with shell syntax reaches the leader."""
    arguments, output = ssh_arguments(path, "b", user)
    assert arguments[-3:-1] == ["--", "b"], output
    assert arguments[-1].endswith(" leader job run report")
    assert "start" not in arguments[-1]
