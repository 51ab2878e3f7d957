"""The table of runs: merging, filters and fair trimming."""

from collections import Counter
from contextlib import closing
from dataclasses import replace
from random import Random

import pytest

from leader.jobs.run_log import retention, run_table
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.logged_run import END_OF_LOG, LoggedRun
from leader.jobs.run_log.run_table import ExportedRun, RunQuery
from leader.model.facts import KNOWN_CODE_FACTS, NO_FACTS
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunDetails
from tests.support.run_log import database_in_memory

MINUTE = 60_000


@pytest.fixture
def db():
    """Provide an empty log."""
    with closing(database_in_memory(run_table.SCHEMA)) as connection:
        yield connection


def row(minute: float, state: str = "done", job: str = "pay:default", **fields) -> LoggedRun:
    """Return a run that was called in this minute."""
    return LoggedRun(int(minute * MINUTE), job, f"run{minute}", state, "a")._replace(**fields)


def found(db, **filters) -> list[LoggedRun]:
    """Return all matching runs, oldest first."""
    return run_table.find(db, RunQuery(limit=10_000, **filters)).runs[::-1]


@pytest.mark.parametrize("seed", range(20))
def test_rows_merge_to_the_same_log_in_any_order(db, seed):
    """Results win over starts, a start disproves a miss, and a skip or miss of several nodes counts once."""
    reports = [
        *(row(1, "running", attempts=3), row(1, "interrupted", duration_ms=9), row(1, "failed", code=2)),
        *(row(2, "missed"), row(2.1, "missed"), row(2.2)),
        *(row(3, "missed"), row(3.1, "missed"), row(3.2, id="leader.manual-1")),
        *(row(4, "skipped", id="skip-1"), row(4.1, "skipped", id="skip-2"), row(4.2, "missed")),
        *(row(5, "disabled", id="skip-1", gap_ms=0), row(5.1, "disabled", id="skip-1", gap_ms=0)),
        *(row(6, "running"), row(6, "taken")),
        *(row(7, "interrupted", duration_ms=5), row(7, "running", duration_ms=6)),
        *(row(8, "stopped"), row(8, "running", stop_cause="time-limit"), row(8.1, "missed", "other:default")),
    ] * 2
    Random(seed).shuffle(reports)
    for report in reports:
        run_table.add(db, [report])
    assert found(db) == [
        row(1, "failed", code=2, attempts=3),
        row(2.2),
        row(3, "missed"),
        row(3.2, id="leader.manual-1"),
        row(4, "skipped", id="skip-1"),
        row(5, "disabled", id="skip-1", gap_ms=0),
        row(7, "running", duration_ms=6),
        row(8, "stopped", stop_cause="time-limit"),
        row(8.1, "missed", "other:default"),
    ]
    assert db.execute("SELECT sum(size) - (SELECT count(*) FROM runs) FROM shares").fetchone() == (0,)


def test_filters_select_exactly_their_runs(db):
    """A name is no prefix, a period excludes its end, and Ctrl-C is no failure."""
    runs = [
        row(1, id="abcdef12" * 4),
        row(2, "failed", "pay:other"),
        row(3, "missed", "pay2:default"),
        row(4, "stopped", id="leader.manual-12abcdef", code=130),
    ]
    run_table.add(db, runs)
    assert found(db, job="pay") == [runs[0], runs[1], runs[3]]
    assert found(db, job="pay", election="other") == found(db, election="other") == [runs[1]]
    assert found(db, only_failures=True) == found(db, since_ms=2 * MINUTE, until_ms=4 * MINUTE) == runs[1:3]
    assert [found(db, run_id=typed) for typed in ("abcd", "12ab", "abc")] == [[runs[0]], [runs[3]], []]
    assert (run_table.has_job(db, "pay"), run_table.has_job(db, "pa")) == (True, False)


def test_pages_split_runs_of_one_instant_without_loss(db):
    """The cursor is a whole key."""
    run_table.add(db, [row(1, job=f"job{number}:default") for number in range(5)])
    query = RunQuery(limit=3)
    first = run_table.find(db, query)
    second = run_table.find(db, replace(query, before=first.runs[-1].key))
    assert (first.has_more, second.has_more, first.runs + second.runs) == (True, False, found(db)[::-1])


def test_trimming_keeps_rare_jobs_and_failures(db, monkeypatch):
    """The frequent jobs keep equal shares of their newest successes."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 200)
    for minute in range(1, 501):
        runs = [row(minute, "done" if minute % 50 else "failed"), row(minute, job="sync:default")]
        run_table.add(db, runs + [row(minute, job="backup:default")] * (minute % 100 == 1))
        assert db.execute("SELECT count(*) FROM runs").fetchone()[0] <= 200
    counts = Counter((run.job, run.state) for run in found(db))
    assert (counts["backup:default", "done"], counts["pay:default", "failed"]) == (5, 10)
    assert min(counts["pay:default", "done"], counts["sync:default", "done"]) >= 89
    sync = run_table.find(db, RunQuery("sync", limit=500))
    assert [run.tick_ms for run in sync.runs] == list(range(500 * MINUTE, sync.trimmed_ms, -MINUTE))
    for query in (RunQuery("backup"), RunQuery(only_failures=True)):
        assert run_table.find(db, query).trimmed_ms == 0


def test_ever_new_long_job_names_stay_within_the_file_limit(db, monkeypatch):
    """The oldest jobs go, and the log remembers that it was trimmed."""
    monkeypatch.setattr(retention, "MAX_FILE_BYTES", 200_000)
    for minute in range(1, 3000):
        run_table.add(db, [row(minute, job=f"{minute:064}:default")])
    assert len(db.serialize()) < 220_000
    assert len(found(db)) > 500
    assert run_table.find(db, RunQuery("gone")).trimmed_ms == found(db)[0].tick_ms - MINUTE


def test_export_has_the_rows_that_changed_in_a_period(db):
    """A miss may be recorded hours late, and a wrong clock may date a run in the future."""
    late, future = row(1, "missed", changed_ms=15 * MINUTE), row(99, changed_ms=15 * MINUTE)
    run_table.add(db, [late, future, row(2, changed_ms=2 * MINUTE), row(30, changed_ms=30 * MINUTE)])
    run_table.add(db, [row(2, changed_ms=15 * MINUTE)])  # seen again after a restart
    assert run_table.export(db, Period(10 * MINUTE, 20 * MINUTE), END_OF_LOG, 9) == [(future, 0), (late, 0)]


@pytest.mark.parametrize("facts", [KNOWN_CODE_FACTS, NO_FACTS])
def test_row_keeps_the_term_and_whether_the_exit_code_is_known(facts):
    """Without a known code, the run of an `is-leader` line shows only as ended."""
    entry = JobHistoryEntry("id", "done", "a", 7, 1000, 1000, facts=facts)
    assert LoggedRun.from_history(("pay", "default"), entry, RunDetails("id"), 2000).entry == entry


def test_merged_row_has_the_known_code_and_the_time_of_the_later_change():
    """Peers ask for rows by that time."""
    later = row(1, is_code_known=1, changed_ms=2)
    assert row(1, changed_ms=1).merge(later) == later


@pytest.mark.parametrize(
    ("first", "second", "supersedes"),
    [
        pytest.param(row(1, "missed"), row(1, "missed"), False, id="same miss"),
        pytest.param(row(1, "skipped"), row(1, "skipped"), False, id="same skip"),
        pytest.param(row(1), row(1.1, "skipped"), False, id="run and skip"),
        pytest.param(row(1, "skipped"), row(1.1), False, id="skip and run"),
        pytest.param(row(1, "skipped", gap_ms=0), row(1.1, "skipped", gap_ms=0), False, id="no gap"),
        pytest.param(row(1, "skipped", id="1"), row(1.7, "skipped", id="1"), True, id="same ID"),
        pytest.param(row(1, "skipped", id="1"), row(1.75, "skipped", id="1"), False, id="reused ID"),
    ],
)
def test_skip_is_superseded_only_by_an_earlier_report_of_it(first, second, supersedes):
    """The default gap is 0.75 minutes. No row supersedes itself."""
    assert first.supersedes(second) == supersedes


def test_run_with_a_long_gap_disproves_a_distant_miss(db):
    """All calls within the gap count as one run."""
    run = row(5, gap_ms=10 * MINUTE)
    run_table.add(db, [row(1, "missed"), run])
    assert run_table.find(db, RunQuery(limit=1)) == ([run], False, 0)


@pytest.mark.parametrize(("since_minute", "trimmed_minute"), [(2, 2), (3, 0)])
def test_trim_mark_is_copied_only_if_it_lies_within_the_period(db, since_minute, trimmed_minute):
    """The peer's log then lacks the same rows."""
    run = row(5, changed_ms=5 * MINUTE)
    run_table.add_exported(db, [ExportedRun(run, 2 * MINUTE)])
    exported = run_table.export(db, Period(since_minute * MINUTE, 9 * MINUTE), END_OF_LOG, 9)
    assert exported == [(run, trimmed_minute * MINUTE)]


def test_file_of_an_older_release_gets_the_missing_column(db, tmp_path):
    """Each start runs the migration."""
    with db:
        run_table.add(db, [row(1)])
    db.execute("ALTER TABLE runs DROP COLUMN is_code_known")
    for _ in range(2):
        run_table.migrate(db, tmp_path / "trends.tsv")
    assert found(db) == [row(1)]


def test_written_coverage_replaces_the_previous_one(db):
    """A gap can take away a period."""
    for period in (Period(1, 9), Period(1, 5)):
        run_table.write_coverage(db, [period])
    assert run_table.read_coverage(db) == [(1, 5)]


@pytest.mark.parametrize("job", ["pay", "job{}"])
def test_table_is_trimmed_just_below_its_limit_once_it_exceeds_it(db, monkeypatch, job):
    """The oldest rows go. A job without rows leaves only its trim mark, which then applies to all jobs."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 10)
    runs = [row(minute, job=f"{job.format(minute)}:default") for minute in range(1, 12)]
    run_table.add(db, runs[:10])
    assert found(db) == runs[:10]
    run_table.add(db, runs[10:])
    assert (found(db), run_table.find(db, RunQuery("pay")).trimmed_ms) == (runs[2:], 2 * MINUTE)
    assert db.execute("SELECT job FROM shares WHERE size = 0").fetchall() == [(retention.ANY_JOB,)]
