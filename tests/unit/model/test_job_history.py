"""A job's history loses no failure, and converges in any order of delivery."""

from dataclasses import replace
from functools import reduce
from random import Random

import pytest

from leader.jobs.history.records import HISTORY_SCHEMA
from leader.jobs.history.status_builder import job_status
from leader.model.job_history import MAX_RUNNING_RUNS, JobHistory, JobHistoryEntry
from leader.records.table import ReplicatedRecordTable

EMPTY = JobHistory(("job", "default"))
MINUTE = 60_000


def run(minute: float, state: str, minutes: int = 0) -> JobHistoryEntry:
    """Build a run that was called at `minute` and lasted `minutes`."""
    at = int(minute * MINUTE)
    return JobHistoryEntry(f"n{at}", state, "a", 1, at, at, minutes * MINUTE, gap_ms=45_000)


def extended(history: JobHistory, *runs: JobHistoryEntry) -> JobHistory:
    """Add runs one at a time."""
    return reduce(lambda result, added: result.with_runs((added,)), runs, history)


def test_long_run_failure_counts_although_later_runs_finished_first() -> None:
    """The run is not trimmed while it runs, and only a success after its end resolves it."""
    history = extended(EMPTY, run(1, "running"), *(run(n, "done") for n in range(2, 50)))
    assert history.running == (run(1, "running"),)
    history = extended(history, run(1, "failed", 50))
    assert history.failure == run(1, "failed", 50)
    assert extended(history, run(52, "done")).failure is None


def test_late_success_of_earlier_run_does_not_resolve_failure() -> None:
    """A recovery needs a run that started after the failure."""
    assert extended(EMPTY, run(2, "failed"), run(1, "done", 5)).failure == run(2, "failed")


def test_rerun_resolves_an_interruption_that_was_noticed_later() -> None:
    """Both belong to one tick, even if the clocks show the rerun first."""
    assert extended(EMPTY, run(1, "done"), run(1.01, "interrupted", 1)).failure is None


def test_skips_and_failures_evict_neither_each_other_nor_last_success() -> None:
    """The counts continue beyond the stored runs."""
    history = extended(EMPTY, run(1, "done", 3), *(run(n, "failed") for n in range(5, 40)))
    history = reduce(JobHistory.with_skip, (run(n, "skipped") for n in range(40, 70)), history)
    assert (history.last_success, history.longest_success_ms) == (run(1, "done", 3), 3 * MINUTE)
    assert (history.failure, history.skips_in_a_row, len(history.runs)) == (run(39, "failed"), 30, 21)
    history = extended(history, run(70, "running"))
    assert (history.skips_in_a_row, history.skipped_total) == (0, 30)


def test_merging_stale_history_restores_neither_running_run_nor_failure() -> None:
    """A node that was off merges its old file."""
    stale = extended(EMPTY, run(1, "failed"), run(2, "running"))
    current = extended(stale, *(run(n, "done") for n in range(2, 30)))
    assert stale.merge(current) == current.merge(stale) == current
    assert replace(stale, cleared_ms=3 * MINUTE).merge(stale).failure is None


def test_missed_run_counts_once_and_only_if_no_node_called_the_job() -> None:
    """Every follower reports the same miss."""
    history = extended(EMPTY, run(1, "missed"), run(1.01, "missed"))
    assert len(history.runs) == 1
    assert extended(history, run(0.99, "running")).failure is None
    assert history.with_skip(run(1.02, "disabled")).failure is None


def test_success_dated_in_the_future_hides_no_failure() -> None:
    """A clock was wrong and has been set back."""
    history = extended(EMPTY, run(1000, "done"))
    failed = run(5, "failed")._replace(order_ms=history.next_order_ms(5 * MINUTE, 5 * MINUTE))
    assert extended(history, failed).failure == failed


def test_run_on_a_dead_node_is_shown_as_interrupted() -> None:
    """This needs no write, so it shows at once."""
    status = job_status(extended(EMPTY, run(1, "running")), alive={"b"}, with_runs=False)
    assert (status.running, status.failure.state) == ((), "interrupted")


def test_largest_job_history_fits_into_a_record() -> None:
    """Otherwise a write could fail."""
    states = ["running"] * 2 * MAX_RUNNING_RUNS + ["done", "failed", "disabled"] * 20
    large = 2**63 - 1
    runs = (
        JobHistoryEntry(f"{n:064}", state, "n" * 64, large, 10**14, large, large, 255, 10**8, streak=large)
        for n, state in enumerate(states)
    )
    table, copy = ReplicatedRecordTable(HISTORY_SCHEMA), ReplicatedRecordTable(HISTORY_SCHEMA)
    table.put("job:default", EMPTY.with_runs(runs))
    copy.receive(table.records["job:default"])
    assert copy == table


@pytest.mark.parametrize("seed", range(10))
def test_concurrent_history_writers_converge(seed: int) -> None:
    """Merging ends, and the last failure is on every node."""
    random, messages = Random(seed), []

    def broadcast(record, is_local) -> None:
        messages.extend((table, record) for table in tables if is_local)

    def deliver(count: int) -> None:
        for _ in range(count):
            if messages:
                table, record = messages.pop(random.randrange(len(messages)))
                table.receive(record)

    tables = [ReplicatedRecordTable(HISTORY_SCHEMA, broadcast) for _ in range(3)]
    states = "running", "done", "failed", "missed", "interrupted", "skipped"
    runs = [run(random.randrange(1, 60) / 2, random.choice(states), random.randrange(5)) for _ in range(40)]
    runs.insert(random.randrange(40), run(99, "failed"))
    for added in runs:
        table = random.choice(tables)
        history = table.get("job", EMPTY)
        table.put("job", history.with_skip(added) if added.state == "skipped" else extended(history, added))
        deliver(random.randrange(6))
    deliver(2000)
    assert not messages
    assert tables[0].records == tables[1].records == tables[2].records
    assert tables[0]["job"].failure == run(99, "failed")
