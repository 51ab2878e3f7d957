"""The `--for` option of `leader pause` and `leader job disable`."""

from pathlib import Path

import pytest

from leader.cli.main import main


@pytest.mark.parametrize("words", [["pause"], ["job", "disable", "report"]])
def test_too_long_duration_is_refused_with_the_limit_in_days(
    words: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """No agent is needed."""
    assert main([*words, "--for", "9999d", "--socket", str(tmp_path / "none")]) == 2
    assert "--for: '9999d' is too long: use at most 3660d" in capsys.readouterr().err
