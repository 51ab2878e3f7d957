"""Spin checks the models of the lease and of the claims. leader/DESIGN.md lists the bounds."""

import pytest

from tests.models.spin import Defines, SearchError, Verdict, declared_names, search, shortest_trace

pytestmark = [pytest.mark.stage("model"), pytest.mark.needs("spin", "gcc")]

# One search with all the largest bounds would be too large, so each search of the lease raises another.
DELAYS = {"SERVERS": 3, "MAX_DELAYED": 1, "STEPS_PER_LEASE": 1}
RENEWALS = {"SERVERS": 3, "MAX_DELAYED": 0, "STEPS_PER_LEASE": 2}
ALIAS = {"SERVERS": 3, "MAX_DELAYED": 0, "STEPS_PER_LEASE": 1, "ALIAS": 1}
ONE_SERVER = {"SERVERS": 1, "MAX_DELAYED": 2, "STEPS_PER_LEASE": 3}
FINE_TIME = {"SERVERS": 1, "MAX_DELAYED": 0, "STEPS_PER_LEASE": 10}
# So does each search of the claims.
THREE_NODES = {"NODES": 3, "OUTAGES": 0}
OUTAGES = {"NODES": 2, "OUTAGES": 1}
RERUNS = {"NODES": 2, "OUTAGES": 0, "RERUNS": 1}

# A violation or a goal is found sooner within smaller bounds. Each of these lies within one of the above.
SMALL_BOUNDS = {"lease": DELAYS | {"MAX_DELAYED": 0}, "claims": THREE_NODES | {"NODES": 2}}
ONE_DELAY = ONE_SERVER | {"MAX_DELAYED": 1}
SPECIAL_BOUNDS = {
    "r1_watch_full_lease": ONE_DELAY,
    "r1_watch_from_receipt": ONE_DELAY,
    "r1_restart_watch": ONE_DELAY,
    "r3_count_from_send": ONE_DELAY,
    "r3_deadline_of_majority": RENEWALS,
    "r4_ignore_late_grants": ONE_DELAY,
    "r4_never_reuse_holder": ONE_DELAY,
    "r7_count_by_run_id": ALIAS,
    "r8_take_checks_version": ONE_DELAY,
    "r8_unique_nonce": ONE_DELAY,
    "r8_timeout_is_no_grant": ONE_DELAY,
    "lease_is_extended": RENEWALS,
    "delayed_grant_counts": ONE_DELAY,
    "confirm_before_claim": OUTAGES,
    "confirm_needs_majority": OUTAGES,
    "late_start_after_outage": OUTAGES,
    **{
        name: RERUNS
        for kind in ("Rules", "Goals")
        for name in declared_names("claims", kind)
        if name.startswith("rerun_")
    },
}


def cases(kind: str) -> list[tuple[str, str]]:
    """Return each of the "Rules" or "Goals" with its model."""
    return [(model, name) for model in SMALL_BOUNDS for name in declared_names(model, kind)]


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("model", "bounds"),
    [
        pytest.param("lease", DELAYS, id="lease-delays"),
        pytest.param("lease", RENEWALS, id="lease-renewals"),
        pytest.param("lease", ALIAS, id="lease-alias"),
        pytest.param("lease", ONE_SERVER, id="lease-one-server"),
        pytest.param("lease", FINE_TIME, id="lease-fine-time"),
        pytest.param("claims", THREE_NODES, id="claims-three-nodes"),
        pytest.param("claims", OUTAGES, id="claims-outages"),
        pytest.param("claims", RERUNS, id="claims-reruns"),
    ],
)
def test_property_holds_in_all_reachable_states(model: str, bounds: Defines, figures) -> None:
    """At most one agent leads, only a requested rerun starts twice, and an outage stores no claim."""
    result = search(model, bounds)
    assert result.verdict is Verdict.HOLDS, shortest_trace(model, bounds)
    figures(f"{model} {bounds}: {result.states:,} states")


@pytest.mark.parametrize(("model", "rule"), cases("Rules"))
def test_removing_a_rule_violates_the_property(model: str, rule: str) -> None:
    """Each rule is needed, and the search would notice its absence."""
    bounds = SPECIAL_BOUNDS.get(rule, SMALL_BOUNDS[model])
    assert search(model, {**bounds, "WITHOUT": rule}).verdict is Verdict.VIOLATED


@pytest.mark.parametrize("percent", [70, 90])
def test_shortened_watch_violates_the_property(percent: int) -> None:
    """With the full watch, the same search finds no violation."""
    assert search("lease", {**FINE_TIME, "WATCH_PERCENT": percent}).verdict is Verdict.VIOLATED


@pytest.mark.parametrize(("model", "goal"), cases("Goals"))
def test_goal_is_reachable(model: str, goal: str) -> None:
    """The property does not hold merely because nobody leads or nothing starts."""
    bounds = SPECIAL_BOUNDS.get(goal, SMALL_BOUNDS[model])
    assert search(model, {**bounds, "GOAL": goal}).verdict is Verdict.GOAL_REACHED


@pytest.mark.parametrize("limit", [{"max_depth": 5}, {"max_memory_mb": 40}], ids=["depth", "memory"])
def test_search_that_reaches_a_limit_fails(limit: dict[str, int]) -> None:
    """Spin itself reports no error in this case."""
    with pytest.raises(SearchError, match="the search is incomplete"):
        search("claims", {"WITHOUT": "nothing"}, **limit)  # compiles without optimization


def test_trace_lists_the_steps_to_the_violation() -> None:
    """A trace has only the model's own lines."""
    trace = shortest_trace(
        "claims", SMALL_BOUNDS["claims"] | {"WITHOUT": "claim_needs_majority"}
    ).splitlines()
    assert "begins a call" in trace[0]
    assert sum("starts the run" in line for line in trace) == 2
    assert "starts the run" in trace[-1]
