"""Each mutant fails a scenario that the real code passes, which shows that the checkers work."""

from pathlib import Path

import pytest

from tests.simulation.jobs_gate_mutants import GATE_MUTANTS
from tests.simulation.jobs_mutants import JOB_MUTANTS
from tests.simulation.jobs_veto_mutants import VETO_MUTANTS
from tests.simulation.loader import ROOT, load
from tests.simulation.mutants import MUTANTS, Mutant

pytestmark = pytest.mark.stage("simulation")

STORIES = ROOT / "tests" / "scenarios" / "stories"
ALL_MUTANTS = [*MUTANTS, *JOB_MUTANTS, *VETO_MUTANTS, *GATE_MUTANTS]


@pytest.mark.stage("virtual")
def test_every_mutant_still_matches_the_source() -> None:
    """A stale mutant is noticed without the slow tests."""
    assert not [m.name for m in ALL_MUTANTS if (ROOT / m.file).read_text().count(m.old) != 1]


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("mutant", ALL_MUTANTS, ids=lambda mutant: mutant.name)
def test_mutant_violates_an_invariant_in_its_scenario(mutant: Mutant) -> None:
    """A crash does not count. `test_stories.py` runs the same scenarios on the real code."""
    text = (STORIES / f"{mutant.story}.txt").read_text()
    outcome = load(mutant, "tests.scenarios.story").play(text, checks_deadline=False)
    assert outcome.broken, outcome.text


@pytest.mark.stage("mutants")
def test_stale_mutant_raises_an_error() -> None:
    """Otherwise a source change could silently turn a mutant into the real code."""
    stale = Mutant("leader/election/rules/quorum.py", "stale", "watch", "no such text")
    with pytest.raises(LookupError, match="0 times"):
        load(stale, "tests.scenarios.story")


@pytest.mark.stage("mutants")
def test_loading_a_mutant_leaves_the_real_modules_unchanged() -> None:
    """The mutated modules are copies, so other tests are not affected."""
    from leader.election.rules import quorum  # noqa: PLC0415  # after whatever the loader did

    mutant = next(mutant for mutant in MUTANTS if mutant.name == "half is a majority")
    load(mutant, "tests.simulation.seeds")
    assert quorum.majority(3) == 2
    assert Path(quorum.__file__) == ROOT / "leader/election/rules/quorum.py"
