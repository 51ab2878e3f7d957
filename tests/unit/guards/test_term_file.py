"""The file with the highest term: which terms it admits, and how it is parsed and replaced."""

import os
import stat
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.election.rules import calls
from leader.errors import Refused
from leader.guards.fence import MAX_TERM, HighestFencingTokenFile, parse_term

TERMS = st.integers(0, MAX_TERM)


def admit(path: Path, term: int) -> bool:
    """Return whether the file admits this term."""
    file = HighestFencingTokenFile(str(path), 0)
    try:
        file.admit(term)
    except Refused:
        return False
    finally:
        file.close()
    return True


@given(st.lists(TERMS))
def test_term_is_admitted_exactly_if_no_earlier_term_was_higher(terms: list[int]) -> None:
    """The file holds the highest term as one line. A symbolic link to it works too."""
    with TemporaryDirectory() as directory:
        path, link = Path(directory) / "term", Path(directory) / "link"
        link.symlink_to("term")
        for number, term in enumerate(terms):
            assert admit(link if number % 2 else path, term) == (term >= max(terms[:number], default=0))
            highest = max(terms[: number + 1])
            assert path.read_text() == (f"{highest}\n" if highest else "")
        assert link.is_symlink()
        assert {entry.name for entry in Path(directory).iterdir()} <= {"term", "link"}


@given(TERMS, st.sampled_from(["{}", "{}\n", " {}\r\n\n", "00{}"]))
def test_parse_term_accepts_whitespace_and_leading_zeros(term: int, form: str) -> None:
    """The file may be written by hand, as with `echo 41 > FILE`."""
    assert parse_term(form.format(term)) == term


@given(st.text().filter(lambda text: not (text.isascii() and text.strip().isdigit())))
def test_parse_term_rejects_non_numeric_text(text: str) -> None:
    """This includes words, signs, fractions and non-ASCII digits."""
    with pytest.raises(ValueError, match="is not a valid term"):
        parse_term(text)


@pytest.mark.parametrize(
    "text", ["", " ", "-1", "+1", "1.0", "1e3", "0x1", "1 2", "1\n2", "0\x85", "9" * 16, "9" * 5000]
)
def test_parse_term_rejects_malformed_and_oversized_numbers(text: str) -> None:
    """This includes two numbers, a sign, non-ASCII whitespace and values above the max."""
    with pytest.raises(ValueError, match="is not a valid term"):
        parse_term(text)


def test_fence_max_term_equals_protocol_max_term() -> None:
    """Every term that an agent can hold must be admitted."""
    assert calls.MAX_TERM == MAX_TERM


def test_term_file_is_created_private_and_keeps_its_mode(tmp_path: Path) -> None:
    """Any reader could lock it. To share it between users, create it beforehand."""
    path = tmp_path / "term"
    assert admit(path, 1)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    path.chmod(0o664)
    assert admit(path, 2)
    assert stat.S_IMODE(path.stat().st_mode) == 0o664


@pytest.mark.needs("root")
def test_term_file_keeps_its_owner(tmp_path: Path) -> None:
    """A job run by root must not lock out the jobs of the user who created the file."""
    path = tmp_path / "term"
    path.touch()
    os.chown(path, 1234, 2345)
    assert admit(path, 1)
    assert (path.stat().st_uid, path.stat().st_gid) == (1234, 2345)


def test_leftover_temporary_file_or_symlink_is_ignored(tmp_path: Path) -> None:
    """Neither a partly written term nor a planted link is used."""
    elsewhere = tmp_path / "elsewhere"
    elsewhere.write_text("precious")
    for number in range(2):
        new = tmp_path / ".term.fence-new"
        new.symlink_to(elsewhere) if number else new.write_text("4")
        assert admit(tmp_path / "term", 41 + number)
    assert (tmp_path / "term").read_text() == "42\n"
    assert elsewhere.read_text() == "precious"
