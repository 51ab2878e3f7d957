"""The reservations of a stopping agent, and their end when its node is forgotten."""

import pytest

from leader.api.job_settings import LOCK, NEEDS, RERUN, JobSettings
from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.jobs.waiting import run_holds
from leader.jobs.waiting.run_holds import HOLD_MS, end_tickets_of_forgotten_node, hold_running_commands
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import history_in_memory

pytestmark = pytest.mark.usefixtures("virtual_clock")
LOCKED, KEY = {LOCK: "db"}, ("dump", "default")


def start(history, settings, node="a", *, is_waiting=False):
    """Record a run, and return a function that reads its ticket."""
    run = RunRecord("dump", f"on-{node}", RunState.RUNNING, node, "default", 1, clock.wall_ms())
    history.record(run, 45_000)
    history.tickets.open(run, JobSettings(settings), is_waiting=is_waiting)
    return lambda: history.tickets.get(KEY, JobHistoryEntry.from_record(run))


async def stop_agent(history, lost=(), *, is_shutting_down=False):
    """Let the agent of node a write its reservations."""

    async def may_be_shutting_down(**_):
        return is_shutting_down

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run_holds, "may_be_shutting_down", may_be_shutting_down)
        return await hold_running_commands(history, "a", lost, uses_cron=True)


@pytest.mark.parametrize(
    ("settings", "is_waiting", "node", "lost", "is_held"),
    [
        (LOCKED, False, "a", (), True),
        (LOCKED, True, "a", (), False),
        ({RERUN: HOUR_MS}, True, "a", (), True),
        ({NEEDS: "parent"}, False, "a", (), False),
        (LOCKED, False, "b", (), False),
        (LOCKED, False, "a", ("on-a",), False),
    ],
)
async def test_only_an_own_live_run_with_a_lock_or_rerun_is_held(settings, is_waiting, node, lost, is_held):
    """A waiting run holds no lock."""
    history = history_in_memory()
    ticket = start(history, settings, node, is_waiting=is_waiting)
    assert await stop_agent(history, lost) == is_held
    assert ticket().held_until_ms == (clock.wall_ms() + HOLD_MS if is_held else 0)


async def test_shutdown_withdraws_an_earlier_reservation(caplog):
    """The command is about to be killed. Only the reservation is worth a warning."""
    history = history_in_memory()
    ticket = start(history, LOCKED)
    await stop_agent(history)
    assert await stop_agent(history, is_shutting_down=True)
    assert (ticket().held_until_ms, caplog.text.count("wait up to 10")) == (0, 1)


async def test_forgotten_node_loses_its_tickets():
    """No other event, and no other node's run, is affected."""
    history = history_in_memory()
    tickets = [start(history, LOCKED, node) for node in "bc"]
    end_tickets_of_forgotten_node(history, {"event": "paused", "dropped": "c"})
    end_tickets_of_forgotten_node(history, {"event": "forgotten", "dropped": "b"})
    assert [ticket().has_ended for ticket in tickets] == [True, False]
