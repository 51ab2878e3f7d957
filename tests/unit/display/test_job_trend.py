"""The summary and the chart of a job's daily totals."""

from dataclasses import replace

from leader.base.durations import DAY_MS
from leader.display.job_trend import displayed_days, trend_lines, utc_date
from leader.display.web.chart import MAX_BAR_PX
from leader.model.job_status import JobDayView, JobTrend
from tests.unit.display.job_examples import JOBS, SCHEDULED, WALL_MS
from tests.unit.display.web_page import DATA, parse_page


def day(age: int, done: int, mean_ms: int | None, max_ms: int | None, failed: int = 0, missed: int = 0):
    """Return the totals of the day `age` days ago."""
    return JobDayView((WALL_MS // DAY_MS - age) * DAY_MS, done, failed, missed, mean_ms, max_ms)


def summary(*days: JobDayView) -> list[str]:
    """Return the lines of the summary."""
    return [line.text for line in trend_lines(days, WALL_MS)]


def test_summary_compares_last_week_with_earlier_days() -> None:
    """Each day's mean is weighted by its number of successful runs."""
    days = (
        day(7, 1000, 9000, 41_000, failed=3),
        day(6, 30, 10_000, 11_000, missed=1),
        day(0, 10, 18_000, 19_000),
    )
    assert summary(*days) == [
        f"since {utc_date(days[0].start_ms)}: 1,044 runs, 3 failed, 1 missed",
        "mean duration 12s in the last 7 days (+33% from 9.0s), max 41s",
    ]


def test_summary_omits_comparison_and_durations_without_data() -> None:
    """A mean of zero cannot be compared either."""
    assert summary(day(1, 5, 200, 300))[1:] == ["mean duration 200ms, max 300ms"]
    assert summary(day(9, 1, 0, 0), day(1, 1, 2, 2))[1:] == ["mean duration 1ms, max 2ms"]
    assert summary(day(1, 0, None, None, failed=20))[1:] == []


def test_summary_of_extreme_totals_fits_80_columns() -> None:
    """The counts are those of a run each second."""
    many, long_ms = 2_600_000, 48 * 3_600_000 - 1
    lines = summary(day(9, many, 100, 100, many, many), day(0, many, long_ms, long_ms))
    assert max(map(len, lines)) <= 80


def test_totals_are_hidden_while_list_of_runs_shows_as_much() -> None:
    """Each election has its own totals."""
    few, many = (day(0, 10, 1, 1),), (day(0, 11, 1, 1),)
    trends = JobTrend("report", "few", few), JobTrend("report", "many", many)
    assert [displayed_days(trends, election) for election in ("few", "many", "other")] == [(), many, ()]


def test_chart_places_days_by_date_and_clips_outliers() -> None:
    """A day without a successful run has marks, but no bar."""
    days = day(29, 9, 1000, 60_000), day(3, 0, None, None, failed=2, missed=1), day(0, 9, 2000, 3000)
    trends = (JobTrend(SCHEDULED.job, SCHEDULED.election, days),)
    data = replace(DATA, jobs=replace(JOBS, jobs=(SCHEDULED,)), trends=trends)
    chart = parse_page(data, job=SCHEDULED.job).find("svg")[-1]
    bars = [bar.attributes for bar in chart.find("rect")]
    assert [int(bar["height"]) / MAX_BAR_PX for bar in bars] == [1, 0.25, 0.75, 0.5]
    assert [bar["x"] for bar in bars[::2]] == ["0.5%", "97.1667%"]
    assert chart.texts("text")[0] == "4.0s or more"
    assert [group.texts("text") for group in chart.find("g")] == [[], ["✘", "○"], []]
    assert chart.texts("title")[-1].endswith("9 runs, 0 failed, 0 missed, mean 2.0s, max 3.0s")
