"""Rule R9, memory of terms: a term is on disk before it is claimed, and is never claimed twice."""

import pytest

from leader.election.rules.calls import MAX_TERM, RenewLease, TakeLease
from leader.election.rules.events import HandoverAnnounced, SaveTerm, SendLeaseRequest, TermSaved
from tests.rules.driver import LEASE_MS, WALL_MS, Disk, Driver, fresh, held, released


def test_term_is_saved_before_first_take_is_sent() -> None:
    """The save precedes every take in the list of effects."""
    node = Driver()
    holder = node.claim()
    saved = node.effects.index(SaveTerm(holder.term, urgent=True))
    takes = [
        position
        for position, effect in enumerate(node.effects)
        if isinstance(effect, SendLeaseRequest) and isinstance(effect.call.operation, TakeLease)
    ]
    assert saved < min(takes)


def test_no_take_is_sent_while_term_save_is_pending() -> None:
    """The claim starts only when the write is confirmed."""
    node = Driver()
    node.term_disk = Disk.HANGS
    node.answer_all(released())
    node.wait(LEASE_MS)
    assert node.did(SaveTerm)
    assert not node.calls(TakeLease)


def test_save_confirmation_for_another_term_does_not_start_claim() -> None:
    """That an earlier term is on disk says nothing about this one."""
    node = Driver()
    node.term_disk = Disk.HANGS
    node.answer_all(released())
    node.handle(TermSaved(node.did(SaveTerm)[-1].term - 1))
    assert not node.calls(TakeLease)


def watching() -> Driver:
    """Return a candidate that has just seen another node renew on every instance."""
    node = Driver()
    node.answer_all(held(1))
    return node


def test_named_successor_saves_its_term_at_the_first_release() -> None:
    """The write overlaps with the other releases. The claim starts with a majority, without another save."""
    node = watching()
    node.notice("x", released(2, successor="a"))
    assert node.did(SaveTerm)[-1] == SaveTerm(WALL_MS, urgent=True)
    assert not node.calls(TakeLease)
    saved = len(node.did(SaveTerm))
    node.notice("y", released(2, successor="a"))
    assert {take.holder.term for take in node.operations(TakeLease)} == {WALL_MS}
    assert len(node.did(SaveTerm)) == saved


def test_successor_saves_no_term_before_seeing_majority_of_clocks() -> None:
    """The only known clock may be an hour ahead, and a saved term is the minimum for all later claims."""
    node = Driver()
    node.answer("x", held(1), wall_ms=WALL_MS + 3_600_000)
    node.notice("x", released(2, successor="a"))
    assert max(save.term for save in node.did(SaveTerm)) < WALL_MS
    node.answer("y", held(1))
    node.notice("y", released(2, successor="a"))
    assert {take.holder.term for take in node.operations(TakeLease)} == {WALL_MS}


def test_announced_successor_saves_its_term_before_any_release() -> None:
    """The old leader still leads meanwhile. If the hand-over does not happen, nothing else follows."""
    node = watching()
    node.handle(HandoverAnnounced())
    assert node.did(SaveTerm)[-1] == SaveTerm(WALL_MS, urgent=True)
    node.wait(LEASE_MS // 6)
    assert not node.calls(TakeLease)
    saved = len(node.did(SaveTerm))
    for name in ("x", "y", "z"):
        node.notice(name, released(2, successor="a"))
    assert {take.holder.term for take in node.operations(TakeLease)} == {WALL_MS}
    assert len(node.did(SaveTerm)) == saved


def test_leader_ignores_announcement_naming_it_as_successor() -> None:
    """Such an announcement is wrong or late."""
    node = Driver()
    node.lead()
    did = len(node.effects)
    node.handle(HandoverAnnounced())
    assert len(node.effects) == did
    assert node.leads()


def test_named_successor_waits_for_term_save_before_claiming() -> None:
    """However early the save starts, no take is sent before it completes. The term is saved only once."""
    node = watching()
    node.term_disk = Disk.HANGS
    for name in ("x", "y", "z"):
        node.notice(name, released(2, successor="a"))
    (saved,) = (effect for effect in node.did(SaveTerm) if effect.urgent)
    assert not node.calls(TakeLease)
    node.handle(TermSaved(saved.term))
    assert {take.holder.term for take in node.operations(TakeLease)} == {saved.term}


def test_release_not_naming_this_node_triggers_no_early_term_save() -> None:
    """Twenty candidates do not write to their disks at a hand-over between two of them."""
    for successor in ("c", None):
        node = watching()
        node.notice("x", released(2, successor=successor))
        assert not [effect for effect in node.did(SaveTerm) if effect.urgent]


def test_early_saved_term_is_not_claimed_if_seen_on_a_server() -> None:
    """The claim uses a higher term, which is saved before the claim starts (R2)."""
    node = watching()
    node.notice("x", released(2, successor="a"))
    early = node.did(SaveTerm)[-1].term
    node.answer("z", held(3, term=early))
    node.term_disk = Disk.HANGS
    node.notice("y", released(2, successor="a"))
    assert not node.calls(TakeLease)
    assert node.did(SaveTerm)[-1] == SaveTerm(early + 1, urgent=True)


def test_clock_set_back_during_term_save_does_not_delay_claim() -> None:
    """The required term is then lower than the saved one, which is sufficient."""
    node = watching()
    node.term_disk = Disk.HANGS
    node.notice("x", released(2, successor="a"))
    early = node.did(SaveTerm)[-1].term
    for name in ("x", "y", "z"):
        node.wait(LEASE_MS // 3)
        node.answer(name, released(2, successor="a"), wall_ms=WALL_MS - 500)
    node.handle(TermSaved(early))
    claimed = {take.holder.term for take in node.operations(TakeLease)}
    assert claimed
    assert max(claimed) < early


def test_term_above_max_term_is_not_saved_early() -> None:
    """The term file never contains such a term."""
    node = Driver(highest_term=MAX_TERM)
    node.answer_all(held(1))
    node.notice("x", released(2, successor="a"))
    assert not node.did(SaveTerm)


def test_claim_is_aborted_if_majority_is_lost_during_term_save() -> None:
    """The disk may be slow, so the responsive majority is checked again before the first request."""
    node = Driver()
    node.term_disk = Disk.HANGS
    node.answer_all(released(), "x", "y")
    node.wait(LEASE_MS // 3)
    node.miss("y")
    node.handle(TermSaved(node.did(SaveTerm)[-1].term))
    assert not node.calls(TakeLease)


def test_claim_restarts_with_higher_term_if_its_term_is_seen_during_save() -> None:
    """A term must exceed all terms seen when the first request is sent, not when it was chosen (R2)."""
    node = Driver()
    node.term_disk = Disk.HANGS
    node.answer_all(released(), "x", "y")
    chosen = node.did(SaveTerm)[-1].term
    node.answer("z", held(term=chosen))
    node.handle(TermSaved(chosen))
    assert not node.calls(TakeLease)
    assert node.did(SaveTerm)[-1].term > chosen


def test_node_does_not_claim_if_term_cannot_be_saved() -> None:
    """It retries the write once per heartbeat, not in a busy loop."""
    node = Driver()
    node.term_disk = Disk.FAILS
    node.answer_all(released())
    node.wait(10 * LEASE_MS)
    assert not node.calls(TakeLease)
    assert 10 <= len(node.did(SaveTerm)) <= 40


def test_leader_keeps_renewing_if_term_cannot_be_saved() -> None:
    """A held lease needs no new term, so a full disk does not end the leadership."""
    node = Driver()
    node.lead()
    node.prompt = {"x", "y"}
    node.term_disk = Disk.FAILS
    node.answer("z", held(term=WALL_MS + 1000))
    assert node.did(SaveTerm)[-1].term == WALL_MS + 1000
    node.wait(5 * LEASE_MS)
    assert node.leads()
    assert len(node.calls(RenewLease, "x")) >= 14


def test_term_is_never_claimed_twice() -> None:
    """Even after a claim that got no reply, the next claim has a new term."""
    node = Driver()
    node.answer_all(fresh())
    for _ in range(20):
        node.wait(LEASE_MS)
        node.answer_all(fresh())
    claims = {take.holder.term for take in node.operations(TakeLease)}
    assert len(claims) == len(node.calls(TakeLease, "x")) > 3


def test_restarted_node_claims_above_its_saved_term() -> None:
    """The state directory remembers a term that every instance and clock has forgotten."""
    remembered = WALL_MS + 5000
    node = Driver(highest_term=remembered)
    assert node.claim().term == remembered + 1


def test_every_observed_term_is_saved() -> None:
    """This includes the term of an election that another node wins."""
    node = Driver()
    node.answer("x", held(term=4610))
    assert node.did(SaveTerm) == [SaveTerm(4610)]


def test_term_from_notification_is_saved() -> None:
    """Terms are learned from published records as well as from replies."""
    node = Driver()
    node.answer("x", held(1))
    node.notice("x", held(2, term=4610))
    assert node.did(SaveTerm)[-1] == SaveTerm(4610)


def test_every_request_carries_the_highest_known_term() -> None:
    """A term that one instance knows thereby reaches the others."""
    node = Driver()
    node.answer("x", held(term=4610))
    node.wait(LEASE_MS // 3)
    assert {asked.call.known_term for asked in node.asked[-3:]} == {4610}


@pytest.mark.parametrize("known", [MAX_TERM - 1, MAX_TERM])
def test_terms_never_exceed_luas_exact_integer_range(known: int) -> None:
    """At the maximum term, a node stops claiming and does not spin."""
    node = Driver(highest_term=known)
    node.answer_all(released())
    node.wait(3 * LEASE_MS)
    assert all(take.holder.term <= MAX_TERM for take in node.operations(TakeLease))
    assert len(node.did(SaveTerm)) <= 1
