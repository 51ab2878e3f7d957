"""The panel Events of `leader top`, and its pane."""

from dataclasses import replace

import pytest

from leader.base.snapshot import (
    JobView,
    LeadershipHistoryView,
    RunView,
    StallOrClockJumpView,
    StoppedNodeView,
)
from leader.display.local_time import local_time
from leader.display.short_names import ShortNames
from leader.display.top.event_log import EventLog
from leader.display.top.event_panel import event_panel
from leader.display.top.events import job_events
from tests.unit.display.examples import PAST, default_candidate, large
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.display.job_examples import JOBS, WALL_MS
from tests.unit.display.panel_examples import (
    EVENT,
    HISTORY,
    SERVER_DOWN,
    THREE,
    WITHOUT_MAJORITY,
    leadership,
    with_server,
    with_silent_node,
    words_of,
)

AWS_DOMAIN = ".eu-west-1.compute.internal"


def listed(log: EventLog, view=THREE) -> list[str]:
    """Return the time and the sentence of each event."""
    events = log.cluster_events(view, ShortNames.of(view))
    return [f"{local_time(event.at_ms, '%H:%M:%S')} {event.sentence.text}" for event in events]


def log_of(past, incidents=()) -> EventLog:
    """Return a log with this history."""
    log = EventLog()
    log.update_history(LeadershipHistoryView(past, incidents))
    return log


def observed(*statuses, offline_before_s=None) -> list[str]:
    """Return the events after these pairs of a time, in seconds from 07:52:10, and a status."""
    log = EventLog()
    for second, view in statuses:
        log.outages.observe(view, WALL_MS + 1000 * second, was_offline=second in (0, offline_before_s))
    return listed(log, statuses[-1][1])


# Leaders.


def test_events_are_sentences_with_their_causes_newest_first() -> None:
    """A hand-over is one event."""
    freeze = StallOrClockJumpView("frozen", "2026-11-25T07:46:00Z", 0, 4000, "this node froze for 4 s")
    assert listed(log_of(HISTORY, (freeze,))) == [
        "07:50:00 web-1 took over, after up to 1m without a leader",
        "07:49:00 web-3 stopped leading: the agent's reason",
        "07:46:00 this node froze for 4 s",
        "07:45:00 web-3 took over from web-2: an operator asked for it",
        "07:42:10 web-2 began to lead",
    ]


@pytest.mark.parametrize(
    ("cause", "sentence"),
    [
        ("unfit", "web-2 stopped leading: the agent's reason"),
        ("a-newer-cause", "web-2 stopped leading: the agent's reason"),
        ("paused", "web-2 stopped leading: web-2 was paused"),
        ("unseen", "this node last saw web-2 lead"),
    ],
)
def test_event_about_an_end_claims_only_what_is_known(cause, sentence) -> None:
    """A cause without a sentence of its own gets the agent's."""
    assert listed(log_of((leadership("web-2", "07:00:00", "07:45:00", cause),)))[0] == f"07:45:00 {sentence}"


@pytest.mark.parametrize(
    ("began", "ended"),
    [("07:00:00", "07:50:07"), ("07:00:00", "07:50:00"), ("07:50:00", "07:50:00"), ("07:51:00", "07:51:30")],
    ids=["end noticed late", "same second", "short leadership", "clock set back"],
)
def test_takeover_is_never_listed_before_the_previous_leaders_end(began, ended) -> None:
    """Neither the order nor the times say so."""
    past = leadership("web-1", "07:50:00"), leadership("web-2", began, ended, "quorum-lost")
    assert listed(log_of(past)) == [
        "07:50:00 web-1 took over",
        "07:50:00 web-2 stopped leading: the agent's reason",
        f"{began} web-2 began to lead",
    ]


def test_node_that_leads_again_does_not_take_over_from_itself() -> None:
    """Its agent was restarted."""
    past = leadership("web-1", "07:50:00"), leadership("web-1", "07:00:00", "07:50:00", "released", 0)
    assert listed(log_of(past))[0] == "07:50:00 web-1 resumed leading"


def test_takeovers_by_different_nodes_all_follow_an_end_that_their_elections_share() -> None:
    """All of it happens within one second."""
    view, ended = large(2, 2), leadership("web-2", "07:00:00", "07:50:00", "expired")
    past = tuple(
        replace(entry, election=election.election)
        for election, node in zip(view.elections, ("web-1", "web-3"), strict=True)
        for entry in (leadership(node, "07:50:00"), ended)
    )
    assert [line.split()[2] for line in listed(log_of(past), view)] == ["took", "took", "stopped", "began"]


def test_failover_of_many_elections_is_one_event() -> None:
    """It would fill the panel otherwise."""
    view = large(50, 2)
    past = tuple(replace(entry, election=it.election) for entry in HISTORY[1:] for it in view.elections)
    assert "web-3 took over 50 elections from web-2" in listed(log_of(past), view)[1]


# Nodes and Redis servers.


@pytest.mark.parametrize(
    ("faulty", "events"),
    [
        (with_silent_node(12), ["07:54:10 node web-3 came back", "07:52:58 node web-3 went silent"]),
        (SERVER_DOWN, ["07:54:10 Redis server c came back", "07:52:30 Redis server c became unavailable"]),
        (
            with_server(votes=False),
            ["07:54:10 Redis server c came back", "07:53:10 Redis server c became unavailable"],
        ),
        (
            replace(THREE, nodes=THREE.nodes[:2]),
            ["07:54:10 node web-3 joined the cluster", "07:53:10 node web-3 left the cluster"],
        ),
        (with_server(problem="timeout", answered_ms_ago=4999), []),
        (with_silent_node(9), []),
    ],
    ids=["node", "server", "server without vote", "unlisted node", "one timeout", "late heartbeat"],
)
def test_loss_and_return_are_one_event_each(faulty, events) -> None:
    """A silence is dated to the last sign of life."""
    assert observed((0, THREE), (60, faulty), (61, faulty), (120, THREE), (121, THREE)) == events


def test_outage_from_before_the_start_is_listed_only_if_its_beginning_is_known() -> None:
    """The agent has never reached the last server."""
    assert observed((0, with_silent_node(3600))) == ["06:52:10 node web-3 went silent"]
    assert observed((0, SERVER_DOWN)) == ["07:51:30 Redis server c became unavailable"]
    assert observed((0, with_server(votes=False, answered_ms_ago=None))) == []


def test_stopped_and_new_nodes_are_told_from_silent_ones() -> None:
    """They have short names."""
    nodes = (*THREE.nodes[:2], default_candidate(f"ip-10-0-1-23{AWS_DOMAIN}"))
    view = replace(THREE, nodes=nodes, stopped=(StoppedNodeView("web-3", 2000),))
    assert observed((0, THREE), (60, view)) == [
        "07:53:10 node ip-10-0-1-23 joined the cluster",
        "07:53:08 node web-3 stopped",
    ]


def test_lost_majority_does_not_make_the_other_nodes_look_lost() -> None:
    """They are silent until their next heartbeat. One that stays silent for a lease has really gone."""
    outage = (0, THREE), (20, WITHOUT_MAJORITY), (60, WITHOUT_MAJORITY), (61, with_silent_node(50))
    assert observed(*outage, (64, THREE), (80, THREE)) == []
    assert observed(*outage, (71, with_silent_node(60))) == ["07:52:21 node web-3 went silent"]


def test_restart_of_the_agent_does_not_make_servers_or_nodes_look_lost() -> None:
    """Its first status knows none of them."""
    blank = replace(with_server(votes=False, answered_ms_ago=None), nodes=())
    assert observed((0, THREE), (30, blank), (31, THREE), (50, THREE), offline_before_s=30) == []


def test_nodes_that_fail_together_are_one_event() -> None:
    """Their last heartbeats were up to three seconds apart."""
    view = replace(large(1, 200), instances=THREE.instances)
    nodes = (replace(node, seen_ms_ago=12_000 + 15 * number) for number, node in enumerate(view.nodes[100:]))
    (event,) = observed((0, view), (60, replace(view, nodes=(*view.nodes[:100], *nodes))))
    assert "100 nodes went silent: node-100, " in event


# The panel and the pane.


def test_narrow_panel_wraps_a_sentence_only_if_it_has_many_lines() -> None:
    """Its frame says since when the outages are known."""
    events = log_of(HISTORY).cluster_events(THREE, ShortNames())
    high, low = (words_of(event_panel(events, WALL_MS, WALL_MS, (60, rows))) for rows in (8, 4))
    assert high[1:3] == ["│ 07:50:00 web-1 took over, after up to 1m without a │", "│ leader │"]
    assert (low[1].endswith("… │"), low[2].startswith("│ 07:49:00")) == (True, True)
    assert "watching since 07:52:10" in low[0]


async def test_first_screen_and_pane_list_the_loss_and_return_of_a_server() -> None:
    """The agent publishes no event for them."""
    agent = FakeAgent(THREE)
    async with top(agent) as pilot:
        await shows(pilot, "none yet")
        for view, sentence in ((SERVER_DOWN, "became unavailable"), (THREE, "came back")):
            agent.view = view
            agent.publish(EVENT)
            await shows(pilot, f"Redis server c {sentence}")
        await pilot.press("4")
        await shows(pilot, "server-lost", "server-back")


async def test_pane_has_the_history_once_and_the_agents_events_without_terms() -> None:
    """A job has its short name."""
    agent = FakeAgent()
    agent.past, agent.job_report = LeadershipHistoryView(PAST, ()), JOBS
    async with top(agent, (120, 24)) as pilot:
        await pilot.press("4")
        agent.publish({"event": "lost", "at": "2026-11-25T06:59:49Z", "term": PAST[0].term})
        agent.publish({**EVENT, "event": "tick-claimed", "job": "archive"})
        agent.publish({**EVENT, "event": "job-disabled", "job": "python3-5ge4jrtqge", "uid": 0})
        await shows(pilot, "06:59:49  leader-ended", "its agent or machine froze", "job disabled: python3 ")
        assert (screen(pilot).count("06:59:49"), str(PAST[0].term) in screen(pilot)) == (1, False)
        assert "tick" not in screen(pilot)


def test_job_events_are_the_first_failure_and_the_recovery() -> None:
    """A repeated failure and an active run are none."""
    runs = [
        RunView(f"2026-11-25T07:1{place}:00Z", state, f"web-1{AWS_DOMAIN}", 1, 0, 0, code)
        for place, state, code in ((4, "running", None), (3, "done", 0), (2, "failed", 3), (1, "failed", 3))
    ]
    job = JobView("report-5ge4jrtqge", "default", 0, 0, tuple(runs))
    events = job_events([job], {job.job: "report"}, ShortNames())
    assert [(local_time(event.at_ms, "%H:%M"), event.sentence.text) for event in events] == [
        ("07:11", "job report failed on web-1, exit 3"),
        ("07:13", "job report recovered on web-1"),
    ]
