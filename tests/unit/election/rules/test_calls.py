"""The value types of lease records."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.election.rules.calls import MAX_TERM, LeaseHolder, LeaseRecord, LeaseRecordVersion, LeaseState

WORD = st.text("abcdefghijklmnopqrstuvwxyz0123456789-._", min_size=1, max_size=20)
HOLDER = LeaseHolder("n1", "i1", 7)


@given(WORD, WORD, st.integers(0, MAX_TERM))
def test_lease_holder_survives_formatting_and_parsing(node: str, incarnation: str, term: int) -> None:
    """Node, incarnation and term survive the text form."""
    holder = LeaseHolder(node, incarnation, term)
    assert LeaseHolder.parse(str(holder)) == holder


@pytest.mark.parametrize("text", ["", "a", "a:b", "a:b:", "a:b:c", "a:b:1:2"])
def test_malformed_lease_holder_is_rejected(text: str) -> None:
    """Only `node:incarnation:term` is valid."""
    with pytest.raises(ValueError, match=r".*"):
        LeaseHolder.parse(text)


def test_record_version_is_formatted_as_sequence_colon_nonce() -> None:
    """The Lua script compares versions in this form."""
    assert str(LeaseRecordVersion(12, "ab")) == "12:ab"


def test_held_record_is_held_only_by_its_exact_holder() -> None:
    """Node, incarnation and term must all be the same."""
    record = LeaseRecord("p", LeaseRecordVersion(1, "a"), LeaseState.HELD, 9, HOLDER, 1000)
    assert record.is_held_by(HOLDER)
    for other in (LeaseHolder("n2", "i1", 7), LeaseHolder("n1", "i2", 7), LeaseHolder("n1", "i1", 8), None):
        assert not record.is_held_by(other)


@pytest.mark.parametrize("state", [LeaseState.FRESH, LeaseState.RELEASED])
def test_fresh_or_released_record_is_held_by_nobody(state: LeaseState) -> None:
    """A released record keeps its last holder, for display only."""
    assert not LeaseRecord("p", LeaseRecordVersion(1, "a"), state, 9, HOLDER, 1000).is_held_by(HOLDER)
    assert not LeaseRecord("p", LeaseRecordVersion(1, "a"), state).is_held_by(None)
