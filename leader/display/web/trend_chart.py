"""The bar chart of a job's daily totals, as inline SVG. Its units are those of `chart.py`."""

from collections.abc import Sequence

from leader.base.durations import DAY_MS
from leader.display.formatting import short_duration
from leader.display.job_list import FAILURE_MARK, RUN_MARKS
from leader.display.job_trend import describe_counts, trend_lines, utc_date
from leader.display.web.chart import BASELINE_PX, LABEL_GAP_PX, LINE_PX, MAX_BAR_PX, MIN_BAR_PX
from leader.display.web.markup import Html, element, join, legend, styled
from leader.model.job_status import TREND_DAYS, JobDayView

SLOT_PERCENT = 100 / TREND_DAYS
BAR_PERCENT = 0.7 * SLOT_PERCENT
SCALE_PX = BASELINE_PX - MAX_BAR_PX
DATES_PX = BASELINE_PX + 3 * LINE_PX
MAX_SCALE_FACTOR = 2
"""The scale ends at this multiple of the highest mean, so that one slow run does not flatten the means."""
LEGEND = ("solid bar: mean", "faint bar: max", "✘ has failed runs", "○ has missed runs")


def trend_chart(days: Sequence[JobDayView], now_ms: int) -> Html:
    """Draw one bar for each day, with today at the right; return nothing if there are no days."""
    if not days:
        return Html()
    first_ms = (now_ms // DAY_MS - TREND_DAYS + 1) * DAY_MS
    longest_ms = max(day.max_ms or 0 for day in days)
    # A day has no durations if all its runs failed or were missed. If no day has any, the scale is 1 ms,
    # so that `_bar` can divide by it, and has no label.
    scale_ms = max(1, min(longest_ms, MAX_SCALE_FACTOR * max(day.mean_ms or 0 for day in days)))
    scale_label = short_duration(scale_ms) + (" or more" if longest_ms > scale_ms else "")
    chart = element(
        "svg",
        element("text", scale_label if longest_ms else "", x=0, y=SCALE_PX - LABEL_GAP_PX, class_="start"),
        element("line", x1=0, x2="100%", y1=SCALE_PX, y2=SCALE_PX, class_="scale"),
        element("line", x1=0, x2="100%", y1=BASELINE_PX, y2=BASELINE_PX),
        *(_bar(day, (day.start_ms - first_ms) // DAY_MS, scale_ms) for day in days),
        element("text", utc_date(first_ms), x=0, y=DATES_PX, class_="start"),
        element("text", "today (UTC)", x="100%", y=DATES_PX, class_="end"),
        height=DATES_PX + LABEL_GAP_PX,
        role="img",
        aria_label="Mean and max duration of the done or ended runs of each day",
    )
    summary = (styled("p", line) for line in trend_lines(days, now_ms))
    return join([element("h2", f"Last {TREND_DAYS} days"), chart, legend(LEGEND), *summary])


def _bar(day: JobDayView, index: int, scale_ms: int) -> Html:
    """Draw one day: a faint bar for the max duration, a solid one for the mean, and a tooltip with numbers.

    Failed and missed runs have a mark below the bar, and do not count for the durations. So a day with only
    such runs has no bar.
    """
    middle = (index + 0.5) * SLOT_PERCENT
    tooltip = f"{utc_date(day.start_ms)}: {describe_counts([day])}"
    parts = []
    if day.mean_ms is not None and day.max_ms is not None:
        tooltip += f", mean {short_duration(day.mean_ms)}, max {short_duration(day.max_ms)}"
        left, width = f"{middle - BAR_PERCENT / 2:g}%", f"{BAR_PERCENT:g}%"
        # Green means success. An "ended" run is one of an `is-leader` line: it is over, but its exit code
        # is unknown. All charts show such runs in blue.
        colour = "blue" if day.ended else "green"
        for duration_ms, style in ((day.max_ms, f"{colour} max"), (day.mean_ms, colour)):
            share = min(1, duration_ms / scale_ms)  # a max beyond the scale is cut off
            height = max(MIN_BAR_PX, round(MAX_BAR_PX * share))
            top = BASELINE_PX - height
            parts.append(element("rect", x=left, y=top, width=width, height=height, class_=style))
    marks = [FAILURE_MARK] if day.failed else []
    marks += [RUN_MARKS["missed"]] if day.missed else []
    for number, mark in enumerate(marks, 1):
        parts.append(element("text", mark, x=f"{middle:g}%", y=BASELINE_PX + number * LINE_PX, class_="red"))
    return element("g", element("title", tooltip), *parts)
