"""What a command says when it is used wrongly or meets something odd: the whole sentence, and the exit code.

`tests/unit/test_messages.py` demands that every message is quoted by a test; most of those stand beside what
they are about.
"""

import os
import sys
from pathlib import Path

import pytest

from tests.support.fake_server import fake_unix_server
from tests.support.processes import run
from tests.unit.api import fakes

USAGE, UNREACHABLE, REFUSED, BAD_CONFIGURATION, UNDECIDED = 2, 3, 1, 78, 75
NO_DURATION = "'' is not a duration such as 500ms, 10s, 2m or 1h30m"
INCOMPLETE = '[quorum]\nlease = "10s"\n'


def leader(directory: Path, *words: str) -> tuple[int, str]:
    """How `leader` ends with these words, and all that it says on standard error."""
    places = {"PATH": os.environ["PATH"], "LEADER_RUNTIME_DIR": str(directory), "HOME": str(directory)}
    done = run([sys.executable, "-m", "leader", *words], places)
    return done.code, done.complaint


@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        ("agent leader.toml", USAGE, "leader: agent takes no 'leader.toml': see `leader agent --help`"),
        ("agent --log xml", USAGE, "leader: --log xml is not a log format: use text or json"),
        (
            "demo --story --seconds 5",
            USAGE,
            "leader: --seconds ends the live display: leave out --story, and run it on a terminal",
        ),
        (
            "doctor /etc/crontab",
            USAGE,
            "leader: /etc/crontab is not expected: put --crontab before crontab files",
        ),
        (
            "doctor --crontab /",
            USAGE,
            "leader: the crontab / cannot be read (Is a directory): specify a readable file",
        ),
        (
            "demo --seconds 5s",
            USAGE,
            "leader: --seconds is '5s': use a number, as in --seconds 5",
        ),
        ("pause --for=", USAGE, f"leader: --for: {NO_DURATION}"),
        ("wait --timeout=", USAGE, f"leader: --timeout: {NO_DURATION}"),
        ("status --timeout=", USAGE, f"leader: --timeout: {NO_DURATION}"),
        (
            "step-down --to=",
            USAGE,
            "leader: --to '' cannot be a name: use 1 to 64 letters, digits, dots, dashes or underscores",
        ),
        ("once a --gap 30d -- true", USAGE, "leader once: --gap 30d is more than 7d: use a shorter one"),
        (
            "config init --config /proc",
            REFUSED,
            "leader: /proc is a directory: name a file in it by --config",
        ),
        (
            "status a b",
            USAGE,
            "leader: status takes one election, not 'b' as well: see `leader status --help`",
        ),
        (
            "pause --for 0s",
            USAGE,
            "leader: --for is empty or zero: leave it out for a pause that lasts until `leader resume`",
        ),
        (
            "top",
            USAGE,
            "leader: leader top needs a terminal that can show a full screen: use `leader status`",
        ),
        ("wach", USAGE, "leader: no such command 'wach': see `leader --help`"),
        ("forget", USAGE, "leader: missing argument 'NODE': see `leader forget --help`"),
        (
            "step-down --to",
            USAGE,
            "leader: option '--to' requires an argument: see `leader step-down --help`",
        ),
        (
            "config check --config",
            USAGE,
            "leader: option '--config' requires an argument: see `leader config check --help`",
        ),
        ("status --timeout", USAGE, "leader: --timeout needs a value: see `leader status --help`"),
        ("agent --config", USAGE, "leader: --config needs a value: see `leader agent --help`"),
        ("config check --json", USAGE, "leader: no such option: --json: see `leader config check --help`"),
        ("is-leader --for", USAGE, "leader is-leader: --for needs a value, as in --for 5s"),
        ("is-leader --socket", USAGE, "leader is-leader: --socket needs a value, as in --socket PATH"),
        (
            "once -- true",
            USAGE,
            "leader once: name the job, the same on every node, as in: once report -- /usr/local/bin/report",
        ),
        ("run --forever=yes -- true", USAGE, "leader run: --forever takes no value: leave out 'yes'"),
        (
            "run -- --timeout=5s true",
            USAGE,
            "leader run: --timeout comes after --, where the command begins: put it before --",
        ),
        ("run --grace", USAGE, "leader run: --grace needs a value: see --help"),
        (
            "config init --config /proc/x",
            REFUSED,
            (
                "leader: /proc/x cannot be written (No such file or directory): run this as root, or name "
                "another with --config"
            ),
        ),
    ],
)
def test_what_is_wrong_with_the_words_of_a_command(tmp_path: Path, words: str, code: int, said: str) -> None:
    """One line."""
    assert leader(tmp_path, *words.split()) == (code, f"{said}\n")


def test_what_is_missing_in_a_configuration_is_told_line_by_line(tmp_path: Path) -> None:
    """A cluster and servers, with what to write."""
    file = tmp_path / "leader.toml"
    file.write_text(INCOMPLETE)
    assert leader(tmp_path, "config", "check", "--config", str(file)) == (
        BAD_CONFIGURATION,
        (
            f'leader: {file}: cluster: is missing; name the cluster, as in cluster = "prod", or set '
            "LEADER_CLUSTER\n"
            f"leader: {file}: quorum.instances: is missing; list the URLs of the Redis servers, or set "
            "LEADER_QUORUM\n"
        ),
    )


def test_one_directory_for_both_runtime_and_state_is_refused(tmp_path: Path) -> None:
    """Two files of the same name would be one."""
    file = tmp_path / "leader.toml"
    file.write_text('cluster = "c"\n[quorum]\ninstances = ["redis://127.0.0.1:1"]\n')
    places = {
        "PATH": os.environ["PATH"],
        "LEADER_RUNTIME_DIR": str(tmp_path),
        "LEADER_STATE_DIR": str(tmp_path),
    }
    done = run([sys.executable, "-m", "leader", "agent", "--config", str(file)], places)
    assert done.code == BAD_CONFIGURATION
    assert done.complaint.splitlines()[-1] == (
        f"leader: {tmp_path} is the directory for both runtime and state: name another one for one of them "
        "with LEADER_RUNTIME_DIR or LEADER_STATE_DIR"
    )


GREETING = b"220 mail.example ESMTP\r\n\r\n"
BUSY = b'HTTP/1.1 500 Internal Server Error\r\nContent-Length: 16\r\n\r\n{"error": "why"}'


@pytest.mark.parametrize(
    ("words", "answer", "said"),
    [
        (
            "is-leader",
            GREETING,
            (
                "leader is-leader: unknown: the process at {path} is not a leader agent: check --socket and "
                "LEADER_SOCKET"
            ),
        ),
        (
            "is-leader",
            BUSY,
            "leader is-leader: unknown: the agent responded with unexpected status 500: see its log",
        ),
        ("status", GREETING, "leader: the process at {path} is not a leader agent: check --socket"),
        ("status", BUSY, "leader: the agent at {path} gave no answer: why"),
    ],
)
def test_whatever_else_answers_at_the_socket_is_no_agent(
    tmp_path: Path, words: str, answer: bytes, said: str
) -> None:
    """3, and who it is that answers."""
    path = tmp_path / "leader.sock"
    with fake_unix_server(path, answer):
        assert leader(tmp_path, *words.split()) == (UNREACHABLE, said.format(path=path) + "\n")


def test_what_an_agent_does_not_know_is_told(tmp_path: Path) -> None:
    """A job that never ran; an agent whose status has another form."""
    with fakes.process(tmp_path / "leader.sock"):
        assert leader(tmp_path, "jobs", "nope") == (
            REFUSED,
            "leader: there is no job 'nope': see leader jobs\n",
        )
    body = b"{}"
    with fake_unix_server(
        tmp_path / "old.sock", b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body)
    ):
        code, said = leader(tmp_path, "status", "--socket", str(tmp_path / "old.sock"))
    assert code == UNREACHABLE
    assert said.startswith(f"leader: the agent at {tmp_path}/old.sock runs a different version (")
    assert said.endswith("): restart it, or use the leader command of the same version\n")
