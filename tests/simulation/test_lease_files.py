"""Under any fault, the shell script's answer from a lease file is correct (rules R3, R4, R6)."""

import os
import tempfile
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from leader.election.lease_files import LeaseDeadline
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import ElectorEffect, ElectorEvent, LeaseHolderSaved
from tests.simulation.lease_files import SCRIPT, LeaseFileAgent, lease_file_simulation
from tests.simulation.promises import InvariantViolation
from tests.simulation.seeds import settle
from tests.simulation.timeline import LEASE_NS
from tests.simulation.trials import ENOUGH_SEEDS, SEEDS_TIMEOUT_S

pytestmark = [pytest.mark.stage("simulation"), pytest.mark.needs("dash")]

SEED_DIVISOR = 20
"""Divides the configured number of seeds, because this test runs a real shell."""
STORMS, STORM_LEASES = 2, 13.0
TMPFS = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None  # noqa: S108 - a new directory in it
"""Where files are written as fast as in a runtime directory."""


def run(
    seed: int, agent: type[LeaseFileAgent] = LeaseFileAgent, script: str = "", *, calms: bool = True
) -> Counter[str]:
    """Simulate the fault and recovery phases of one seed, and return the counts of the shell's answers."""
    with (
        tempfile.TemporaryDirectory(dir=TMPFS) as directory,
        lease_file_simulation(Path(directory), seed, agent=agent, script=script, operators=seed % 2 == 1) as (
            storm,
            checker,
        ),
    ):
        for _ in range(STORMS):
            storm.rage(STORM_LEASES)
            if calms:
                settle(storm)
    return checker.counts


@pytest.mark.timeout(SEEDS_TIMEOUT_S)
def test_shell_never_reports_leadership_falsely(seeds: int, figures: Callable[[str], None]) -> None:
    """The file's agent is alive and leads, or it cannot remove the file and no other node leads yet."""
    counts: Counter[str] = Counter()
    for seed in range(max(2, seeds // SEED_DIVISOR)):
        counts += run(seed)
    figures(", ".join(f"{what}: {number}" for what, number in sorted(counts.items())))
    assert counts["yes"]
    assert (
        seeds < ENOUGH_SEEDS or min(counts[what] for what in ("yes, frozen", "is asked", "not released")) > 0
    )


class LateRemovalAgent(LeaseFileAgent):
    """Removes its lease file only after the release has been sent."""

    def _stops_showing(self, election: str) -> None:
        self._time.after(LEASE_NS // 50, super()._stops_showing, election)

    def _withdraws_in_time(self, election: str) -> None:
        pass

    def _news(self) -> dict[str, LeaseDeadline | None]:
        return {name: news for name, news in super()._news().items() if news}


class UnremovableFileAgent(LeaseFileAgent):
    """Can never remove a file, and does not release then."""

    def _do(self, election: str, effect: ElectorEffect) -> None:
        self.leases.removable = False
        super()._do(election, effect)


class UnsafeReleaseAgent(UnremovableFileAgent):
    """Can never remove a file, and releases all the same."""

    def _save_holder(self, election: str, holders: tuple[LeaseHolder, ...]) -> ElectorEvent:
        super()._save_holder(election, holders)
        return LeaseHolderSaved(holders)


class LateDeadlineAgent(LeaseFileAgent):
    """Writes a deadline that is later than the elector's."""

    def _news(self) -> dict[str, LeaseDeadline | None]:
        deadlines = super()._news()
        return {
            name: news and LeaseDeadline(news.term, news.until + LEASE_NS // 5)
            for name, news in deadlines.items()
        }


PROCESS_CHECK = 'read -r name <"/proc/$thread/comm" && [ "$name" = "$sign" ] || return'


def mutated_script(*changes: tuple[str, str]) -> str:
    """The script with each of these texts replaced."""
    text = SCRIPT.read_text()
    for old, new in changes:
        assert text.count(old) == 1
        text = text.replace(old, new)
    return text


MUTANTS: dict[str, Callable[[int], object]] = {
    "withdrawn after the release": lambda seed: run(seed, LateRemovalAgent),
    "released although it is still there": lambda seed: run(seed, UnsafeReleaseAgent, calms=False),
    "a later deadline": lambda seed: run(seed, LateDeadlineAgent),
    "the deadline is not looked at": lambda seed: run(
        seed, script=mutated_script((' && [ "$now" -lt "$until" ]', ""))
    ),
    "the process is not looked at": lambda seed: run(
        seed, script=mutated_script((PROCESS_CHECK, ': "/proc/$thread/comm"'))
    ),
}
"""Each bug in the agent or the script, and a function that runs a seed with it."""


@pytest.mark.stage("mutants")
@pytest.mark.parametrize("mutant", MUTANTS)
def test_checker_detects_each_agent_and_script_mutant(mutant: str) -> None:
    """Each mutant gives a false "yes" within a few seeds, which shows that the test above can fail."""
    with pytest.raises(InvariantViolation, match="lease file"):
        for seed in range(30):
            MUTANTS[mutant](seed)


def test_unremovable_lease_file_never_causes_two_leaders(seeds: int) -> None:
    """The agent waits until its deadline, as it does when it cannot write the file of rule R5."""
    counts: Counter[str] = Counter()
    for seed in range(3 if seeds >= ENOUGH_SEEDS else 1):
        counts += run(seed, UnremovableFileAgent, calms=False)
    assert counts["yes, cannot be removed"]
    assert counts["not released"]
