"""The hand-over checks pass on the real core, and fail on each mutant."""

from typing import NamedTuple

import pytest

from tests.simulation import handover_checks
from tests.simulation.loader import ROOT, load

pytestmark = pytest.mark.stage("simulation")

HANDOVER = "leader/model/handover.py"
DRAINS = "leader/election/rules/drains.py"
ELECTOR = "leader/election/rules/elector.py"


class HandoverMutant(NamedTuple):
    """A deliberate bug, and the check that must catch it."""

    check: str
    file: str
    old: str
    new: str


MUTANTS = (
    HandoverMutant("planned_handover", HANDOVER, "BEFORE_DUE_MS = 3_000", "BEFORE_DUE_MS = 2_000"),
    HandoverMutant("planned_handover", HANDOVER, "AFTER_DUE_MS = 10_000", "AFTER_DUE_MS = 9_000"),
    HandoverMutant("planned_handover", HANDOVER, "(now_ms - AFTER_DUE_MS)", "now_ms"),
    HandoverMutant("planned_handover", HANDOVER, "self.start_ms <= now_ms", "now_ms"),
    HandoverMutant("needless_waits", HANDOVER, "node.status.cron_running is False", "False"),
    HandoverMutant("needless_waits", HANDOVER, "cron_running is False", "cron_running is not True"),
    HandoverMutant("needless_waits", HANDOVER, " if line.guard == CronGuardCommand.IS_LEADER", ""),
    HandoverMutant("needless_waits", HANDOVER, "if due_ms in line.due_times(due_ms - 1, due_ms)", ""),
    HandoverMutant("stories", ELECTOR, "self._deferral = event", "pass"),
    HandoverMutant("stories", DRAINS, " if nonce in self.awaited_runs", ""),
    HandoverMutant("stories", DRAINS, "self.awaited_runs", "frozenset()"),
)


@pytest.mark.parametrize("check", [name for name in vars(handover_checks) if name.startswith("check_")])
def test_handover_check_passes_on_the_real_code(check: str) -> None:
    """Each check's docstring states its promise."""
    getattr(handover_checks, check)()


@pytest.mark.stage("virtual")
def test_every_mutant_still_matches_the_source() -> None:
    """A stale mutant is noticed without the slow tests."""
    assert [m.old for m in MUTANTS if (ROOT / m.file).read_text().count(m.old) != 1] == []


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.old.strip())
def test_handover_check_fails_on_its_mutant(mutant: HandoverMutant) -> None:
    """A crash does not count."""
    check = getattr(load(mutant, handover_checks.__name__), f"check_{mutant.check}")
    with pytest.raises(AssertionError):
        check()
