"""Under gevent, other greenlets run while the library waits."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.polling import until
from tests.unit.api.applications import GEVENT, application
from tests.unit.api.fakes import thread
from tests.unit.api.lease_clock import long_lease_source

pytestmark = pytest.mark.stage("process")  # starts many processes

WAITS = {
    "once": 'client.once("export", gap=7200, wait=3600).__enter__()',
    "wait": "client.wait()",
    "run_while_leader": "client.run_while_leader().__enter__()",
    "query": "client.is_leader()",
    "events": "next(client.events())",
    "control": "client.pause()",
}
RETRYING_WAITS = ("once", "wait", "run_while_leader")


def waiting_program(calls: list[str]) -> str:
    """Return a program that starts each call in a greenlet, and then counts those that are still waiting."""
    return f"""{GEVENT}
client.timeout = 3600
greenlets = [gevent.spawn(call) for call in [{", ".join(f"lambda: {call}" for call in calls)}]]
gevent.sleep(0.3)
say(sum(not greenlet.dead for greenlet in greenlets))
"""


def test_retries_do_not_block_while_agent_is_down(path: Path) -> None:
    """The sleep between retries yields, although gevent was activated after the library's import."""
    calls = [WAITS[name] for name in RETRYING_WAITS]
    with application(path, waiting_program(calls)) as app:
        assert app.read_line() == str(len(calls))


@pytest.mark.parametrize("backlog", ["free", "full"])
def test_requests_do_not_block_while_agent_is_hung(path: Path, backlog: str) -> None:
    """They wait for the response, or for room in the listen backlog."""
    with socket.socket(socket.AF_UNIX) as listening, socket.socket(socket.AF_UNIX) as other:
        listening.bind(str(path))
        listening.listen(0 if backlog == "full" else 100)
        other.connect(str(path))
        with application(path, waiting_program(list(WAITS.values()))) as app:
            assert app.read_line() == str(len(WAITS))


def test_result_report_does_not_block_while_agent_is_hung(path: Path) -> None:
    """The other greenlet runs before the `with` statement has ended."""
    code = f"""{GEVENT}
import leader.api.run_reporting
leader.api.run_reporting.END_REPORT_TIMEOUT_NS = 3600 * 10**9
with client.once("export"):
    say("running")
    wait_for_test()
    gevent.spawn_later(0.3, say, "other greenlet runs")
say("block has ended")
"""
    source = long_lease_source()
    source.decides.set()
    with ExitStack() as agent, application(path, code) as app:
        agent.enter_context(thread(path, source))
        assert app.read_line() == "running"
        until(lambda: source.connected, "the run is active")
        agent.close()
        path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as hung:
            hung.bind(str(path))
            hung.listen()
            app.proceed()
            assert app.read_line() == "other greenlet runs"
