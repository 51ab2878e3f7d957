"""The report of a run that two leaders have started: one event for each job and split, and no false one."""

import json

import pytest

from leader.alerts.messages import format_line
from leader.alerts.records import SECOND_START_SCHEMA
from leader.base.clock import utc_iso
from leader.base.durations import MINUTE_MS
from leader.jobs.history.records import HISTORY_SCHEMA, decode_run, encode_run
from leader.model.gap import DEFAULT_GAP_MS, MANUAL_NONCE_PREFIX, late_nonce_prefix
from leader.model.job_history import UNKNOWN_GAP_MS, JobHistory, JobHistoryEntry
from leader.problems.kinds import ProblemKind
from tests.simulation.alert_cluster import START_MS, AlertCluster


def start(node: str, term: int, minute: int = 0, state: str = "done", **changes) -> JobHistoryEntry:
    """Return a run that its agent has granted as the first start."""
    at_ms = START_MS + minute * MINUTE_MS
    run = JobHistoryEntry(f"{node}-{minute}", state, node, term, at_ms, at_ms, gap_ms=DEFAULT_GAP_MS)
    return run._replace(**{"is_first_start": True, **changes})


def reports_after(cluster: AlertCluster, *runs: JobHistoryEntry, job: str = "pay") -> list[str]:
    """Add runs to a job's history, and return the reports of second starts that follow."""
    key, known = (job, "default"), len(cluster.messages)
    cluster.jobs[key] = cluster.jobs.get(key, JobHistory(key)).with_runs(runs)
    cluster.run(3)
    sent = (entry for _, entry in cluster.messages[known:])
    return [format_line(entry) for entry in sent if entry.alert.problem.kind == ProblemKind.SECOND_START]


@pytest.fixture
def cluster() -> AlertCluster:
    """Provide three nodes without a crontab."""
    return AlertCluster([])


def test_report_has_the_time_of_the_first_doubled_run_and_both_nodes(cluster):
    """The stored alert keeps its command."""
    runs = [start(node, term, minute) for minute in range(3) for node, term in (("a", 1), ("b", 2))]
    outcome = f"pay started twice, on a and on b at {utc_iso(START_MS)}"
    assert reports_after(cluster, *runs) == [f"{outcome} (so did 2 more of its runs): leader job runs pay"]
    stored = json.dumps(SECOND_START_SCHEMA.encode(cluster.messages[-1][1].alert))
    assert SECOND_START_SCHEMA.decode(json.loads(stored)).problem.command == "leader job runs pay"


def test_second_start_that_only_one_check_finds_is_not_reported(cluster):
    """A waiting run looks like one until its ticket arrives."""
    key = "pay", "default"
    cluster.jobs[key] = JobHistory(key).with_runs([start("a", 1), start("b", 2)])
    cluster.run(1)
    del cluster.jobs[key]
    assert reports_after(cluster, start("a", 1)) == []


@pytest.mark.parametrize("old_state", ["running", "done", "failed", "stopped", "interrupted"])
@pytest.mark.parametrize("new_state", ["running", "done", "interrupted"])
def test_second_start_is_reported_whatever_the_states(cluster, old_state, new_state):
    """A long job need not end first."""
    assert len(reports_after(cluster, start("a", 1, state=old_state), start("b", 2, state=new_state))) == 1


REPORTED = {
    "the old leader is an older agent": (start("a", 1, is_first_start=False), start("b", 2)),
    "only Redis had the first run": (
        start("a", 1, is_first_start=False, gap_ms=UNKNOWN_GAP_MS),
        start("b", 2),
    ),
    "one node in two terms": (start("a", 1), start("a", 2, nonce="again")),
    "the second start is late": (start("a", 1), start("b", 2, nonce=f"{late_nonce_prefix(MINUTE_MS)}x")),
    "the clocks differ": (start("a", 1, tick_ms=START_MS + DEFAULT_GAP_MS - 1), start("b", 2)),
}
NOT_REPORTED = {
    "two scheduled runs": (start("a", 1, tick_ms=START_MS + DEFAULT_GAP_MS), start("b", 2)),
    "a rerun, or an older agent's start": (start("a", 1), start("b", 2, is_first_start=False)),
    "a claim on a minority": (start("a", 1, state="interrupted", is_first_start=False), start("b", 2)),
    "a claim of a dead node": (start("a", 1, state="running", is_first_start=False), start("b", 2)),
    "a manual run": (start("a", 1, nonce=f"{MANUAL_NONCE_PREFIX}x", is_first_start=False), start("b", 2)),
    "one leader": (start("a", 1), start("a", 1, nonce="again"), start("b", 2, minute=1)),
    "a shortened gap": (start("a", 1), start("b", 2, tick_ms=START_MS + 20_000, gap_ms=15_000)),
    "a lengthened gap": (start("a", 1), start("b", 2, minute=1, gap_ms=10 * MINUTE_MS)),
}


@pytest.mark.parametrize("case", [*REPORTED, *NOT_REPORTED])
def test_only_two_leaders_starts_of_one_run_are_reported(cluster, case):
    """Only a run that certainly started counts, and only a second start that nobody asked for."""
    assert len(reports_after(cluster, *(REPORTED | NOT_REPORTED)[case])) == (case in REPORTED)


def test_each_job_and_split_gets_one_event(cluster):
    """Further runs of the same split, a new sender and the trimming of the history cause no other."""
    assert len(reports_after(cluster, start("a", 1, state="running"), start("b", 2, state="running"))) == 1
    assert reports_after(cluster, start("a", 1, 1), start("b", 2, 1)) == []
    assert len(reports_after(cluster, start("a", 1), start("b", 2), job="mail")) == 1
    cluster.power_off("a")
    assert reports_after(cluster) == []
    assert len(reports_after(cluster, start("b", 2, 2), start("c", 3, 2))) == 1
    # Only the first split's runs remain, because they are still running.
    assert reports_after(cluster, *(start("c", 3, minute) for minute in range(3, 15))) == []


@pytest.mark.parametrize("in_crontab", [False, True])
@pytest.mark.parametrize("is_first_start", [False, True])
def test_mark_is_stored_within_the_released_format(in_crontab, is_first_start):
    """A released agent takes eleven values, and the truth of the tenth."""
    run = start("a", 1, in_crontab=in_crontab, is_first_start=is_first_start)
    values = json.loads(json.dumps(encode_run(run)))
    assert (len(values), bool(values[9]), decode_run(values)) == (11, in_crontab, run)


def test_mark_survives_a_merge_with_an_unmarked_result():
    """Results come from Redis and from older agents without it."""
    marked = JobHistory(("pay", "default"), (start("a", 1, state="running"),))
    merged = marked.with_runs([start("a", 1, is_first_start=False)])
    assert HISTORY_SCHEMA.decode(json.loads(json.dumps(HISTORY_SCHEMA.encode(merged)))).runs == (
        start("a", 1),
    )
