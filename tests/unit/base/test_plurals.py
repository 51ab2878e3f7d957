"""Counts in messages."""

from leader.base.plurals import format_count, format_server_share


def test_noun_is_singular_only_for_one() -> None:
    """Zero takes the plural."""
    assert [format_count(count, "key") for count in range(3)] == ["0 keys", "1 key", "2 keys"]


def test_share_of_a_single_server_is_singular() -> None:
    """The verb agrees with the noun."""
    assert format_server_share(1, 1, "respond") == "1 of 1 Redis server responds"
    assert format_server_share(2, 3, "respond") == "2 of 3 Redis servers respond"
