"""The exit codes and output of `leader is-leader`, installed from a wheel, in cron's environment."""

import re
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.e2e.asking import IsLeaderRunner, is_one_line_error
from tests.unit.api.fakes import FakeSource, thread

pytestmark = pytest.mark.stage("everyday")


def test_is_leader_exits_0_silently_on_leader(path: Path, ask: IsLeaderRunner) -> None:
    """Cron would mail any output of `leader is-leader && job`."""
    with thread(path):
        assert ask() == (0, "", "")
        assert ask("reports") == (0, "", "")


def test_is_leader_exits_1_silently_on_follower(path: Path, ask: IsLeaderRunner) -> None:
    """Otherwise every follower would send a mail every minute."""
    with thread(path, FakeSource(leads=False)):
        assert ask() == (1, "", "")


@pytest.mark.parametrize(
    ("arguments", "expected_code", "pattern"),
    [
        (["--verbose"], 0, r"web-1 leads default with term 4610, for (\d+\.\d+) s "),
        (["-v", "--for", "101s"], 1, r"web-1 leads default, but only for (\d+\.\d+) s "),
    ],
    ids=["leads", "lease too short"],
)
def test_verbose_prints_remaining_lease(
    path: Path, ask: IsLeaderRunner, arguments: list[str], expected_code: int, pattern: str
) -> None:
    """The exit codes are unchanged. The request's duration is deducted from the remaining lease."""
    with thread(path, FakeSource(remaining_ms=100_000)):
        started_ns = now_ns()
        code, said, _ = ask(*arguments)
        elapsed_s = (now_ns() - started_ns) / SECOND_NS
    match = re.match(pattern, said)
    assert match, said
    assert code == expected_code
    assert 100 - elapsed_s <= float(match[1]) < 100


def test_verbose_on_follower_names_the_leader(path: Path, ask: IsLeaderRunner) -> None:
    """That is the user's next question."""
    with thread(path, FakeSource(leads=False)):
        assert ask("-v") == (1, "web-1 does not lead default; web-2 does\n", "")


def test_for_option_requires_that_much_remaining_lease(path: Path, ask: IsLeaderRunner) -> None:
    """The agent's lease is valid for another 100 s."""
    with thread(path, FakeSource(remaining_ms=100_000)):
        assert ask("--for", "70s") == (0, "", "")
        assert ask("--for=101s") == (1, "", "")


def test_unknown_election_exits_2_and_lists_elections(path: Path, ask: IsLeaderRunner) -> None:
    """A typo in a crontab must not look like "another node leads"."""
    with thread(path):
        for name in ("report", "näme", "a/b", "a b", "%41"):
            code, said, complaint = ask(name)
            assert (code, said) == (2, "")
            assert is_one_line_error(complaint)
            assert complaint.endswith("there is: default, reports\n")


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["--bogus"], "there is no option '--bogus'"),
        (["-x"], "there is no option '-x'"),
        (["--for"], "--for needs a value"),
        (["--for", "soon"], "--for: 'soon' is not a duration"),
        (["--timeout", "-1s"], "--timeout: '-1s' is not a duration"),
        (["--timeout="], "--timeout: '' is not a duration"),
        (["a", "b"], "one election at a time"),
        ([""], "cannot be the name of an election"),
        (["a\nb"], "cannot be the name of an election"),
        (["--", "--bogus", "b"], "one election at a time"),
    ],
)
def test_usage_error_exits_2_with_one_line(
    path: Path, ask: IsLeaderRunner, arguments: list[str], words: str
) -> None:
    """It exits with neither 0 nor 1, even while the node leads."""
    with thread(path):
        code, said, complaint = ask(*arguments)
    assert (code, said) == (2, "")
    assert is_one_line_error(complaint)
    assert words in complaint


def test_socket_is_found_by_option_and_environment_variables(path: Path, ask: IsLeaderRunner) -> None:
    """`--socket`, LEADER_SOCKET and LEADER_RUNTIME_DIR count; empty values do not."""
    runtime = str(path.parent)
    with thread(path):
        assert ask(LEADER_SOCKET="", LEADER_RUNTIME_DIR=runtime)[0] == 0
        assert ask("--socket", str(path), LEADER_SOCKET="/nowhere")[0] == 0
