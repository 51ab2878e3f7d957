"""The types and functions that check stored and exchanged JSON."""

import subprocess
import sys
from typing import NamedTuple

import msgspec
import pytest

from leader.base.clock import MAX_WALL_MS
from leader.base.codec import (
    Count,
    JobKeyText,
    LargeCount,
    Name,
    NameOrEmpty,
    TimestampMs,
    decode_json,
    decode_row,
    encode_json,
)
from leader.base.sanitize import MAX_NAME_LENGTH, is_valid_name

LONGEST_NAME = "x" * MAX_NAME_LENGTH


class Example(NamedTuple):
    """A row whose last item is optional."""

    name: Name
    total: Count = 0


def is_accepted(value: object, shape: object) -> bool:
    """Return whether msgspec accepts a value as this type."""
    try:
        msgspec.convert(value, shape)
    except ValueError:
        return False
    return True


@pytest.mark.parametrize(
    "text", ["a", "A-z_0.9", "...", "", ".", "..", "a b", "a\n", "é", "a:b", LONGEST_NAME, LONGEST_NAME + "x"]
)
def test_name_types_accept_only_valid_names(text: str) -> None:
    """They agree with `is_valid_name`, also in either half of `job:election`."""
    is_valid = is_valid_name(text)
    assert is_accepted(text, Name) == is_valid
    assert is_accepted(text, NameOrEmpty) == (is_valid or not text)
    assert is_accepted(f"{text}:b", JobKeyText) == is_accepted(f"a:{text}", JobKeyText) == is_valid


@pytest.mark.parametrize(
    ("shape", "maximum"), [(Count, 2**53 - 1), (LargeCount, 2**63 - 1), (TimestampMs, MAX_WALL_MS)]
)
def test_number_types_accept_only_integers_within_their_range(shape: object, maximum: int) -> None:
    """A boolean is no number."""
    values = -1, 0, maximum, maximum + 1, True, 1.5, "1"
    assert [value for value in values if is_accepted(value, shape)] == [0, maximum]


@pytest.mark.parametrize(("values", "total"), [(["a"], 0), (["a", 2], 2), (["a", 2, {"new": 1}], 2)])
def test_row_ignores_further_items_and_fills_in_defaults(values: list[object], total: int) -> None:
    """So releases before and after the addition of an item can read each other's rows."""
    assert decode_row(Example, values) == Example("a", total)


@pytest.mark.parametrize("values", [[], ["a", -1], "ab", {"name": "a"}, None])
def test_invalid_row_raises_value_error(values: object) -> None:
    """Callers handle no other error."""
    with pytest.raises(ValueError, match=r"Expected|array"):
        decode_row(Example, values)


def test_encoded_json_is_ascii_and_round_trips() -> None:
    """A shared record must be ASCII, and a file name may be undecodable."""
    text = encode_json(["é", "\udc80"])
    assert (text, decode_json(text, list[str])) == (r'["\u00e9","\udc80"]', ["é", "\udc80"])


def test_deeply_nested_json_raises_value_error() -> None:
    """The parser itself raises RecursionError."""
    with pytest.raises(ValueError, match="nested too deeply"):
        decode_json("[" * 1_000_000, list)


@pytest.mark.parametrize("options", [[], ["--live"]], ids=["verdict", "probe"])
def test_health_command_imports_no_msgspec(tmp_path, options: list[str]) -> None:
    """Monitoring systems call it all the time. `test_layers.py` checks the guards and the library."""
    program = "import sys; sys.modules['msgspec'] = None; from leader.__main__ import main; main()"
    command = [sys.executable, "-c", program, "health", *options, "--socket", str(tmp_path / "none")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert str(tmp_path / "none") in done.stdout + done.stderr
    assert "msgspec" not in done.stderr.replace(str(tmp_path), "")
