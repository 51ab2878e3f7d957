"""The web page's picture of the last 24 hours."""

from dataclasses import replace

import pytest

from leader.base.clock import utc_iso
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.snapshot import LeadershipHistoryView
from leader.display.web.day_axis import DayAxis
from leader.model.day_summary import MAX_SLOT_MS, SLOTS, DaySummary, SlotMark, first_slot_ms
from leader.model.run_log import RunLogGap
from tests.unit.display.examples import DEFAULT, HEALTHY, PAST
from tests.unit.display.job_examples import WALL_MS
from tests.unit.display.web_page import DATA, MANY_JOBS, Element, parse_page

EMPTY = DaySummary(WALL_MS, {}, {}, ())


def ago(hours: int) -> int:
    """Return an earlier time."""
    return WALL_MS - hours * HOUR_MS


def rows(query=(), **changes) -> dict[str, Element]:
    """Return the picture's rows by their label."""
    page = parse_page(
        replace(DATA, **{"view": replace(HEALTHY, elections=(DEFAULT,)), **changes}), **dict(query)
    )
    parts = next(div for div in page.find("div") if div.attributes.get("class") == "day").descendants
    return {part.text: parts[index + 1] for index, part in enumerate(parts) if part.tag in ("a", "b", "span")}


def hours_ago(percent: float) -> int:
    """Convert a horizontal position."""
    return round((WALL_MS - first_slot_ms(WALL_MS) - percent / 100 * SLOTS * MAX_SLOT_MS) / HOUR_MS)


def spans(row: Element) -> list[tuple[str, int, int]]:
    """Return each period's class, start and end, from the back to the front."""
    found = []
    for box in (svg for svg in row.find("svg") if "x" in svg.attributes):
        x, width = (float(box.attributes[name][:-1]) for name in ("x", "width"))
        found.append((box.find("rect")[0].attributes["class"], hours_ago(x), hours_ago(x + width)))
    return found


def test_each_kind_of_run_has_its_own_shape() -> None:
    """Colours are ignored here."""
    shapes = set()
    for mark in SlotMark:
        row = rows(day=replace(EMPTY, marks={"archive:default": bytes([mark])}))["archive"]
        shapes.add((*row.texts("text"), *(path.attributes["d"] for path in row.find("path"))))
    assert len(shapes) == len(SlotMark)


def test_trimmed_uncovered_and_unrecorded_time_is_unknown() -> None:
    """A trim concerns one job. `is-leader` records no run."""
    found = rows(
        day=replace(EMPTY, trimmed_ms={"archive:default": ago(20)}, gaps=(RunLogGap(ago(6), ago(4)),))
    )
    assert spans(found["invoices"]) == [("unknown", 6, 4)]
    assert spans(found["archive"]) == [("unknown", 6, 4), ("unknown", 24, 20)]
    assert ("unknown", 24, 0) in spans(found["python3-5ge4jrtqge"])


@pytest.mark.parametrize("day", [None, replace(EMPTY, now_ms=ago(-5)), replace(EMPTY, now_ms=ago(50))])
def test_whole_day_is_unknown_without_a_usable_summary(day) -> None:
    """The log is down, or the clock has been stepped."""
    assert spans(rows(day=day)["archive"]) == [("unknown", 24, 0)]


def test_old_summary_keeps_its_times_and_leaves_the_rest_unknown() -> None:
    """The new one was not ready in time."""
    marks = {"archive:default": bytes(SLOTS - 1) + bytes([SlotMark.FAILED])}
    row = rows(day=replace(EMPTY, now_ms=ago(3), marks=marks))["archive"]
    assert hours_ago(float(row.find("text")[0].attributes["x"][:-1])) == 3
    assert spans(row) == [("unknown", 3, 0)]


def test_band_tells_leaders_vacancies_and_unobserved_time_apart() -> None:
    """Without a majority, the last leader is known only up to the last response of one."""
    entries = (
        replace(PAST[0], node="c", began=utc_iso(ago(5))),
        replace(PAST[0], node="b", began=utc_iso(ago(12)), ended=utc_iso(ago(6)), gap_ms=HOUR_MS),
        replace(PAST[0], node="a", began=utc_iso(ago(30)), ended=utc_iso(ago(15)), cause="unseen"),
    )
    history = LeadershipHistoryView(entries, ())
    band = rows(history=history)["leader"]
    assert spans(band) == [
        ("unknown", 24, 0),
        ("unseen", 24, 15),
        ("led", 12, 6),
        ("led", 5, 0),
        ("nobody", 6, 5),
    ]
    assert band.texts("text") == ["a?", "b", "c"]
    silent = tuple(replace(server, answered_ms_ago=2 * HOUR_MS) for server in HEALTHY.instances)
    view = replace(HEALTHY, instances=silent, elections=(replace(DEFAULT, leader="", unknown="no majority"),))
    assert ("led", 5, 2) in spans(rows(history=history, view=view)["leader"])


def test_picture_has_the_listed_jobs_and_local_hours(set_time_zone) -> None:
    """It follows the search."""
    set_time_zone("IST-5:30")
    found = rows({"search": "job-24"}, jobs=MANY_JOBS)
    assert list(found) == ["IST", "leader", *(f"job-24{digit}" for digit in range(10))]
    assert found["IST"].texts("text") == ["16:00", "20:00", "00:00", "04:00", "08:00", "12:00"]


def log_since(start_ms: int, **changes) -> DaySummary:
    """Return the summary of a log that begins at this time."""
    return replace(EMPTY, gaps=(RunLogGap(0, start_ms),), **changes)


@pytest.mark.parametrize(
    ("minutes", "title", "labels"),
    [
        (2, "Since 07:50", ["07:50", "now"]),
        (50, "Since 07:02", ["07:15", "07:30", "07:45"]),
        (590, "Since 22:02 yesterday", ["00:00", "02:00", "04:00", "06:00"]),
    ],
)
def test_axis_begins_where_the_log_begins(minutes: int, title: str, labels: list[str]) -> None:
    """Nothing is hatched, and the band has room for the leader's name."""
    start_ms = WALL_MS - minutes * MINUTE_MS
    history = LeadershipHistoryView((replace(PAST[0], node="c", began=utc_iso(start_ms)),), ())
    found = rows(day=log_since(start_ms), history=history)
    assert spans(found["archive"]) == []
    assert (found["UTC"].texts("text"), found["leader"].texts("text")) == (labels, ["c"])
    assert title in parse_page(replace(DATA, day=log_since(start_ms))).texts("h2")


def test_axis_includes_a_failure_from_before_the_log_began() -> None:
    """The time around it stays unknown."""
    marks = {"archive:default": bytes(SLOTS - 10) + bytes([SlotMark.FAILED])}
    row = rows(day=log_since(ago(1), marks=marks))["archive"]
    assert row.find("text")[0].attributes["x"] == "1.0%"
    assert [style for style, *_ in spans(row)] == ["unknown"]


@pytest.mark.parametrize("age_ms", [0, 1, 2, MAX_SLOT_MS, 5 * HOUR_MS + 1, 24 * HOUR_MS - 1])
@pytest.mark.parametrize("offset_ms", [0, 1, MAX_SLOT_MS - 1])
def test_first_and_last_slot_stay_wide_enough_for_a_mark(age_ms: int, offset_ms: int) -> None:
    """The log may begin at the very end of a slot, and the last slot may have just begun."""
    now_ms = WALL_MS // MAX_SLOT_MS * MAX_SLOT_MS + offset_ms
    axis = DayAxis.for_summary(log_since(now_ms - age_ms, now_ms=now_ms), now_ms)
    for at_ms in (now_ms - age_ms, now_ms):
        start_ms = at_ms // MAX_SLOT_MS * MAX_SLOT_MS
        assert axis.percent(start_ms + MAX_SLOT_MS) - axis.percent(start_ms) > 1
    assert len(list(axis.labels())) >= 2


def test_bar_stays_narrow_on_a_short_axis() -> None:
    """Its slot fills the row, of which the bar takes 16 thousandths."""
    marks = {"archive:default": bytes(SLOTS - 1) + bytes([SlotMark.DONE])}
    row = rows(day=log_since(WALL_MS - MINUTE_MS, marks=marks))["archive"]
    assert row.find("path")[0].attributes["d"] == "M2 18h16v-5h-16z"


def test_new_cluster_has_a_mark_below_each_minute() -> None:
    """The legend names the length of a slot."""
    marks = {"archive:default": bytes(SLOTS - 4) + bytes([SlotMark.FAILED] * 4)}
    day = log_since(WALL_MS - 4 * MINUTE_MS, marks=marks, slot_ms=MINUTE_MS)
    found = rows(day=day)
    assert found["UTC"].texts("text") == ["07:49", "07:50", "07:51", "07:52"]
    labels = [float(text.attributes["x"][:-1]) for text in found["UTC"].find("text")]
    positions = [float(x[:-1]) for x in found["archive"].find("text")[0].attributes["x"].split()]
    assert positions == pytest.approx(labels, abs=1.1)
    assert "(one mark per minute)" in parse_page(replace(DATA, day=day)).text
