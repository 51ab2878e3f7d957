"""`leader is-leader` imports little, and handles a thousand concurrent calls."""

import signal
import subprocess
import threading
from pathlib import Path

import pytest

from leader.api.client import Client
from tests.e2e.asking import IsLeaderRunner
from tests.support.agents import Settings, quorum_of
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.processes import run
from tests.unit.api.fakes import process

pytestmark = pytest.mark.stage("timing")

ALLOWED_MODULES = {
    "_socket",
    "leader",
    "leader.__main__",
    "leader.base",
    "leader.base.clock",
    "leader.fastpath",
    "leader.base.paths",
}
"""The modules that is-leader may load in addition to those of Python's startup."""

PRINT_MODULES = """
import atexit, posix, sys
sys.argv = {argv!r}
end = posix._exit
def tell(code):
    sys.stderr.write("\\n".join(sys.modules))
    sys.stderr.flush()
    end(code)
posix._exit = tell
exec(compile(open({script!r}).read(), {script!r}, "exec"))
"""


def loaded_modules(ask: IsLeaderRunner, *arguments: str, command: str = "is-leader") -> set[str]:
    """Return the modules that a command loads with these arguments, beyond those of Python's startup."""
    python = str(Path(ask.program).with_name("python"))
    at_startup = run([python, "-P", "-c", "import sys; print(*sys.modules)"], ask.environment).output.split()
    code = PRINT_MODULES.format(argv=[ask.program, command, *arguments], script=f"{ask.program}-python")
    lines = run([python, "-P", "-c", code], ask.environment).stderr.splitlines()
    return {line for line in lines if not line.startswith("leader is-leader: ")} - {*at_startup, "atexit"}


def test_is_leader_imports_only_allowed_modules(path: Path, ask: IsLeaderRunner) -> None:
    """It loads only `_socket` and its own modules, whatever the response or error."""
    with process(path):
        for arguments in ([], ["-v"], ["nope"], ["--bogus"], ["--socket", "/nowhere"]):
            assert loaded_modules(ask, *arguments) == ALLOWED_MODULES


def test_health_probe_imports_only_one_more_module(path: Path, ask: IsLeaderRunner) -> None:
    """Above all, it loads neither typer nor rich."""
    with process(path):
        added = loaded_modules(ask, "--live", command="health") - ALLOWED_MODULES
    assert added == {"leader.api", "leader.api.probes"}


def test_duration_option_imports_only_the_duration_parser(path: Path, ask: IsLeaderRunner) -> None:
    """`--for` and `--timeout` must be fast too."""
    with process(path):
        added = loaded_modules(ask, "--for", "1s") - ALLOWED_MODULES
    assert {name for name in added if name.partition(".")[0] == "leader"} == {"leader.base.durations"}
    assert "re" not in added


@pytest.mark.stage("load")
@pytest.mark.timeout(240)
def test_thousand_concurrent_calls_all_get_correct_exit_code(ask: IsLeaderRunner) -> None:
    """Cron starts many jobs in one second. The agent is real, and some calls name an unknown election.

    Like cron's jobs, the calls have their own session, because the scheduler shares CPUs between sessions.
    """
    script = (
        f'for i in $(seq 100); do {ask.program} is-leader nope --timeout 50s 2>/dev/null & b="$b $!"; '
        f'for j in $(seq 9); do {ask.program} is-leader & a="$a $!"; done; done; '
        'for p in $a; do wait $p; echo "yes $?"; done; for p in $b; do wait $p; echo "nope $?"; done'
    )
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls, lease="10s")) as node:
        node.start()
        until(node.leads, "the node leads")
        done = subprocess.run(
            ["/bin/sh", "-c", script],
            env=ask.environment | {"LEADER_SOCKET": str(node.socket)},
            capture_output=True,
            text=True,
            timeout=200,
            check=True,
            start_new_session=True,
        )
    answers = done.stdout.splitlines()
    assert (answers.count("yes 0"), answers.count("nope 2")) == (900, 100)
    assert done.stderr == ""


@pytest.mark.stage("load")
def test_thousand_requests_queued_at_stopped_agent_succeed_after_resume(path: Path) -> None:
    """A full listen backlog rejects none of them."""
    answers: list[bool] = []
    with process(path, remaining_ms=100_000) as agent:
        agent.send_signal(signal.SIGSTOP)
        client = Client(path, timeout=40)
        threads = [threading.Thread(target=lambda: answers.append(client.is_leader())) for _ in range(1000)]
        for thread in threads:
            thread.start()
        agent.send_signal(signal.SIGCONT)
        for thread in threads:
            thread.join()
    assert answers == [True] * 1000
