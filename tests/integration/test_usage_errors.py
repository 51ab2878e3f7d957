"""Invalid arguments and unexpected peers: the exit code, and a one-line error that names the cause."""

import os
import shlex
import sys
from pathlib import Path

import pytest

from tests.e2e.timeouts import LONG_TIMEOUT
from tests.support.fake_server import fake_unix_server
from tests.support.lone import only_error_line
from tests.support.processes import ProcessResult, run

REFUSED, USAGE, UNREACHABLE, BAD_CONFIGURATION = 1, 2, 3, 78
SMTP_GREETING = b"220 mail.example ESMTP\r\n\r\n"
SERVER_ERROR = b'HTTP/1.1 500 Internal Server Error\r\nContent-Length: 16\r\n\r\n{"error": "why"}'
UNKNOWN_ROUTE = b'HTTP/1.1 404 Not Found\r\nContent-Length: 36\r\n\r\n{"error": "there is no /v1/verdict"}'
EMPTY_STATUS = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


def run_leader(directory: Path, *arguments: str, **variables: str) -> ProcessResult:
    """Run `leader` with `directory` as its runtime and home directory."""
    environment = {"PATH": os.environ["PATH"], "LEADER_RUNTIME_DIR": str(directory), "HOME": str(directory)}
    return run([sys.executable, "-m", "leader", *arguments], environment | variables)


def assert_one_line_error(result: ProcessResult, code: int, fact: str) -> None:
    """Check the exit code, and that stderr is one line that contains `fact`."""
    assert (result.code, result.stderr.count("\n")) == (code, 1), result
    assert fact in only_error_line(result)


@pytest.mark.parametrize(
    ("arguments", "fact"),
    [
        ("agent leader.toml", "'leader.toml'"),
        ("agent --log xml", "text or json"),
        ("agent --config", "--config needs a value"),
        ("config check --config", "'--config' requires an argument"),
        ("config check --json", "no such option: --json"),
        ("demo --story --seconds 5", "leave out --story"),
        ("demo --seconds 5s", "use a number"),
        ("doctor --crontab /", "cannot be read"),
        ("forget", "missing argument 'NODE'"),
        ("is-leader --for", "--for needs a value"),
        ("is-leader --socket", "--socket needs a value"),
        ("job report", "`leader jobs report`"),
        ("jobs logs report", "`leader job logs report`"),
        ("logs report", "`leader job logs report`"),
        ("once a --gap 30d -- true", "at most 7d"),
        ("pause --for=", "--for: '' is not a duration"),
        ("pause --for 0s", "empty or zero"),
        ("run -- --timeout=5s true", "put it before --"),
        ("status a b", "unexpected extra argument"),
        ("status --timeout", "'--timeout' requires an argument"),
        ("status --timeout=", "--timeout: '' is not a duration"),
        ("step-down --to", "'--to' requires an argument"),
        ("step-down --to=", "cannot be a name"),
        ("top", "needs a terminal"),
        ("wach", "no such command 'wach'"),
        ("wait --timeout=", "--timeout: '' is not a duration"),
        ("once -- true", "name the job"),
        ("once a b -- true", "one job at a time"),
        ("once a", "no command is given"),
        ("once a --wait 40s -- true", "a late node could run the job twice"),
        ("once a --gap 1m --wait 51s -- true", "is more than --gap minus 10s, 50s: a late node"),
        ("once a --gap soon -- true", "--gap"),
        ("once a --overlap maybe -- true", "use allow, skip or wait"),
        ("once a --skipped-exit 255 -- true", "from 0 to 254"),
        ("once a/b -- true", "cannot be a name"),
        ("once a -c ' '", "the line is empty"),
        ("once a -c cd /srv", "put the whole line after -c in quotes"),
        ("once a -c true -- true", "there are two commands"),
        ("run", "no command is given: put it after --"),
        ("run true", "no command is given: put it after --"),
        ("run --bogus -- true", "there is no option '--bogus'"),
        ("run --grace soon -- true", "--grace: "),
        ("run --grace", "--grace needs a value"),
        ("run --grace -- true", "--grace needs a value"),
        ("run --forever=1 -- true", "--forever takes no value"),
        ("run a b -- true", "one election at a time: leave out 'b'"),
        ("status --nope", "--nope"),
        ("status --timeout soon", "soon"),
    ],
)
def test_invalid_arguments_exit_2_with_one_line(tmp_path: Path, arguments: str, fact: str) -> None:
    """The line names the argument or the remedy."""
    assert_one_line_error(run_leader(tmp_path, *shlex.split(arguments)), USAGE, fact)


@pytest.mark.parametrize(("path", "fact"), [("/proc", "is a directory"), ("/proc/x", "cannot be written")])
def test_config_init_refuses_unwritable_path(tmp_path: Path, path: str, fact: str) -> None:
    """Not even root can create a file in /proc."""
    assert_one_line_error(run_leader(tmp_path, "config", "init", "--config", path), REFUSED, fact)


def test_config_check_reports_each_missing_key_on_its_own_line(tmp_path: Path) -> None:
    """Each line also names the environment variable that can replace the key."""
    file = tmp_path / "leader.toml"
    file.write_text('[quorum]\nlease = "10s"\n')
    result = run_leader(tmp_path, "config", "check", "--config", str(file))
    assert result.code == BAD_CONFIGURATION
    cluster, instances = result.stderr.splitlines()
    assert "cluster: is missing" in cluster
    assert "LEADER_CLUSTER" in cluster
    assert "quorum.instances: is missing" in instances
    assert "LEADER_QUORUM" in instances


def test_agent_refuses_same_directory_for_runtime_and_state(tmp_path: Path) -> None:
    """Files of the same name in the two directories would collide."""
    file = tmp_path / "leader.toml"
    file.write_text(f'cluster = "c"\n[quorum]\ninstances = ["unix://{tmp_path}/redis.sock"]\n')
    result = run_leader(tmp_path, "agent", "--config", str(file), LEADER_STATE_DIR=str(tmp_path))
    assert result.code == BAD_CONFIGURATION
    assert "both runtime and state" in only_error_line(result)


@pytest.mark.parametrize(
    ("command", "response", "fact"),
    [
        ("is-leader", SMTP_GREETING, "is not a leader agent"),
        ("is-leader", SERVER_ERROR, "unexpected status 500"),
        ("status", SMTP_GREETING, "is not a leader agent"),
        ("status", SERVER_ERROR, "gave no answer: why"),
        ("status", EMPTY_STATUS, "runs a different version"),
        ("status", UNKNOWN_ROUTE, "runs an older version: restart it"),
    ],
    ids=[
        "is-leader-smtp",
        "is-leader-500",
        "status-smtp",
        "status-500",
        "status-other-version",
        "status-404",
    ],
)
def test_unexpected_response_on_the_socket_exits_3(
    tmp_path: Path, command: str, response: bytes, fact: str
) -> None:
    """The peer is another program, a failing agent, or an agent of another version."""
    with fake_unix_server(tmp_path / "leader.sock", response):
        assert_one_line_error(run_leader(tmp_path, command, *LONG_TIMEOUT), UNREACHABLE, fact)
