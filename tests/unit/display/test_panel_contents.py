"""The panels Nodes, Redis servers, Events and the selected job, with their colours."""

from dataclasses import replace

import pytest

from leader.base.snapshot import StoppedNodeView
from leader.display.job_list import JobStatusPresenter
from leader.display.table import StyledText
from leader.display.top.cluster_panels import cluster_panels
from leader.display.top.event_panel import event_panel
from leader.display.top.events import Event
from leader.display.top.job_panel import job_panel
from leader.display.top.layout import Layout
from leader.display.top.memo import LastResult
from tests.unit.display.examples import HEALTHY, NO_MAJORITY, instance, three_machines, vote
from tests.unit.display.job_examples import FAILED, JOBS, SCHEDULED, WALL_MS
from tests.unit.display.panel_examples import ELECTION, SERVER_DOWN, THREE, text_of, with_nodes
from tests.unit.display.recordings import assert_recorded


def panels(view, width=80, lines=3):
    """Draw Nodes and Redis servers."""
    return cluster_panels(view, Layout(width, 24, lines))


def test_nodes_and_servers_match_their_recording():
    """A frame has the colour of its worst fault, and counts what does not fit."""
    down = [instance(name, "it is down") for name in "wxyz"]
    restarted = replace(ELECTION, votes=(vote("a"), vote("b"), vote("c", "fresh", "")))
    stopped = {"stopped": tuple(StoppedNodeView(f"old-{n}", 1000) for n in (1, 2)), "stopped_count": 5}
    silent, unfit = (
        {"seen_ms_ago": 10_000},
        {"fit": False, "reason": "its load has been far too high for a minute"},
    )
    cases = {
        "healthy": panels(THREE),
        "wide, with a silent node and one without vitals": panels(
            with_nodes({}, {"vitals": None}, silent), 120
        ),
        "several elections and five servers": panels(HEALTHY),
        "a server is down": panels(SERVER_DOWN),
        "a server has restarted": panels(replace(THREE, elections=(restarted,))),
        "more faults than lines": panels(
            replace(with_nodes(*[unfit] * 4, {}), instances=(instance("a"), *down))
        ),
        "no majority": panels(NO_MAJORITY, lines=1),
        "stopped nodes": panels(replace(THREE, **stopped), lines=4),
        "long names": panels(three_machines([f"production-application-server-{n}" for n in "abc"])),
        "long names, wide": panels(
            three_machines([f"production-application-server-{n}" for n in "abc"]), 120
        ),
    }
    assert_recorded("cluster-panels", cases)


@pytest.mark.parametrize(
    ("name", "reason", "shown"),
    [
        ("n" * 3, "its load is far too high", "its load is …"),
        ("n" * 4, "its load is far too high", ""),
        ("n" * 7, "a load of 12", "a load of 12"),
        ("n" * 8, "a load of 12", ""),
    ],
)
def test_nodes_reason_is_cut_only_if_a_few_words_remain(name, reason, shown):
    """Otherwise it is shown whole, or not at all."""
    line = text_of(panels(with_nodes({"name": name, "fit": False, "reason": reason}))).splitlines()[1]
    assert line.partition("unhealthy")[2].partition("│")[0].strip() == shown


def test_selected_job_matches_its_recording():
    """Only the runs that fit are listed."""
    runs = [
        replace(FAILED, state="running", duration_ms=None, code=None),
        FAILED,
        replace(FAILED, code=None),
        replace(FAILED, state="stopped", code=143),
        replace(FAILED, state="missed", duration_ms=None, code=None),
        replace(FAILED, state="done", code=0, duration_ms=192_000),
        replace(FAILED, state="ended", code=None, started_ms=WALL_MS - 86_400_000),
    ]

    def panel(status, command="", height=12):
        return job_panel(JobStatusPresenter(status, None, WALL_MS), command, runs, (60, height))

    cases = {
        "no job": job_panel(None, "", (), (60, 3)),
        "runs": panel(JOBS.jobs[3], "send-mails --all"),
        "a long command, and room for two runs": panel(JOBS.jobs[3], "send-mails --to somebody " * 9, 8),
        "never run": panel(SCHEDULED, height=4),
        "removed": panel(replace(SCHEDULED, lines=()), height=3),
        "only asks who leads": panel(JOBS.jobs[2], height=5),
    }
    assert_recorded("job-panel", cases)


def test_events_match_their_recording():
    """An event takes at most a third of the lines, and only those that are left."""
    text = StyledText("one two three four five six seven eight nine ten eleven twelve thirteen", "yellow")
    today, yesterday = (Event(0, at_ms, "", text) for at_ms in (WALL_MS, WALL_MS - 86_400_000))
    cases = {
        "none": event_panel([], WALL_MS, WALL_MS, (44, 3)),
        "seven lines": event_panel([today, today, today, yesterday], WALL_MS, WALL_MS, (44, 9)),
        "an event out of view does not widen the times": event_panel([today, yesterday], 0, WALL_MS, (44, 3)),
    }
    assert_recorded("event-panel", cases)


def test_last_result_is_computed_again_only_for_other_inputs():
    """Only one result is kept."""
    memo, counter = LastResult(), iter(range(9))
    assert [memo.get((name,), lambda: next(counter)) for name in "aaba"] == [0, 0, 1, 2]
