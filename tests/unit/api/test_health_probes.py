"""`leader health --live` and `--ready` print one line, and exit only 0 or 1."""

import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from leader.api import probes
from tests.support.node import PROJECT
from tests.support.pages import blocks
from tests.support.processes import run

PASSED, FAILED = b"HTTP/1.1 200 OK\r\n\r\n{}", b"HTTP/1.1 503 Service Unavailable\r\n\r\n"


@contextmanager
def responding(path, response):
    """Respond to one request on a Unix socket, and yield the future of that request."""

    def serve():
        with server.accept()[0] as connection:
            request = connection.recv(65536)
            connection.sendall(response)
        return request

    with socket.socket(socket.AF_UNIX) as server, ThreadPoolExecutor(1) as pool:
        server.bind(str(path))
        server.listen()
        server.settimeout(60)
        yield pool.submit(serve)


@pytest.mark.parametrize(
    ("state", "response", "expected"),
    [
        ("live", PASSED, "live\n"),
        ("ready", PASSED, "ready\n"),
        ("live", FAILED + b'{"alive": false}', "not live: the agent responded with status 503"),
        ("ready", FAILED + rb'{"reasons": ["a\nb", "\u001b[2J"]}', "not ready: a?b; ?[2J\n"),
        ("ready", FAILED + b'{"reasons": []}', "not ready: the agent responded"),
        ("ready", FAILED + b'{"reasons": 1}', "not ready: the agent responded"),
        ("live", b"-ERR unknown command\r\n", "not live: the process at"),
    ],
)
def test_probe_passes_only_for_status_200(directory, capfd, state, response, expected):
    """The agent's text cannot add a line, or control the terminal."""
    with responding(directory / "s", response) as request:
        code = probes.main([f"--{state}", "--socket", f"{directory}/s", "--timeout=1m"])
    output = "".join(capfd.readouterr())
    assert request.result().startswith(f"GET /{state}z ".encode())
    assert (code, output[: len(expected)], output.count("\n")) == (int(response != PASSED), expected, 1)


@pytest.mark.parametrize(
    "line", ["--live --ready", "--live=yes", "default --ready", "--live --timeout", "--live --timeout soon"]
)
def test_usage_error_exits_1(capfd, line):
    """Docker reserves the exit code 2."""
    assert probes.main(line.split()) == 1
    (error,) = capfd.readouterr().err.splitlines()
    assert error.startswith("leader health: ")


def test_help_is_shown_beside_a_probes_option():
    """The fast path leaves it to the full command line."""
    result = run([sys.executable, "-m", "leader", "health", "--live", "--help"], {})
    assert (result.code, "--ready" in result.output) == (0, True)


def test_released_module_still_probes_silently(directory):
    """Existing images call it."""
    command, environment = [sys.executable, "-m", "leader.api.alive"], {"LEADER_SOCKET": f"{directory}/s"}
    with responding(directory / "s", PASSED):
        passed = run(command, environment)
    failed = run(command, environment)
    assert [(each.code, each.output + each.stderr) for each in (passed, failed)] == [(0, ""), (1, "")]


@pytest.mark.parametrize(
    ("language", "section", "file"),
    [
        ("haproxy", "From another machine", "examples/haproxy/haproxy.cfg"),
        ("ini", "With NRPE", "examples/monitoring/nrpe.cfg"),
        ("hcl", "With Consul", "examples/monitoring/consul.hcl"),
        ("dockerfile", "In a container", "packaging/container/Dockerfile"),
    ],
)
def test_manuals_example_is_part_of_a_tested_file(language, section, file):
    """Other tests use these files."""
    (block,) = blocks(language, section)
    assert block in (PROJECT / file).read_text()
