"""The daily totals count each run once, with its latest result, wherever the run or its total comes from."""

import json
import random
import shutil
import sqlite3
from contextlib import closing
from dataclasses import asdict

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, MINUTE_MS
from leader.display.job_trend import trend_lines
from leader.jobs.run_log import copier, day_table, run_table
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.day_table import MAX_STORED_DAYS, DayTotals
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.run_table import ExportedRun
from leader.model.gap import LINE_NONCE_PREFIX, late_nonce_prefix
from leader.model.job_status import TREND_DAYS, JobDayView, JobTrendReport
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from tests.e2e.released import RELEASES_WITH_TREND_FILE
from tests.samples.stored import OUTAGE, SAMPLES, read_json, without_new_keys
from tests.support.run_log import database_in_memory

JOB = "report:default"
DAY = 20_000
NOW_MS = (DAY + 1) * DAY_MS - 1


@pytest.fixture
def db(monkeypatch):
    """Provide an empty log at the end of `DAY`."""
    monkeypatch.setattr(clock, "wall_ms", lambda: NOW_MS)
    with closing(database_in_memory(run_table.SCHEMA)) as connection:
        yield connection


def run_at(minute: int, state: str = "done", duration_ms: int = 0, day: int = DAY, **fields) -> LoggedRun:
    """Return the run that was due at this minute of the day."""
    tick_ms = day * DAY_MS + minute * MINUTE_MS
    run = LoggedRun(tick_ms, JOB, f"run-{tick_ms}", state, "a", 1, duration_ms, gap_ms=30_000)
    return run._replace(**fields)


def add(db, *runs: LoggedRun) -> None:
    """Log the runs one by one."""
    for run in runs:
        run_table.add(db, [run])


def counts(db, job: str = JOB) -> list[tuple[int, int, int]]:
    """Return the done, failed and missed runs of each day of the trend."""
    return [(day.done, day.failed, day.missed) for day in day_table.trend(db, job, NOW_MS)]


# Counting.


def test_totals_have_the_durations_of_successes_only(db):
    """Active, skipped and cancelled runs, and lost claims, are not counted."""
    states = "failed", "stopped", "interrupted", "missed", "running", "skipped", "disabled", "taken"
    add(db, *(run_at(minute, state, 9000) for minute, state in enumerate(states)))
    add(db, run_at(50, "stopped", code=CANCELLED_WAIT_CODE))
    add(db, *(run_at(minute, duration_ms=minute) for minute in range(100, 201)))
    assert day_table.trend(db, JOB, NOW_MS) == (JobDayView(DAY * DAY_MS, 101, 3, 1, 150, 200),)


def test_trimmed_runs_stay_counted_and_are_not_counted_again(db, monkeypatch):
    """A peer, or the history after a restart, may return them."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 10)
    runs = [run_at(minute, "done" if minute % 2 else "failed") for minute in range(60)]
    add(db, *runs, *runs)
    assert counts(db) == [(30, 30, 0)]


def test_miss_that_is_confirmed_after_many_later_runs_is_counted(db, monkeypatch):
    """It is older than successes that are already trimmed."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 10)
    add(db, *map(run_at, range(1, 30)), run_at(0, "missed"))
    assert counts(db) == [(29, 0, 1)]


def test_final_result_replaces_interruption(db, monkeypatch):
    """This also holds after later successes were trimmed."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 10)
    add(db, run_at(0, "interrupted"), *map(run_at, range(1, 30)), run_at(0, "done", MINUTE_MS))
    assert counts(db) == [(30, 0, 0)]


def test_interrupted_run_that_reconnects_is_no_longer_counted(db):
    """It is counted again when it ends."""
    add(db, run_at(0, "interrupted", 5), run_at(0, "running", 6))
    assert counts(db) == []


def test_late_run_replaces_miss_on_the_day_it_was_due(db):
    """Two nodes report the miss under different IDs, and the late run starts on the next day."""
    add(db, run_at(0, "missed"), run_at(0, "missed", id="other"))
    assert counts(db) == [(0, 0, 1)]
    add(db, run_at(0, id=f"{late_nonce_prefix(DAY_MS)}x"))
    assert counts(db) == [(1, 0, 0)]


@pytest.mark.parametrize("seed", range(5))
def test_repeated_and_reordered_reports_give_exact_totals(db, seed):
    """Each run's provisional and final reports arrive in any order, and old reports are repeated."""
    generator = random.Random(seed)
    results = [run_at(minute, generator.choice(["done", "failed"]), 50) for minute in range(80)]
    for index, result in enumerate(results):
        provisional = result._replace(state=generator.choice(["running", "interrupted"]), duration_ms=0)
        miss = result._replace(id=f"due-{index}", state="missed", duration_ms=0)
        add(db, *generator.sample([provisional, miss, result], 3), generator.choice(results[: index + 1]))
    done = sum(run.state == "done" for run in results)
    assert day_table.trend(db, JOB, NOW_MS) == (JobDayView(DAY * DAY_MS, done, 80 - done, 0, 50, 50),)


def test_runs_of_a_line_count_as_ended_until_their_code_is_known(db):
    """They keep their durations. The summary does not claim that none failed."""
    runs = [run_at(minute, duration_ms=2000, id=f"{LINE_NONCE_PREFIX}{minute}") for minute in range(30)]
    add(db, *runs, *(run_at(minute, "missed") for minute in range(30, 45)))
    days = day_table.trend(db, JOB, NOW_MS)
    assert days == (JobDayView(DAY * DAY_MS, 0, 0, 15, 2000, 2000, ended=30),)
    assert trend_lines(days, NOW_MS)[0].text.endswith("45 runs, 30 ended, 15 missed")
    add(db, runs[0]._replace(is_code_known=1))
    assert day_table.trend(db, JOB, NOW_MS) == (JobDayView(DAY * DAY_MS, 1, 0, 15, 2000, 2000, ended=29),)


def test_queued_runs_are_shown_but_not_written(db):
    """Anyone may open the web page."""
    with db:
        add(db, run_at(0, "interrupted"))
    assert run_table.preview(db, counts, "report", [run_at(0), run_at(1)]) == [(2, 0, 0)]
    assert counts(db) == [(0, 1, 0)]


# Limits.


def test_old_days_are_evicted(db):
    """The stored days are bounded, and only the last 30 are shown."""
    add(db, *(run_at(0, day=day) for day in range(DAY - 99, DAY + 1)))
    assert db.execute("SELECT count(*) FROM days").fetchone() == (MAX_STORED_DAYS,)
    shown = [day.start_ms // DAY_MS for day in day_table.trend(db, JOB, NOW_MS)]
    assert shown == list(range(DAY - TREND_DAYS + 1, DAY + 1))


@pytest.mark.parametrize("step_days", [-400, 400])
def test_clock_step_neither_erases_days_nor_stops_counting(db, monkeypatch, step_days):
    """The runs under the wrong date are not shown."""
    add(db, *(run_at(0, day=day) for day in range(DAY - 40, DAY)))
    for day in (DAY + step_days, DAY):
        monkeypatch.setattr(clock, "wall_ms", lambda day=day: day * DAY_MS)
        add(db, *(run_at(minute, day=day) for minute in range(20)))
    assert counts(db) == [(1, 0, 0)] * (TREND_DAYS - 1) + [(20, 0, 0)]


def test_days_in_the_future_evict_no_real_day(db):
    """Another node's clock has been a year ahead for a month."""
    add(db, run_at(0), *(run_at(0, day=DAY + 365 + day) for day in range(MAX_STORED_DAYS)))
    assert counts(db) == [(1, 0, 0)]


def test_ever_new_job_names_do_not_fill_the_table(db, monkeypatch):
    """A job's totals go with its last run."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 10)
    add(db, *(run_at(minute, job=f"job{minute}:default") for minute in range(50)))
    assert db.execute("SELECT count(*) FROM days").fetchone()[0] <= 10


# The totals of peers.


@pytest.mark.parametrize(("copied", "shown"), [(1, (3, 0, 0)), (3, (3, 0, 0)), (4, (0, 0, 4))])
def test_copied_total_is_shown_only_if_it_has_more_runs(db, copied, shown):
    """It is never added to the counted runs, and a smaller copy does not replace it."""
    day_table.add_copied(db, [DayTotals(DAY, JOB, missed=copied), DayTotals(DAY, JOB, missed=1)])
    add(db, *map(run_at, range(3)))
    assert counts(db) == [shown]


async def test_new_node_copies_the_totals_of_trimmed_runs(new_node, start, monkeypatch):
    """They take several pages. The runs that it also copies do not count twice."""
    monkeypatch.setattr(run_table, "MAX_RUNS", 20)
    monkeypatch.setattr(copier, "MAX_PAGE_RUNS", 7)
    old, new, today = new_node("old"), new_node("new"), clock.wall_ms() // DAY_MS
    runs = [run_at(minute, day=day) for day in range(today - TREND_DAYS + 1, today) for minute in range(3)]
    await old.recorder.flush()
    await old.recorder.add_copied(list(map(ExportedRun, runs)), [Period(0, clock.wall_ms())])
    start(old.channel.serve(old.service.respond))
    await new.service.copier._copy_from("old")
    new.record("report")
    (trend,) = (await new.service.trends("report")).trends
    assert [day.done for day in trend.days] == [3] * (TREND_DAYS - 1)


@pytest.mark.parametrize("after", [None, [1], [-1, ""], [1, "\udc80"]], ids=ascii)
async def test_invalid_request_for_totals_leaves_the_log_alone(new_node, after):
    """An error inside the query would make the file look damaged."""
    with pytest.raises(ValueError):  # noqa: PT011 - the text is msgspec's
        await new_node().service.respond({"kind": "days", "after": after, "until": 2})


async def test_unreadable_log_has_no_trends(new_node):
    """`leader jobs NAME` still shows the rest."""
    node = new_node()
    node.record("report")
    node.recorder.database.path.mkdir()
    assert await node.service.trends("report") == JobTrendReport()


# The file of earlier releases.


@pytest.mark.parametrize("has_log", [True, False], ids=["with its log", "without a log"])
@pytest.mark.parametrize("commit", RELEASES_WITH_TREND_FILE)
def test_released_trends_are_whole_after_the_migration(commit, has_log, tmp_path):
    """The second import is that after a crash before the file was deleted. Up to 0.5, there was no log."""
    sample, path = SAMPLES / commit / OUTAGE, tmp_path / "trends.tsv"
    responses, dump = read_json(commit, f"{OUTAGE}/api.json"), sample / "run-log/runs-test.sql"
    trends = [trend for route, body in responses.items() if "job-trend" in route for trend in body["trends"]]
    assert any(trend["days"] for trend in trends)
    with closing(
        database_in_memory(dump.read_text() if has_log and dump.exists() else run_table.SCHEMA)
    ) as db:
        for _ in range(2):
            shutil.copy(sample / "state/trends-test.tsv", path)
            run_table.migrate(db, path)
            assert not path.exists()
            for trend in trends:
                now_ms = responses[f"/v1/job-status/{trend['job']}"]["now_ms"]
                days = day_table.trend(db, f"{trend['job']}:{trend['election']}", now_ms)
                assert without_new_keys(list(map(asdict, days)), trend["days"]) == trend["days"]


def test_migration_counts_the_logged_runs_once(db, tmp_path):
    """The file is from a node that joined late. It is ahead of the log only on the day before."""
    with db:
        add(db, run_at(0, day=DAY - 1), *map(run_at, range(40)))
    db.execute("DROP TABLE days")
    path = tmp_path / "trends.tsv"
    path.write_text(f"{JOB}\t[[[{DAY - 1},5,0,0,0,0],[{DAY},10,0,0,0,0]],[],0,0]\n")
    for _ in range(2):
        run_table.migrate(db, path)
    add(db, run_at(1, day=DAY - 1), *map(run_at, range(41)))
    assert counts(db) == [(5, 0, 0), (41, 0, 0)]


def test_interrupted_migration_leaves_no_empty_table(db, tmp_path):
    """The next start would take the runs for counted."""
    with db:
        add(db, run_at(0))
    db.execute("DROP TABLE days")
    db.set_authorizer(lambda action, table, *_: (action, table) == (sqlite3.SQLITE_INSERT, "days"))
    with pytest.raises(sqlite3.DatabaseError):
        run_table.migrate(db, tmp_path / "trends.tsv")
    db.set_authorizer(None)
    run_table.migrate(db, tmp_path / "trends.tsv")
    assert counts(db) == [(1, 0, 0)]


def test_imported_runs_of_a_line_count_as_ended(db, tmp_path):
    """The file has them as done."""
    run = [f"{LINE_NONCE_PREFIX}1", "done", "a", 1, 5, 5, 0, 0, 0, False, 0]
    (path := tmp_path / "trends.tsv").write_text(f"{JOB}\t{json.dumps([[[DAY, 3, 1, 0, 6, 4]], [run]])}\n")
    day_table.import_trend_file(db, path)
    assert day_table.trend(db, JOB, NOW_MS) == (JobDayView(DAY * DAY_MS, 0, 1, 0, 2, 4, ended=3),)


@pytest.mark.parametrize(
    "text",
    ["", "null", "\xff\0", "[" * 100_000, f"[[[{DAY},-1]],[]]", "[[[]],[]]", f"[[[{DAY},1]],[[1]]]"],
    ids=lambda text: ascii(text[:20]),
)
def test_damaged_line_does_not_affect_other_jobs(db, tmp_path, text):
    """The file is imported all the same."""
    (path := tmp_path / "trends.tsv").write_text(f"bad:default\t{text}\n{JOB}\t[[[{DAY},2]],[]]\n")
    day_table.import_trend_file(db, path)
    assert (counts(db), counts(db, "bad:default"), path.exists()) == ([(2, 0, 0)], [], False)


def test_symlink_is_not_imported(db, tmp_path, caplog):
    """It is reported like any unreadable file."""
    (tmp_path / "target").write_text(f"{JOB}\t[[[{DAY},2]],[]]\n")
    (path := tmp_path / "trends.tsv").symlink_to(tmp_path / "target")
    day_table.import_trend_file(db, path)
    assert counts(db) == []
    assert "cannot be imported" in caplog.text
