"""The bar chart of a job's run durations, as inline SVG.

Horizontal positions are percentages and vertical ones are pixels, so the text keeps its size on a phone.
"""

from collections.abc import Iterator, Mapping

from leader.base.sanitize import printable
from leader.display.job_list import SKIPPED_STATES, JobStatusPresenter, describe_state, run_mark
from leader.display.local_time import local_time
from leader.display.web.markup import Html, element, join, legend, mark_style
from leader.model.gap import late_delay_ms
from leader.model.job_status import JobRunSummary

MAX_BARS = 10
SLOT_PERCENT = 100 / MAX_BARS
BAR_PERCENT = 0.7 * SLOT_PERCENT
MIN_BAR_PX, MAX_BAR_PX = 2, 100
LINE_PX = 15
LABEL_GAP_PX = 4
BASELINE_PX = LINE_PX + LABEL_GAP_PX + MAX_BAR_PX
LEGEND = (
    "✔ done",
    "• ended",
    "✘ failed",
    "○ missed",
    "▸ running",
    "S stopped",
    "L late",
    "M manual",
    "x3 three attempts",
)


def duration_chart(job: JobStatusPresenter, attempts: Mapping[str, int]) -> Html:
    """Draw the job's latest runs, newest last; return nothing if none has a duration.

    Skipped runs are left out, or those of a stuck job would displace all others.
    """
    runs = [run for run in job.status.runs if run.state not in SKIPPED_STATES][:MAX_BARS][::-1]
    durations = [ms for run in runs if (ms := job.duration_ms(run)) is not None]
    if not durations:
        return Html()
    labels = [list(_labels(run, attempts.get(run.id, 1))) for run in runs]
    # The longest run sets the scale. It is at least 1 ms, since the heights are divided by it.
    bars = (_bar(job, run, index, max(1, *durations), labels[index]) for index, run in enumerate(runs))
    chart = element(
        "svg",
        element("line", x1=0, x2="100%", y1=BASELINE_PX, y2=BASELINE_PX),
        *bars,
        height=BASELINE_PX + LINE_PX * max(map(len, labels)) + LABEL_GAP_PX,
        role="img",
        aria_label="Durations of the runs in the table below",
    )
    return join([element("h2", "Durations, newest last"), chart, legend(LEGEND)])


def _labels(run: JobRunSummary, attempts: int) -> Iterator[str]:
    """Yield the lines below a run's bar. They are symbols, because ten words do not fit a phone's width."""
    state = describe_state(run, {})
    yield run_mark(state).text
    if state == "stopped":
        yield "S"
    if attempts > 1:
        yield f"x{attempts}"
    if late_delay_ms(run.id):
        yield "L"
    if run.manual:
        yield "M"


def _bar(job: JobStatusPresenter, run: JobRunSummary, index: int, longest_ms: int, labels: list[str]) -> Html:
    """Draw one run with its duration above and its labels below. A run without a duration has no bar."""
    middle = (index + 0.5) * SLOT_PERCENT
    parts = [
        element("title", printable(f"{local_time(run.started_ms)}: {describe_state(run, job.waiting_for)}"))
    ]
    if (duration_ms := job.duration_ms(run)) is not None:
        height = max(MIN_BAR_PX, round(MAX_BAR_PX * duration_ms / longest_ms))
        top, left = BASELINE_PX - height, middle - BAR_PERCENT / 2
        parts.append(element("rect", x=f"{left:g}%", y=top, width=f"{BAR_PERCENT:g}%", height=height))
        text = job.duration(run).text
        parts.append(element("text", text, x=f"{middle:g}%", y=top - LABEL_GAP_PX, class_="duration"))
    for number, label in enumerate(labels, 1):
        parts.append(element("text", label, x=f"{middle:g}%", y=BASELINE_PX + number * LINE_PX))
    style = "green running" if run.state == "running" else mark_style(run.state)
    return element("g", *parts, class_=style.removeprefix("bold "))
