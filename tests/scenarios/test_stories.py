"""Each scenario in `stories` matches its recorded transcript and violates no invariant.

`LEADER_TEST_REWRITE=1` records the transcripts again. Review the diff before you commit it.
"""

import os
from pathlib import Path

import pytest

from tests.scenarios.story import play

STORIES = sorted((Path(__file__).parent / "stories").glob("*.txt"))
CLAIM_STORIES = [path for path in STORIES if path.stem.startswith("tick")]


@pytest.mark.parametrize("path", STORIES, ids=lambda path: path.stem)
def test_scenario_matches_its_recorded_transcript(path: Path) -> None:
    """Each command produces the output that is recorded below it."""
    text = path.read_text()
    outcome = play(text)
    assert (outcome.broken, outcome.diverged) == ("", ""), outcome.text
    if os.environ.get("LEADER_TEST_REWRITE"):
        path.write_text(outcome.text)
    else:
        assert outcome.text == text


@pytest.mark.parametrize("path", CLAIM_STORIES, ids=lambda path: path.stem)
def test_claim_scenario_violates_no_invariant_with_job_history(path: Path) -> None:
    """These stories are recorded without a history, whose vetoes would mask mutants of the claim rules."""
    outcome = play(f"keep history\n{path.read_text()}")
    assert (outcome.broken, outcome.diverged) == ("", ""), outcome.text
