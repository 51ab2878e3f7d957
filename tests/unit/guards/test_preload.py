"""A guard imports nothing after a wait or after its job's start: an upgrade may have replaced the files."""

import os
import pwd
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from leader.guards import preload
from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.unit.guards.scripted_guard import NO_RESPONSE, ScriptedAgent, granted, response, scripted_agent

WAIT = "the wait begins\n"
GUARD = f"""
import os, time
from leader.__main__ import main, shell

def sleep(seconds, original=time.sleep, guard_pid=os.getpid()):
    if os.getpid() == guard_pid:
        os.write(2, {WAIT.encode()})
    original(seconds / 100)

time.sleep = sleep
"""
REPORTS_IN_BACKGROUND = """
from leader.guards import claimed_run
claimed_run.report_end = lambda run, *end: run.retry_in_background(run.path, run.build_end_request(*end, 0))
"""
ONCE = "once", "report", "-c", "echo failure >&2; exit 3"
ALL_OPTIONS = "--lock=database", "--retries=1", "--retry-delay=1ms", "--max-run=1h"


class TracedGuard:
    """A real guard whose imports and waits are written to one file."""

    def __init__(self, directory: Path, agent: ScriptedAgent) -> None:
        self.agent, self.directory = agent, directory
        self._trace = directory / "trace"

    def run(self, program: str, *arguments: str, **variables: str) -> int:
        """Run the Python code `program`, and return its exit code."""
        command = [sys.executable, "-X", "importtime", "-c", GUARD + program, *arguments]
        environment = os.environ | {"LEADER_SOCKET": str(self.directory / "socket")} | variables
        with self._trace.open("a") as trace:
            streams = {"stdin": subprocess.DEVNULL, "stdout": trace, "stderr": trace}
            return subprocess.call(command, env=environment, timeout=WAIT_TIMEOUT_S, **streams)

    def mark_wait(self) -> None:
        with self._trace.open("a") as trace:
            trace.write(WAIT)

    def has_imported(self, module: str) -> bool:
        return f" {module}\n" in self._trace.read_text()

    def imports_after_wait(self) -> list[str]:
        _, after = self._trace.read_text().split(WAIT, 1)
        return [line.split()[-1] for line in after.splitlines() if line.startswith("import time:")]


@pytest.fixture
def guard(directory):
    """The guard, with an agent that grants its claim."""
    with scripted_agent(directory / "socket") as agent:
        yield TracedGuard(directory, agent)


def with_preload_delay(delay_ms: int) -> str:
    """Return the code of a guard with this `PRELOAD_DELAY_MS`."""
    return f"from leader.guards import preload; preload.PRELOAD_DELAY_MS = {delay_ms}; main()"


@pytest.mark.parametrize("headers", [{"keep_output": 1}, {"keep_output": 1, "log_output": 1}], ids=len)
def test_guard_imports_nothing_after_a_slow_response_to_its_claim(guard, headers):
    """The agent keeps the request pending while no node leads."""

    def respond_late():
        until(lambda: guard.has_imported("leader.guards.output_log"), "the guard prepares to wait")
        guard.mark_wait()
        return granted(**headers)

    guard.agent.respond("claim", respond_late)
    assert guard.run(with_preload_delay(0), *ONCE, *ALL_OPTIONS) == 3
    assert guard.imports_after_wait() == []
    assert guard.agent.bodies("end")[0]["output"]


def test_guard_imports_nothing_after_retrying_its_claim(guard):
    """The agent is restarting. The check of `--stop-on-loss` then ends the call."""
    guard.agent.respond("claim", NO_RESPONSE, granted(keep_output=1, log_output=1))
    guard.agent.respond("leader", response(404, elections="other"))
    assert guard.run(with_preload_delay(1_000_000), *ONCE, "--stop-on-loss") == 2
    assert guard.imports_after_wait() == []


@pytest.mark.parametrize("headers", [{"keep_output": 1}, {"keep_output": 1, "log_output": 1}], ids=len)
def test_guard_with_a_prompt_claim_imports_nothing_after_asking_for_its_turn(guard, headers):
    """The run then fails, and its result is reported in the background."""
    guard.agent.respond("claim", granted(**headers))
    guard.agent.respond("turn", lambda: guard.mark_wait() or response())
    assert guard.run(REPORTS_IN_BACKGROUND + with_preload_delay(1_000_000), *ONCE, *ALL_OPTIONS) == 3
    until(lambda: guard.agent.bodies("end"), "the result is reported")
    assert guard.imports_after_wait() == []
    assert guard.has_imported("leader.guards.output_log") == ("log_output" in headers)


def test_prompt_call_imports_no_module_that_its_run_does_not_need(guard):
    """Each would slow down every job."""
    assert guard.run(with_preload_delay(1_000_000), *ONCE) == 3
    optional = "api.waiting", "guards.lease", "guards.retries", "guards.output_relay", "guards.output_log"
    assert [module for module in optional if guard.has_imported(f"leader.{module}")] == []


def test_crontab_shell_imports_nothing_after_waiting_in_vain(guard):
    """It limits the rate of its error message with a file."""
    guard.agent.respond("claim", NO_RESPONSE, response(claim="missed"))
    program = f"""
from leader.guards import crontab_shell
crontab_shell.RATE_LIMIT_DIR = "{guard.directory}/reported"
shell()"""
    assert guard.run(program, "-c", "true") == 75
    assert guard.imports_after_wait() == []
    assert any((guard.directory / "reported").iterdir())


def test_claiming_line_imports_nothing_after_waiting_for_the_first_scan(guard):
    """It then derives the job's name from its shell's line."""
    rows = f"dump default {pwd.getpwuid(os.getuid()).pw_name}\n".encode()
    program = f"""
from leader.guards import cron_caller
contents = [b"sh\\0-c\\0LEADER_JOB=dump leader is-leader && dump\\0", b"*", {rows}]
cron_caller.read_file = lambda _path: contents.pop(0)
main()"""
    guard.agent.respond("line", response(claim="yours"))
    assert guard.run(program, "is-leader", LEADER_CRON_CALL="0") == 0
    assert guard.imports_after_wait() == []


def test_claim_socket_preloads_before_waiting_for_a_full_backlog(directory, monkeypatch):
    """A connection that succeeds at once imports nothing."""
    preloads, path = [], str(directory / "socket")
    monkeypatch.setattr(preload, "preload_output_modules", lambda: preloads.append(True))
    with socket.socket(socket.AF_UNIX) as listening, ExitStack() as stack:
        listening.bind(path)
        listening.listen(0)
        with pytest.raises(BlockingIOError):
            for _ in range(10):
                sock = preload.open_claim_socket()
                stack.callback(sock.close)
                sock.setblocking(False)
                sock.connect(path)
    assert preloads == [True]
