"""The upkeep of the histories: abandoned runs, orphaned tickets and jobs that a scan finds late."""

from dataclasses import replace

import pytest

from leader.api.job_settings import LOCK, JobSettings
from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.jobs.history.maintenance import (
    ABANDON_TIMEOUT_NS,
    LOST_NODE_TIMEOUT_NS,
    PROTECTION_INTERVAL_NS,
    JobHistoryMaintainer,
    JobRunLivenessEvidence,
)
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import history_in_memory

KEY = "dump", "default"
NOBODY = JobRunLivenessEvidence((), (), ())


class Node:
    """Node a, with a history and its upkeep."""

    def __init__(self, virtual_clock):
        self.clock, self.leads, self.history = virtual_clock, True, history_in_memory()
        self._maintainer = JobHistoryMaintainer(self.history, "a", lambda _election: self.leads)

    def record(self, node="a", state=RunState.RUNNING):
        """Record a run that holds a lock."""
        run = RunRecord("dump", "n", state, node, "default", 1, clock.wall_ms())
        self.history.record(run, gap_ms=45_000)
        self.history.tickets.open(run, JobSettings({LOCK: "db"}), is_waiting=False)
        return run

    def maintain(self, after_ns=0, evidence=NOBODY, connected=()):
        self.clock.elapsed_ns += after_ns
        self._maintainer.maintain(connected, lambda: evidence)

    @property
    def run(self):
        return self.history.find_run(KEY, "n")

    @property
    def is_locked(self):
        return bool(self.history.tickets.queue("db"))


@pytest.fixture
async def node(virtual_clock):
    """Provide a leader that has synced."""
    return Node(virtual_clock)


async def test_own_run_without_a_process_ends_only_after_the_timeout(node):
    """Its guard may be about to reconnect. A follower checks its own runs too."""
    node.leads = False
    node.record()
    node.maintain()
    node.maintain(ABANDON_TIMEOUT_NS)
    assert (node.run.state, node.is_locked) == (RunState.RUNNING, True)
    node.maintain(1)
    assert (node.run.state, node.is_locked) == (RunState.INTERRUPTED, False)


async def test_no_run_is_interrupted_before_the_first_sync(node):
    """After a restart, the file can show a run as running although Redis has its result."""
    node.record()
    node.history._records.has_synced = False
    node.maintain()
    node.maintain(2 * ABANDON_TIMEOUT_NS)
    assert node.run.state == RunState.RUNNING


@pytest.mark.parametrize(
    "proof",
    [{"local_nonces": {"n"}}, {"delayed_jobs": {"dump"}}, {"is_run_of_namesake": {"n"}.__contains__}],
    ids=["process", "delayed report", "namesake"],
)
async def test_sign_of_life_restarts_the_timeout(node, proof):
    """Each of them keeps the run and its lock."""
    node.record()
    node.maintain()
    node.maintain(2 * ABANDON_TIMEOUT_NS, replace(NOBODY, **proof))
    node.maintain(ABANDON_TIMEOUT_NS)
    assert (node.run.state, node.is_locked) == (RunState.RUNNING, True)


@pytest.mark.parametrize(
    ("leads", "recently_seen", "state"),
    [(True, "a", "interrupted"), (True, "ab", "running"), (False, "a", "running")],
)
async def test_only_the_leader_interrupts_the_run_of_a_silent_node(node, leads, recently_seen, state):
    """A follower that is cut off sees no other node, and would raise a false alarm."""
    node.leads = leads
    node.record("b")
    evidence = JobRunLivenessEvidence((), {"a"}, set(recently_seen))
    node.maintain(0, evidence)
    node.maintain(ABANDON_TIMEOUT_NS + 1, evidence)
    assert (node.run.state, node.is_locked) == (state, True)


async def test_interrupted_run_lasts_until_its_node_was_last_alive(node):
    """The time in which the node was silent, but recently seen, does not count."""
    node.record("b")
    node.maintain(7 * SECOND_NS, JobRunLivenessEvidence((), {"b"}, {"b"}))
    node.maintain(7 * SECOND_NS, JobRunLivenessEvidence((), (), {"b"}))
    node.maintain(ABANDON_TIMEOUT_NS + 1)
    assert (node.run.state, node.run.duration_ms) == (RunState.INTERRUPTED, 7000)


@pytest.mark.parametrize(
    ("alive", "silent_ns", "is_locked"),
    [("", LOST_NODE_TIMEOUT_NS, True), ("", LOST_NODE_TIMEOUT_NS + 1, False), ("b", 10**15, True)],
)
async def test_lost_node_loses_its_lock_after_ten_minutes(node, alive, silent_ns, is_locked):
    """Until then it may only be cut off."""
    node.record("b")
    node.maintain(0, replace(NOBODY, alive=set(alive), silent_for_ns=lambda _node: silent_ns))
    assert node.is_locked == is_locked


async def test_connected_run_is_running_again_and_regains_its_lock(node):
    """The leader has given it up during a partition."""
    run = node.record()
    node.history.interrupt(KEY, "n", 5)
    node.history.tickets.end_for_lost_node(run)
    node.maintain(0, replace(NOBODY, local_nonces={"n"}), [run])
    assert (node.run.state, node.is_locked) == (RunState.RUNNING, True)


async def test_result_stays_although_its_process_is_still_connected(node):
    """A guard reports before it exits."""
    run = node.record(state=RunState.DONE)
    before = node.run
    node.maintain(0, NOBODY, [run])
    assert node.run == before


@pytest.mark.parametrize("has_synced", [True, False])
async def test_run_counts_as_crons_once_a_scan_has_found_its_line(node, has_synced):
    """The line was added just before it was due."""
    node.record(state=RunState.FAILED)
    node.maintain()
    assert not node.history.get(KEY).was_in_crontab
    node.history._records.has_synced = has_synced
    node.history.crontabs._keys = frozenset({KEY, ("never-run", "default")})
    node.maintain()
    assert node.history.get(KEY).was_in_crontab == has_synced
    assert list(node.history.jobs()) == [KEY]


async def test_delayed_changes_are_written(node):
    """The other nodes learn of them in no other way."""
    node.record(state=RunState.DONE)
    node.maintain()
    assert "dump:default" in node.history._table


@pytest.mark.parametrize(
    ("leads", "has_synced", "updates"), [(True, True, 1), (False, True, 0), (True, False, 0)]
)
async def test_synced_leader_updates_the_protection_every_ten_minutes(node, leads, has_synced, updates):
    """A stale copy must not overwrite the stored flag."""
    node.record(state=RunState.DONE)
    updated = []
    node.leads, node.history._records.has_synced = leads, has_synced
    node.history.update_protection = updated.append
    node.maintain(PROTECTION_INTERVAL_NS)
    assert not updated
    node.maintain(1)
    node.maintain(PROTECTION_INTERVAL_NS)
    assert updated == [KEY] * updates
