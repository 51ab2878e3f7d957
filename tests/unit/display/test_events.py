"""The kinds, times, sentences and colours of the events in `leader top`."""

from dataclasses import replace

from leader.base.snapshot import JobView, LeadershipHistoryView, RunView, StallOrClockJumpView
from leader.display.local_time import local_time
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.display.top.event_log import EventLog
from leader.display.top.events import agent_events, job_events, leader_events, newest_first
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from tests.unit.display.panel_examples import HISTORY, THREE, leadership
from tests.unit.display.recordings import assert_recorded

AT = "2026-11-25T07:50:00Z"


def lines(events):
    """Return a line with the time, the kind and the sentence of each event, newest first."""
    return [
        (StyledText(f"{local_time(event.at_ms, '%H:%M:%S')} {event.kind}: "), event.sentence)
        for event in newest_first(events)
    ]


def succession(cause="handed-over", gap_ms=None, ended="07:50:00", successor="web-1", **options):
    """Describe a leadership of web-2, and the next one."""
    past = leadership(successor, "07:50:00"), leadership("web-2", "07:00:00", ended, cause, gap_ms)
    return lines(leader_events(past, ShortNames(), has_election_names=bool(options)))


def runs(*results, election="default"):
    """Describe a job's runs, given as pairs of a state and an exit code, oldest first."""
    views = [
        RunView(f"2026-11-25T07:0{minute}:00Z", state, "web-1", 1, 0, 0, code)
        for minute, (state, code) in enumerate(results)
    ]
    return lines(job_events([JobView("pay", election, 0, 0, tuple(reversed(views)))], {}, ShortNames()))


def test_events_match_their_recording():
    """Only an unplanned change of leader is yellow, and only a failure of a job is red."""
    stream = [
        {"event": "paused", "at": AT, "reason": "audit", "due": AT, "by": "root", "for_ms": None, "uid": 7},
        {"event": "job-disabled", "at": AT, "job": "php-5ge4jrtqge", "election": "reports"},
        {"event": "resumed", "at": AT, "election": "default"},
    ]
    same_second = replace(leadership("web-3", "07:50:00"), election="reports")
    ended = leadership("web-2", "07:00:00", "07:50:00", "released")
    cases = {
        "a hand-over": succession(gap_ms=999),
        "a hand-over in a named election": succession(gap_ms=0, has_names=True),
        "a quick failover": succession("frozen", 999),
        "a second without a leader": succession(gap_ms=1000, ended="07:49:59"),
        "a failover": succession("expired"),
        "an unseen end": succession("unseen"),
        "an end that was not recorded": succession(ended=""),
        "the same node again": succession("released", 0, successor="web-2"),
        "a start follows an end of the same second": lines(
            leader_events([ended, same_second], ShortNames(), has_election_names=True)
        ),
        "failures and recoveries": runs(
            ("done", 0), ("failed", 3), ("done", 0), ("missed", None), ("ended", None)
        ),
        "a stopped run, in a named election": runs(("stopped", 143), election="reports"),
        "a cancelled wait is no failure": runs(
            ("stopped", CANCELLED_WAIT_CODE), ("failed", CANCELLED_WAIT_CODE)
        ),
        "the agent's own events": lines(agent_events(stream, {"php-5ge4jrtqge": "php"}, ShortNames())),
    }
    assert_recorded("events", cases)


def test_event_without_a_time_is_ignored():
    """It could not be sorted."""
    log = EventLog()
    log.add({"event": "paused"})
    log.add({"event": "resumed", "at": AT})
    assert [event.kind for event in log.all_events(THREE, ShortNames(), {})] == ["resumed"]


def test_events_are_not_worded_again_when_only_their_ages_change():
    """Each response has other ages, and an idle `top` must use little CPU."""
    log, names, lists = EventLog(), ShortNames(), []
    for age_ms in (1000, 2000):
        freeze = StallOrClockJumpView("frozen", AT, age_ms, 4000, "this node froze")
        log.update_history(LeadershipHistoryView((replace(HISTORY[0], lasted_ms=age_ms),), (freeze,)))
        lists.append(log.cluster_events(THREE, names))
    assert lists[0] is lists[1]
    assert [event.sentence.text for event in lists[0]] == ["web-1 began to lead", "this node froze"]
