"""What the history makes of what it is told and of what it sees; and what a restart leaves of it."""

from dataclasses import replace
from pathlib import Path

import pytest

from leader import clock
from leader.agent import history
from leader.agent.history import LeadershipHistory, LeaseRenewalObservation
from leader.agent.history_file import FILE, LeadershipHistoryFile
from leader.instances.node_entry import PublishedLeadershipEndCause, encode, read_ends
from leader.instances.registry import MAX_REGISTRATION_CHARS
from leader.protocol.calls import LeaseHolder
from leader.protocol.events import NS_PER_MS
from leader.protocol.snapshot import LeadershipPeriodView
from tests.unit.agent.test_membership_registry import ENTRY

SECOND = 1000 * NS_PER_MS
BLIND = LeaseRenewalObservation(blind=True)


@pytest.fixture
async def history_file(tmp_path: Path) -> LeadershipHistoryFile:
    """A file of its own."""
    return LeadershipHistoryFile(tmp_path)


def of(directory: Path, node: str = "a", cluster: str = "prod") -> LeadershipHistory:
    """What a restarted agent remembers."""
    return LeadershipHistory(LeadershipHistoryFile(directory), node, cluster)


def held(node: str, term: int) -> LeaseHolder:
    """A holder as the records name it."""
    return LeaseHolder(node, "0123", term)


def causes(views: tuple[LeadershipPeriodView, ...]) -> list[tuple[int, str, str]]:
    """Term, node and cause, the newest first."""
    return [(view.term, view.node, view.cause) for view in views]


async def test_a_leadership_lasts_until_its_end_is_told(history_file: LeadershipHistoryFile) -> None:
    """How long is counted on the clock that cannot be set; whoever leads next ends the gap."""
    kept = LeadershipHistory(history_file, "a", "prod")
    assert kept.record_start("default", 5, "a", 0)
    assert kept.leaderships(3 * SECOND)[0].lasted_ms == 3000
    kept.record_end(PublishedLeadershipEndCause("default", 5, "paused", "paused by root"), 7 * SECOND)
    (view,) = kept.leaderships(100 * SECOND)
    assert (view.lasted_ms, view.cause, view.reason, view.gap_ms) == (7000, "paused", "paused by root", None)
    kept.record_holder("default", held("b", 6), 8 * SECOND)
    assert kept.leaderships(8 * SECOND)[1].gap_ms is not None


@pytest.mark.parametrize(("is_released", "cause"), [(True, "released"), (False, "expired")])
async def test_of_another_node_the_records_say_how_it_ended(
    history_file: LeadershipHistoryFile,
    is_released: bool,  # noqa: FBT001  a parameter of the test
    cause: str,
) -> None:
    """Released, or neither that nor renewed; the next leader is told as a change once."""
    kept = LeadershipHistory(history_file, "a", "prod")
    assert kept.record_holder("default", held("b", 5), 0)
    assert not kept.record_holder("default", held("b", 5), SECOND)
    if is_released:
        kept.record_release("default", 5)
    kept.record_holder("default", None, 2 * SECOND)
    assert kept.record_holder("default", held("c", 6), 3 * SECOND)
    assert causes(kept.leaderships(4 * SECOND)) == [(6, "c", ""), (5, "b", cause)]


async def test_what_a_node_says_of_itself_amends_what_was_seen(history_file: LeadershipHistoryFile) -> None:
    """Also before the leadership was seen, and not if another node says it."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", 5), 0)
    kept.record_holder("default", held("c", 6), SECOND)
    assert causes(kept.leaderships(SECOND))[1] == (5, "b", "expired")
    kept.record_reported_end("c", PublishedLeadershipEndCause("default", 5, "frozen", "a lie"), SECOND)
    assert causes(kept.leaderships(SECOND))[1] == (5, "b", "expired")
    kept.record_reported_end(
        "b", PublishedLeadershipEndCause("default", 5, "frozen", "it stood still for 12.3 s"), SECOND
    )
    assert causes(kept.leaderships(SECOND))[1] == (5, "b", "frozen")
    kept.record_reported_end(
        "d", PublishedLeadershipEndCause("default", 7, "unfit", "it was ill"), 2 * SECOND
    )
    kept.record_holder("default", held("d", 7), 3 * SECOND)
    assert causes(kept.leaderships(SECOND))[0] == (7, "d", "unfit")


async def test_a_failed_claim_that_is_released_hides_no_release_before_it(
    history_file: LeadershipHistoryFile,
) -> None:
    """Between two leaderships others may try in vain, and release what they took."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", 5), 0)
    kept.record_release("default", 5)
    kept.record_release("default", 6)
    kept.record_start("default", 7, "a", SECOND)
    assert causes(kept.leaderships(SECOND)) == [(7, "a", ""), (5, "b", "released")]


async def test_none_has_ended_before_it_began(history_file: LeadershipHistoryFile) -> None:
    """The records may have been renewed for the last time before this node looked at them."""
    kept = LeadershipHistory(history_file, "a", "prod")
    now = clock.now_ns()
    kept.record_holder("default", held("b", 5), now)
    kept.record_holder("default", held("b", 5), now, LeaseRenewalObservation(now - 3600 * SECOND))
    kept.record_holder("default", None, now)
    (view,) = kept.leaderships(now)
    assert view.began <= view.ended
    assert view.lasted_ms == 0


async def test_an_older_holder_is_no_news(history_file: LeadershipHistoryFile) -> None:
    """A majority that names an older term is behind."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", 6), 0)
    assert not kept.record_holder("default", held("c", 5), SECOND)
    assert causes(kept.leaderships(SECOND)) == [(6, "b", "")]


async def test_a_restart_remembers_and_invents_nothing(
    history_file: LeadershipHistoryFile, tmp_path: Path
) -> None:
    """A leadership goes on if it is resumed; of one that is over, nobody knows since when."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", 5), 0)
    kept.record_start("reports", 9, "a", 0)
    kept.record_incident("frozen", 1500, "this agent stalled for 1.5 s")
    history_file.close()
    again = of(tmp_path)
    assert again.incidents()[0].sentence == "this agent stalled for 1.5 s"
    again.record_start("reports", 9, "a", SECOND)
    again.record_holder("default", held("c", 6), SECOND, BLIND)
    assert causes(again.leaderships(SECOND)) == [(6, "c", ""), (9, "a", ""), (5, "b", "unseen")]
    again.record_reported_end(
        "b", PublishedLeadershipEndCause("default", 5, "paused", "paused by root"), SECOND
    )
    assert again.leaderships(SECOND)[2].cause == "paused"
    assert again.leaderships(SECOND)[2].gap_ms is None


async def test_how_long_nobody_led_is_unknown_to_an_agent_that_restarted_meanwhile(
    history_file: LeadershipHistoryFile, tmp_path: Path
) -> None:
    """It sees the next leader when it is back, and not when that one began."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_start("default", 5, "a", 0)
    kept.record_end(
        PublishedLeadershipEndCause("default", 5, "released", "this node's quorum configuration is changing"),
        SECOND,
    )
    history_file.close()
    again = of(tmp_path)
    again.record_holder("default", held("b", 6), 2 * SECOND, BLIND)
    assert causes(again.leaderships(2 * SECOND)) == [(6, "b", ""), (5, "a", "released")]
    assert again.leaderships(2 * SECOND)[1].gap_ms is None


async def test_what_is_seen_to_end_after_a_restart_has_expired(
    history_file: LeadershipHistoryFile, tmp_path: Path
) -> None:
    """The restarted agent saw it go on, and saw when it was no longer renewed."""
    LeadershipHistory(history_file, "a", "prod").record_holder("default", held("b", 5), 0)
    history_file.close()
    again = of(tmp_path)
    again.record_holder("default", held("b", 5), SECOND, LeaseRenewalObservation(SECOND, blind=True))
    again.record_holder("default", held("c", 6), 2 * SECOND, LeaseRenewalObservation(2 * SECOND))
    assert causes(again.leaderships(2 * SECOND)) == [(6, "c", ""), (5, "b", "expired")]
    assert again.leaderships(2 * SECOND)[1].gap_ms is not None


async def test_one_that_was_lost_sight_of_and_is_seen_again_has_never_ended(
    history_file: LeadershipHistoryFile, tmp_path: Path
) -> None:
    """Nothing of its end is left, not in the file either; one that was released does not come back."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", 5), 0)
    kept.record_holder("default", None, 9 * SECOND, BLIND)
    assert causes(kept.leaderships(9 * SECOND)) == [(5, "b", "unseen")]
    assert not kept.record_holder("default", held("b", 5), 10 * SECOND, BLIND)
    (view,) = kept.leaderships(11 * SECOND)
    assert (view.ended, view.cause, view.reason, view.lasted_ms) == ("", "", "", 11_000)
    history_file.close()
    assert causes(of(tmp_path).leaderships(0)) == [(5, "b", "")]
    kept.record_release("default", 5)
    kept.record_holder("default", None, 12 * SECOND)
    kept.record_holder("default", held("b", 5), 13 * SECOND)
    assert causes(kept.leaderships(13 * SECOND)) == [(5, "b", "released")]


async def test_a_leadership_that_was_not_resumed_has_expired(
    history_file: LeadershipHistoryFile, tmp_path: Path
) -> None:
    """The node that led it knows that it was itself that was down."""
    LeadershipHistory(history_file, "a", "prod").record_start("default", 5, "a", 0)
    history_file.close()
    again = of(tmp_path)
    again.record_holder("default", held("b", 6), SECOND)
    assert causes(again.leaderships(SECOND)) == [(6, "b", ""), (5, "a", "expired")]


async def test_what_a_node_saw_under_another_clusters_name_is_not_of_this_one(
    history_file: LeadershipHistoryFile, tmp_path: Path
) -> None:
    """Its terms may be higher, and would hide who leads; what it saw before that is there again."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", 5), 0)
    history_file.close()
    strayed = LeadershipHistoryFile(tmp_path)
    assert LeadershipHistory(strayed, "a", "typo").record_start("default", 9, "a", 0)
    strayed.close()
    again = of(tmp_path)
    again.record_holder("default", held("b", 5), SECOND)
    assert causes(again.leaderships(SECOND)) == [(5, "b", "")]


async def test_a_leadership_that_is_first_seen_in_the_middle_began_when_its_term_says(
    history_file: LeadershipHistoryFile,
) -> None:
    """A term is mostly the time of its claim; one that is none, or ahead of the clock, says nothing."""
    kept = LeadershipHistory(history_file, "a", "prod")
    kept.record_holder("default", held("b", clock.wall_ms() - 60_000), SECOND, BLIND)
    kept.record_holder("others", held("b", clock.wall_ms() + 60_000), SECOND, BLIND)
    ahead, known = kept.leaderships(SECOND)
    assert 60_000 <= known.lasted_ms < 61_000
    assert ahead.lasted_ms == 0


async def test_a_torn_line_costs_itself_alone(history_file: LeadershipHistoryFile, tmp_path: Path) -> None:
    """The next one is a line of its own; what is no JSON, or of another kind, is passed over."""
    LeadershipHistory(history_file, "a", "prod").record_start("default", 5, "a", 0)
    history_file.close()
    damaged = (
        '"term":7,"node":"b","began_ms":"soon"',
        '"term":"7","node":"b","began_ms":1',
        '"term":7,"node":[],"began_ms":1',
        '"term":7,"node":"b","began_ms":1,"ended_ms":""',
        '"term":7,"node":"b","began_ms":1e99',
        '"term":7,"node":"b","began_ms":-1',
    )
    with (tmp_path / FILE).open("a") as file:
        file.writelines(f'{{"line":"leadership","election":"default",{fields}}}\n' for fields in damaged)
        file.write('{"line":"incident","kind":"frozen","at_ms":null,"duration_ms":1,"sentence":"x"}\n')
        file.write('[]\nnonsense\n{"line":"leadership","term":7}\n{"line":"leadership","elec')
    second = LeadershipHistoryFile(tmp_path)
    LeadershipHistory(second, "a", "prod").record_start("default", 6, "a", 0)
    second.close()
    again = of(tmp_path)
    assert [view.term for view in again.leaderships(0)] == [6, 5]
    assert again.incidents() == ()


async def test_the_history_is_bounded_and_its_file_too(
    history_file: LeadershipHistoryFile, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The oldest go first; the file is written anew when most of it is outdated, while the agent runs."""
    monkeypatch.setattr(history, "MAX_LEADERSHIPS", 10)
    monkeypatch.setattr(history, "MAX_INCIDENTS", 10)
    kept = LeadershipHistory(history_file, "a", "prod")
    for term in range(1, 100):
        kept.record_start("default", term, "a", term)
        kept.record_end(PublishedLeadershipEndCause("default", term, "released", "the agent stopped"), term)
        kept.record_incident("frozen", term, "this agent stood still")
        history_file.close()
        length = len((tmp_path / FILE).read_text().splitlines())
        assert length == history_file.length
        assert length <= 2 * (10 + 10) + history.COMPACTION_SLACK + 3
    again = of(tmp_path)
    assert [view.term for view in again.leaderships(0)] == list(range(99, 89, -1))
    assert len(again.incidents()) == 10


async def test_all_elections_that_a_node_loses_at_once_are_told(history_file: LeadershipHistoryFile) -> None:
    """However many they are; when they are old, the last few remain."""
    kept = LeadershipHistory(history_file, "a", "prod")
    for number in range(20):
        kept.record_start(f"e{number}", 7, "a", 0)
        kept.record_end(
            PublishedLeadershipEndCause(f"e{number}", 7, "frozen", "this node stood still for 12.3 s"), 0
        )
    assert len(kept.own_ends()) == history.MIN_PUBLISHED_ENDS
    for number in range(20):
        kept.record_start(f"e{number}", 8, "a", SECOND)
        kept.record_end(
            PublishedLeadershipEndCause(f"e{number}", 8, "frozen", "this node stood still for 12.3 s"),
            clock.now_ns(),
        )
    assert {end.election for end in kept.own_ends()} == {f"e{number}" for number in range(20)}


async def test_a_node_that_loses_again_and_again_tells_no_more_than_others_read(
    history_file: LeadershipHistoryFile,
) -> None:
    """What is longer they leave out, with the whole node; so of its ends the newest are told, in full."""
    kept = LeadershipHistory(history_file, "a", "prod")
    for term in range(1, 900):
        kept.record_start("default", term, "a", term)
        kept.record_end(
            PublishedLeadershipEndCause("default", term, "clock-jumped", "the wall clock jumped " * 8),
            clock.now_ns(),
        )
    told = kept.own_ends()
    assert [end.term for end in told] == list(range(900 - len(told), 900))
    assert len(encode(replace(ENTRY, ended=told))) < MAX_REGISTRATION_CHARS
    assert len(told) > history.MIN_PUBLISHED_ENDS


async def test_only_the_last_own_ends_are_told_to_others(
    history_file: LeadershipHistoryFile, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The registry carries them at each beat, so there are few; they are read back as they were written."""
    kept = LeadershipHistory(history_file, "a", "prod")
    monkeypatch.setattr(history, "RECENT_END_MS", 0)
    for term in range(1, 10):
        kept.record_start("default", term, "a", term)
        kept.record_end(PublishedLeadershipEndCause("default", term, "released", "the agent stopped"), term)
    kept.record_holder("default", held("b", 20), 0)
    kept.record_holder("default", held("c", 21), 0)
    told = kept.own_ends()
    assert [end.term for end in told] == [5, 6, 7, 8, 9]
    documents = [{"election": e.election, "term": e.term, "cause": e.cause, "reason": e.reason} for e in told]
    assert read_ends(documents) == told


async def test_a_disk_that_cannot_be_written_costs_the_history_alone(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """One line in the log says so."""
    history_file = LeadershipHistoryFile(tmp_path / "not" / "there")
    kept = LeadershipHistory(history_file, "a", "prod")
    for term in range(1, 4):
        kept.record_start("default", term, "a", term)
        history_file.close()
    assert len(kept.leaderships(0)) == 3
    assert [record.getMessage().partition(" (")[0] for record in caplog.records] == [
        f"the history in {tmp_path}/not/there/{FILE} cannot be saved"
    ]
