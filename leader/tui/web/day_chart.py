"""The picture of the last 24 hours: a band for who led, and a row of runs for each listed job.

Each kind of mark has its own shape, so none depends on its colour. What is not known is hatched.
"""

from collections.abc import Iterator, Sequence

from leader.base.durations import HOUR_MS, MINUTE_MS, SECOND_MS
from leader.base.sanitize import printable
from leader.base.snapshot import ElectionView
from leader.election.rules.events import LeadershipEndCause
from leader.model.cluster_state import parse_utc
from leader.model.day_summary import SLOT_MS, SLOTS, DaySummary, SlotMark, first_slot_ms
from leader.tui.formatting import has_only_default, short_duration
from leader.tui.job_list import JobStatusPresenter, run_mark
from leader.tui.local_time import local_time
from leader.tui.web.markup import Html, element, join, legend
from leader.tui.web.model import WebPageData, WebPageQuery

BARS = {
    SlotMark.NO_RESULT: ("dim", "m.3 16h.4v2h-.4z"),
    SlotMark.DONE: ("green", "m.1 13h.8v5h-.8z"),
    SlotMark.SLOW: ("yellow", "m0 1h1v17h-1z"),
}
"""Each bar's class, and its path in a slot of 1 by 20 units."""
MAX_BANDS, MAX_LEADERSHIPS, MAX_GAPS = 5, 100, 5
MIN_SPAN_PERCENT = 0.4
MIN_LABELLED_MS = HOUR_MS
MAX_SUMMARY_AGE_MS = 2 * MINUTE_MS
HATCH = Html(
    '<pattern id="hatch" width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">'
    '<rect width="1" height="5" fill="#8889"/></pattern>'
)


def day_chart(data: WebPageData, jobs: Sequence[JobStatusPresenter], query: WebPageQuery) -> Iterator[Html]:
    """Draw the picture for these jobs and their elections, or for the first elections if there is no job."""
    now_ms, summary, view = data.problems.now_ms, data.day, data.view
    yield element("h2", "Last 24 hours")
    if summary is None:
        yield element(
            "p",
            "The run log is not available or is still being read, so the runs are unknown.",
            class_="yellow",
        )
    rows = [element("span", local_time(now_ms, "%Z"), class_="dim"), element("svg", HATCH, *_axis(now_ms))]
    used = {job.status.election for job in jobs}
    for election in [entry for entry in view.elections if not used or entry.election in used][:MAX_BANDS]:
        name = "leader" if has_only_default(view.elections) else printable(f"leader of {election.election}")
        rows += element("b", name), element("svg", *_band(data, election), class_="band")
    summary = summary if summary and summary.now_ms <= now_ms else DaySummary(0, {}, {}, ())
    gaps = join(_gaps(summary, now_ms))
    for job in jobs:
        link = element(
            "a", printable(job.title), href=query.job_url(job.status.job), title=printable(job.title)
        )
        rows += link, element("svg", gaps, *_runs(job, summary, now_ms), role="img")
    yield element("div", *rows, class_="day")
    samples = {_name(mark): _marks(mark, [1], 3) for mark in reversed(SlotMark) if mark}
    for name, style in (("no leader", "nobody"), ("unknown", "unknown")):
        samples[name] = element("rect", width=16, height=20, class_=style)
    yield legend(join([element("svg", shape, class_="sample"), name]) for name, shape in samples.items())


def _name(mark: SlotMark) -> str:
    return "skipped or no result" if mark is SlotMark.NO_RESULT else mark.name.lower()


def _percent(at_ms: int, now_ms: int) -> float:
    return max(0, min(at_ms, now_ms) - first_slot_ms(now_ms)) * 100 / (SLOTS * SLOT_MS)


def _span(style: str, since_ms: int, until_ms: int, now_ms: int, title: str = "", *, label: str = "") -> Html:
    """Draw a period, wide enough to be seen however short it was."""
    left, right = _percent(since_ms, now_ms), _percent(until_ms, now_ms)
    if right <= left:
        return Html()
    width = max(MIN_SPAN_PERCENT, right - left)
    box = element("rect", width="100%", height="100%", class_=style)
    text = (
        element("text", label, x=3, y=14, class_="start")
        if label and until_ms - since_ms >= MIN_LABELLED_MS
        else ""
    )
    return element(
        "svg",
        title and element("title", title),
        box,
        text,
        x=f"{min(left, 100 - width):.2f}%",
        width=f"{width:.2f}%",
    )


def _axis(now_ms: int) -> Iterator[Html]:
    """Label every fourth local hour, except at the ends. Some zones are not a whole hour from UTC."""
    for at_ms in range(first_slot_ms(now_ms) + HOUR_MS, now_ms - HOUR_MS, SLOT_MS):
        hour, minute = local_time(at_ms, "%H %M").split()
        if minute == "00" and int(hour) % 4 == 0:
            x = f"{_percent(at_ms, now_ms):.2f}%"
            yield element("text", hour, element("tspan", ":00"), x=x, y=12)
            yield element("line", x1=x, x2=x, y1=15, y2=20)


def _band(data: WebPageData, election: ElectionView) -> list[Html]:
    """Draw the leaderships over an unknown background, and over them the periods without a leader."""
    now_ms, view = data.problems.now_ms, data.view
    known_until_ms = now_ms
    if election.unknown:  # the history still calls its last leadership current
        ages_ms = sorted(now_ms if s.answered_ms_ago is None else s.answered_ms_ago for s in view.instances)
        known_until_ms -= max(ages_ms[: view.majority], default=0)
    entries = [entry for entry in data.history.leaderships if entry.election == election.election]
    led, vacant = [], [_span("unknown", known_until_ms, now_ms, now_ms)]
    for index, entry in enumerate(entries[:MAX_LEADERSHIPS]):
        began_ms, ended_ms = parse_utc(entry.began), parse_utc(entry.ended) if entry.ended else known_until_ms
        # An agent that was down dates the end to its own return, although other nodes may have led since.
        was_down = (
            entry.cause == LeadershipEndCause.EXPIRED
            and entry.node == view.node
            and index
            and entry.gap_ms is None
        )
        is_unseen = was_down or entry.cause == LeadershipEndCause.UNSEEN
        node, end = printable(entry.node), "an unknown time" if is_unseen else local_time(ended_ms)
        title, style = f"{node} led from {local_time(began_ms)} to {end}", "unseen" if is_unseen else "led"
        led.append(_span(style, began_ms, ended_ms, now_ms, title, label=f"{node}?" if is_unseen else node))
        is_vacant_now = not (index or election.leader or election.unknown or is_unseen)
        gap_ms = now_ms - ended_ms if is_vacant_now else entry.gap_ms or 0
        if gap_ms >= SECOND_MS:  # a hand-over takes less
            title = f"no leader for {short_duration(gap_ms)} from {local_time(ended_ms)}"
            vacant.append(_span("nobody", ended_ms, ended_ms + gap_ms, now_ms, title))
    return [_span("unknown", 0, now_ms, now_ms), *reversed(led), *vacant]


def _gaps(summary: DaySummary, now_ms: int) -> Iterator[Html]:
    """Hatch what the log does not cover. Each row repeats this, so many old gaps are drawn as one."""
    gaps = [(gap.since_ms, gap.until_ms) for gap in summary.gaps]
    if len(gaps) > MAX_GAPS:
        gaps[:-MAX_GAPS] = [(gaps[0][0], max(until_ms for _, until_ms in gaps[:-MAX_GAPS]))]
    if now_ms - summary.now_ms > MAX_SUMMARY_AGE_MS:
        gaps.append((summary.now_ms, now_ms))
    return (_span("unknown", *gap, now_ms) for gap in gaps)


def _runs(job: JobStatusPresenter, summary: DaySummary, now_ms: int) -> Iterator[Html]:
    key, since_ms = f"{job.status.job}:{job.status.election}", first_slot_ms(now_ms)
    yield _span("unknown", 0, now_ms if job.is_untracked else summary.trimmed_ms.get(key, 0), now_ms)
    marks = summary.marks.get(key, b"")[(since_ms - first_slot_ms(summary.now_ms)) // SLOT_MS :]
    latest = []
    for mark in map(SlotMark, sorted(set(marks) - {SlotMark.NONE})):
        slots = [slot for slot, value in enumerate(marks) if value == mark]
        latest.append(f"{_name(mark)}: last around {local_time(since_ms + slots[-1] * SLOT_MS, '%H:%M')}")
        yield _marks(mark, slots, SLOTS)
    yield element("title", "; ".join(reversed(latest)) or "no known runs")


def _marks(mark: SlotMark, slots: list[int], row_slots: int) -> Html:
    """Draw one kind of mark. Bars stretch with the row, while symbols keep their size on a phone."""
    if mark not in BARS:
        x = " ".join([f"{100 * (slot + 0.5) / row_slots:.1f}%" for slot in slots])
        return element("text", run_mark(_name(mark)).text * len(slots), x=x, y=13, class_="red symbols")
    style, shape = BARS[mark]
    path = element("path", d="".join([f"M{slot} 0{shape}" for slot in slots]), class_=style)
    return element("svg", path, viewBox=f"0 0 {row_slots} 20", preserveAspectRatio="none")
