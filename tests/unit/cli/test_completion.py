"""What `leader` offers for a shell's line. `tests/e2e/test_completions.py` has the real shells."""

import json
import socket
import subprocess
import sys

import pytest

from leader.cli import COMMANDS
from leader.cli.app import build
from leader.cli.main import COMPLETION_VARIABLE, main
from tests.support.fake_server import fake_unix_server

DUMP = "pg_dump-nll2inxmz5"
DOCUMENT = {
    "node": "web-1",
    "now_ms": 0,
    "elections": [{"election": name} for name in ("default", "reports", "$(reboot)")],
    "nodes": [{"name": name} for name in ("web-1", "web-2", "a;b")],
    "jobs": [
        {"job": "nightly"},
        {"job": "nightly", "election": "reports"},
        {"job": DUMP},
        {"job": "`id`"},
        {"job": "hidden", "removed": True, "cleared_ms": 1},
    ],
    "short_names": {DUMP: "pg_dump-nll2", "nightly": "a b"},
}
"""Has the fields of several responses. A shell would misread some of the names."""
NAMES = {
    "ELECTION": ["default", "reports"],
    "NODE": ["web-1", "web-2"],
    "JOB": ["nightly", "pg_dump-nll2", DUMP],
}


@pytest.fixture
def path(tmp_path, monkeypatch):
    """Provide the path of the default socket."""
    monkeypatch.setenv("LEADER_SOCKET", str(tmp_path / "leader.sock"))
    return tmp_path / "leader.sock"


@pytest.fixture
def complete(path, monkeypatch, capsys):
    """Return a function that gives the output lines for a typed line, while a fake agent runs."""
    monkeypatch.setattr("leader.cli.completion.TIMEOUT_S", 30)  # the machine may be loaded

    def offers(line):
        monkeypatch.setenv(COMPLETION_VARIABLE, line)
        assert main([]) == 0
        return capsys.readouterr().out.splitlines()

    with fake_unix_server(path, f"HTTP/1.0 200 OK\r\n\r\n{json.dumps(DOCUMENT)}\n".encode()):
        yield offers


def lines_before_names(command, line="leader "):
    """Yield each line after which an election, a node or a job is due, with its placeholder."""
    for name, subcommand in getattr(command, "commands", {}).items():
        yield from lines_before_names(subcommand, f"{line}{name} ")
    for parameter in command.params:
        if parameter.metavar in NAMES:
            option = f"{parameter.opts[0]} " if parameter.param_type_name == "option" else ""
            yield line + option, parameter.metavar


def test_every_election_node_and_job_is_completed_with_safe_names(complete):
    """Hidden jobs are left out. `leader once` gets no short names, which would start another job."""
    expected = {line: NAMES[metavar] for line, metavar in lines_before_names(build(COMMANDS))}
    assert {"leader forget ", "leader job logs --election ", "leader once "} <= expected.keys()
    expected["leader once "] = ["nightly", DUMP]
    assert {line: complete(line) for line in expected} == expected


@pytest.mark.parametrize(
    ("line", "offers"),
    [
        ("leader st", {"status", "step-down"}),
        ("leader --v", {"--version"}),
        ("leader config ", {"check", "show", "set", "unset", "init", "test-alert"}),
        ("leader config set jobs.u", {"jobs.users"}),
        ("leader config set quorum", set()),
        ("leader config set .", set()),
        ("leader config init --f", {"--force"}),
        ("leader once report --ov", {"--overlap"}),
        ("leader once report --overlap ", {"allow", "skip", "wait"}),
        ("leader once report --slow-after ", {"never"}),
        ("leader agent --log ", {"text", "json"}),
        ("leader status r", {"reports"}),
        ("leader job logs nightly --run ", {"last"}),
        ("leader job run nightly ", set()),
        ("leader pause --reason ", set()),
        ("leader nonsense --j", set()),
    ],
)
def test_line_gets_exactly_its_valid_completions(complete, line, offers):
    """Even a whole command is only parsed, and never run."""
    assert {offer.partition("\t")[0] for offer in complete(line)} == offers


def test_help_follows_a_command_or_option_on_the_same_line(complete):
    """Neither its length nor its brackets change it."""
    assert complete("leader hea") == [f"health\t{COMMANDS['health'][1]}"]
    assert complete("leader job logs --del") == [
        "--delete\tErase all its output so far, on every node; needs root or [api] group."
    ]


def test_silent_agent_gets_no_names_after_the_timeout(path, monkeypatch, capsys):
    """The shell must not hang."""
    monkeypatch.setenv(COMPLETION_VARIABLE, "leader status ")
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()
        assert main([]) == 3
    assert capsys.readouterr().out == ""


def test_variable_does_not_affect_a_command_with_arguments(monkeypatch, capsys):
    """It may be inherited from the completion of another program."""
    monkeypatch.setenv(COMPLETION_VARIABLE, "leader st")
    assert main(["--version"]) == 0
    assert capsys.readouterr().out.startswith("leader ")


def test_completing_a_command_imports_no_command(monkeypatch):
    """All of them together take a second."""
    monkeypatch.setenv(COMPLETION_VARIABLE, "leader do")
    program = "import sys; from leader.cli.main import main; main([]); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout.startswith("doctor\t")
    assert {module for module, _ in COMMANDS.values()}.isdisjoint(done.stdout.split())
