"""Parsing and formatting human-readable durations."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.base.durations import format_duration, parse_duration_ms


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [
        ("500ms", 500),
        ("10s", 10_000),
        ("2m", 120_000),
        ("1h30m", 5_400_000),
        ("1d", 86_400_000),
        ("1m500ms", 60_500),
        ("0s", 0),
        ("1.5s", 1_500),
        ("0.25h", 900_000),
        ("0", 0),
        ("4min", 240_000),
        (" 4 Minutes ", 240_000),
        ("4H", 14_400_000),
        ("1w", 604_800_000),
        ("1 hour 30 min", 5_400_000),
    ],
)
def test_duration_is_parsed_to_milliseconds(text: str, milliseconds: int) -> None:
    """Every form that the documentation shows is understood."""
    assert parse_duration_ms(text) == milliseconds


@pytest.mark.parametrize(
    "text",
    [
        "",
        "10",
        "s",
        "-1s",
        "+1s",
        " ",
        "1 0s",
        "1m1min",
        "1month",
        "30m1h",
        "1s1s",
        "1x",
        "1.s",
        ".5s",
        "1.2.3s",
        "0.0001ms",
        "\u0661s",
        "4M",
    ],
)
def test_invalid_duration_error_shows_example(text: str) -> None:
    """The message also quotes the input."""
    with pytest.raises(ValueError, match="is not a duration such as 500ms") as refusal:
        parse_duration_ms(text)
    assert repr(text) in str(refusal.value)


def test_very_long_duration_is_rejected_with_short_message() -> None:
    """A number of ten thousand digits neither blocks nor fills the screen."""
    with pytest.raises(ValueError, match="is not a duration") as refusal:
        parse_duration_ms("9" * 10_000 + "s")
    assert len(str(refusal.value)) < 120


@given(st.integers(min_value=0, max_value=10**12))
def test_formatted_duration_round_trips(milliseconds: int) -> None:
    """Formatting loses nothing."""
    assert parse_duration_ms(format_duration(milliseconds)) == milliseconds


@given(st.text(alphabet="0123456789.dhms -", max_size=40))
def test_any_text_parses_as_duration_or_raises_value_error(text: str) -> None:
    """The parser raises no other exception."""
    try:
        milliseconds = parse_duration_ms(text)
    except ValueError:
        return
    assert milliseconds >= 0
