"""A block belongs to the process that entered it: a forked child neither ends nor prolongs it."""

from pathlib import Path

import pytest

from leader.model.runs import RunState
from tests.support.polling import always, until
from tests.unit.api.applications import GEVENT, application
from tests.unit.api.fakes import MUST_END, FakeSource, thread
from tests.unit.api.forking_programs import CHILD_STAYS, program
from tests.unit.api.lease_clock import long_lease_source

pytestmark = pytest.mark.stage("process")  # starts many processes

ONCE, LEAD = 'once("export")', "run_while_leader()"
OBSERVATION_S = 0.2
CHILD_EXITS = """
if os.fork() == 0:
    sys.exit(0)
os.wait()
say("child has exited")
"""


@pytest.fixture(params=["threads", "gevent", "asyncio"])
def runtime(request: pytest.FixtureRequest) -> str:
    """Provide each way of running the library."""
    return request.param


def granting_source() -> FakeSource:
    """Return a fake agent that leads and grants every claim."""
    source = long_lease_source()
    source.decides.set()
    return source


def test_child_exit_does_not_end_parent_run(path: Path, runtime: str) -> None:
    """The run stays active, and only the parent's result is recorded."""
    code = program(runtime, ONCE, CHILD_EXITS + "wait_for_test()\nsys.exit(7)")
    with thread(path, granting_source()) as served, application(path, code) as app:
        until(lambda: served.source.connected, "the run is active")
        app.proceed()
        assert app.read_line() == "child has exited"
        always(lambda: served.source.connected and not served.source.ended, "it stays active", OBSERVATION_S)
        app.proceed()
        until(lambda: served.source.ended, "the parent reports its result")
    assert [(run.state, run.code) for run in served.source.ended] == [(RunState.FAILED, 7)]


def test_child_exit_does_not_end_parent_leadership_block(path: Path, runtime: str) -> None:
    """The parent keeps its connection, and is still notified of a hand-over."""
    wait = "await asyncio.sleep(3600)" if runtime == "asyncio" else "block.lost.wait()"
    body = f"{CHILD_EXITS}try:\n    {wait}\nfinally:\n    say(block.reason)\n    os._exit(0)"
    with thread(path, granting_source()) as served, application(path, program(runtime, LEAD, body)) as app:
        (guard,) = until(lambda: list(served.source.guards["default"]), "the guard is connected")
        app.proceed()
        assert app.read_line() == "child has exited"
        always(lambda: served.source.guards["default"] == [guard], "it stays connected", OBSERVATION_S)
        served.notify_guards(MUST_END)
        assert app.read_line() == "this node hands its leadership over"


@pytest.mark.parametrize("call", [ONCE, LEAD], ids=["once", "run_while_leader"])
def test_child_does_not_keep_block_of_killed_parent_alive(path: Path, runtime: str, call: str) -> None:
    """Otherwise an idle pool worker would hide the crash, and delay every hand-over."""
    code = program(runtime, call, CHILD_STAYS)
    with thread(path, granting_source()) as served, application(path, code) as app:

        def is_connected() -> bool:
            return bool(served.source.connected or served.guards())

        until(is_connected, "the block is registered")
        app.proceed()
        assert app.read_line() == "child is running"
        app.process.kill()
        until(lambda: not is_connected(), "the agent notices the parent's death")
        always(lambda: not is_connected(), "the child does not reconnect", OBSERVATION_S)


def test_pending_claim_is_not_granted_to_forked_greenlet(path: Path) -> None:
    """Greenlets survive a fork, so the same call is waiting in both processes."""
    code = f"""{GEVENT}
def claim():
    try:
        with client.once("export", gap=3600, wait=600):
            say("parent runs" if os.getpid() == parent else "child runs")
    except leader.Undecided:
        say("parent is undecided" if os.getpid() == parent else "child is undecided")

parent, greenlet = os.getpid(), gevent.spawn(claim)
wait_for_test()
os.fork()
greenlet.join()
"""
    with thread(path, long_lease_source()) as served, application(path, code) as app:
        until(lambda: served.source.wishes, "the claim is waiting")
        app.proceed()
        assert app.read_line() == "child is undecided"
        served.loop.call_soon_threadsafe(served.source.decides.set)
        assert app.read_line() == "parent runs"
