"""The whole system under random faults: all invariants hold, and every kind of fault occurs."""

from collections.abc import Callable, Iterable

import pytest

from tests.simulation.fault_schedule import HANDOVER_KINDS
from tests.simulation.jobs_parameters import MID_CLAIM_FAULTS
from tests.simulation.parameters import DRAIN, JOB, OPERATORS, RELOAD
from tests.simulation.required_events import MUST_HAPPEN, VETOES_MUST_HAPPEN
from tests.simulation.runners import RUNNERS
from tests.simulation.soak import print_line
from tests.simulation.summary import SeedSummary
from tests.simulation.trials import ENOUGH_SEEDS, SEEDS_TIMEOUT_S

pytestmark = [pytest.mark.stage("simulation"), pytest.mark.timeout(SEEDS_TIMEOUT_S)]

SHOWN_BROKEN, SHOWN_LINES = 3, 200


@pytest.fixture
def check_seeds(seeds: int, figures: Callable[[str], None]) -> Callable[..., None]:
    """Return a function that runs a share of `--seeds` in a simulation, and checks the result."""

    def check(name: str, must_happen: Iterable[str], seed_divisor: int = 1) -> None:
        run_seed, numbers = RUNNERS[name].run_seed, range(max(1, seeds // seed_divisor))
        summary = SeedSummary(must_happen=tuple(must_happen)).add_all(map(run_seed, numbers))
        figures("\n".join(summary.lines()))
        for outcome in summary.broken[:SHOWN_BROKEN]:
            print_line(f"\nseed {outcome.seed}: {outcome.what}")
            print_line("\n".join(run_seed(outcome.seed, keeps_log=True).log[-SHOWN_LINES:]))
        assert not summary.broken, [outcome.seed for outcome in summary.broken]
        assert seeds < ENOUGH_SEEDS or summary.never() == []

    return check


@pytest.mark.stage("everyday")
def test_invariants_hold_for_leases(check_seeds: Callable[..., None]) -> None:
    """There is at most one leader, terms increase, and a leader is elected soon after the faults."""
    check_seeds("leases", MUST_HAPPEN)


def test_invariants_hold_during_operator_commands(check_seeds: Callable[..., None]) -> None:
    """Leaderless periods are short, two nodes never lead, and each preemption is justified and delayed."""
    must_happen = (
        *(f"fault: {act}" for act in OPERATORS),
        *(f"planned hand-over {way}" for way in HANDOVER_KINDS),
        *("step-down: accepted", "step-down: refused"),
        "a leader made room",
        *(f"fault: {RELOAD}", "hooks: gained", "hooks: lost"),
        *(f"fault: {DRAIN}", f"fault: {JOB}", "drain: given up", "drain: hands over"),
    )
    check_seeds("operators", must_happen, seed_divisor=5)


def test_invariants_hold_during_quorum_changes(check_seeds: Callable[..., None]) -> None:
    """All other faults occur too, including nodes one step behind and servers that lose data or lag."""
    must_happen = ("change: begins", "change: ends", "change: a node goes on", "change: a node goes back")
    check_seeds("changes", must_happen, seed_divisor=5)


@pytest.mark.stage("everyday")
def test_ticks_start_once_or_are_reported(check_seeds: Callable[..., None]) -> None:
    """Every node has a crontab. Every fault, verdict and decision must occur at least once."""
    must_happen = (
        *(f"strike: {fault} before a claim" for fault in MID_CLAIM_FAULTS),
        *(f"confirm: {verdict}" for verdict in ("holder", "not-holder")),
        *(f"claim: {verdict}" for verdict in ("granted", "yours", "not-holder")),
        *(f"decision: {decision}" for decision in ("yours", "taken", "overlaps", "missed")),
        *("once: asks again", "report: done", "report: failed", "report: interrupted", "report: missed"),
        *("tick: started", "tick: done", "tick: missed, and a call said so"),
        *VETOES_MUST_HAPPEN,
    )
    check_seeds("ticks", must_happen, seed_divisor=2)


def test_invariants_hold_with_all_features_combined(check_seeds: Callable[..., None]) -> None:
    """Each tick starts at most once, even on joint quorums with agents at adjacent steps of a change."""
    must_happen = (
        *("crontab: the quorum changes", "change: begins", "change: ends", "change: a node goes back"),
        *(f"fault: {RELOAD}", f"fault: {DRAIN}"),
        *("tick: started", "tick: done", "tick: missed, and a call said so", "a tick in the calm"),
    )
    check_seeds("everything", must_happen, seed_divisor=15)


@pytest.mark.parametrize(("name", "min_leases"), [("leases", 60), ("ticks", 40), ("everything", 60)])
def test_simulation_is_deterministic_and_long_enough(name: str, min_leases: int) -> None:
    """Two runs of one seed have the same transcript and event counts."""
    first, second = (RUNNERS[name].run_seed(7, keeps_log=True) for _ in range(2))
    assert first.log == second.log
    assert first.counts == second.counts
    assert first.leases >= min_leases


def test_second_start_is_allowed_while_lost_requests_delay_the_rewrite() -> None:
    """The only server loses a start, and the network loses both requests that would have restored it."""
    outcome = RUNNERS["ticks"].run_seed(7668)
    assert not outcome.broken, outcome.what
    assert outcome.counts["a second start that cannot be prevented"]


def test_claim_may_be_finished_on_the_only_server_that_had_stored_it() -> None:
    """A leader stores its claim on one server and freezes. That server loses it, and the lease expires."""
    outcome = RUNNERS["everything"].run_seed(217, keeps_log=True)
    assert not outcome.broken, outcome.what
    assert any("is told of C-tick3-12116: taken (E-tick3-12064 " in line for line in outcome.log)
