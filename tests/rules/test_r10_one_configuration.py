"""Rule R10, one configuration: a refused agent does not claim, unless a majority stores its configuration."""

from dataclasses import replace

import pytest

from leader.election.rules.calls import LeaseVerdict, QuorumCompatibilityKey, RenewLease, TakeLease
from leader.election.rules.events import LeaseClaimFailed
from tests.rules.driver import CONFIGURATION, LEASE_MS, Driver, fresh, released

OTHER_CONFIGURATIONS = [
    replace(CONFIGURATION, generation=2),
    replace(CONFIGURATION, fingerprint="another list"),
    replace(CONFIGURATION, lease_ms=LEASE_MS // 2),
    replace(CONFIGURATION, previous="the list before"),
]
OTHER_LIST = OTHER_CONFIGURATIONS[1]


def reply_with(node: Driver, *configurations: QuorumCompatibilityKey | None) -> None:
    """Reply from x, y and z, in this order, with a released record and the given configuration."""
    for name, configuration in zip(("x", "y", "z"), configurations, strict=True):
        node.answer(name, released(), configuration=configuration)


@pytest.mark.parametrize("other", OTHER_CONFIGURATIONS, ids=["generation", "list", "lease", "previous"])
def test_agent_does_not_claim_if_a_server_stores_another_configuration(other: QuorumCompatibilityKey) -> None:
    """Generation, list, lease and previous list must all match."""
    node = Driver()
    reply_with(node, other, None, None)
    node.wait(2 * LEASE_MS)
    assert not node.calls(TakeLease)


def test_servers_without_stored_configuration_allow_claims() -> None:
    """A new quorum has had no leader yet."""
    node = Driver()
    reply_with(node, None, None, None)
    assert node.calls(TakeLease)


def test_majority_with_own_configuration_overrides_one_refusal() -> None:
    """A misconfigured node cannot block the others through one instance that lost its data."""
    node = Driver()
    reply_with(node, OTHER_LIST, CONFIGURATION, CONFIGURATION)
    assert node.calls(TakeLease)


def test_minority_with_own_configuration_does_not_override_refusal() -> None:
    """One server matches, one differs and one stores no configuration, which is not enough."""
    node = Driver()
    reply_with(node, OTHER_LIST, CONFIGURATION, None)
    node.wait(2 * LEASE_MS)
    assert not node.calls(TakeLease)


def test_configuration_refusal_persists_while_server_is_unresponsive() -> None:
    """Losing contact with the refusing server does not allow a claim."""
    node = Driver()
    reply_with(node, OTHER_LIST, None, None)
    node.miss("x")
    node.wait(2 * LEASE_MS)
    assert not node.calls(TakeLease)


def test_late_reply_does_not_clear_configuration_refusal() -> None:
    """Of two replies from one instance, the one to the later request shows its current configuration."""
    node = Driver()
    early = node.newest("x")
    node.wait(LEASE_MS // 3)
    reply_with(node, OTHER_LIST, None, None)
    node.answer(early, released(), configuration=None)
    node.wait(2 * LEASE_MS)
    assert not node.calls(TakeLease)


def test_configuration_refusal_of_take_ends_claim_that_cannot_win() -> None:
    """An instance that has since stored another configuration refuses with that reason."""
    node = Driver()
    node.claim()
    node.answer(
        node.calls(TakeLease, "x")[0], released(), LeaseVerdict.OTHER_CONFIGURATION, configuration=OTHER_LIST
    )
    assert node.did(LeaseClaimFailed)[0].refused == 1
    node.answer(node.calls(TakeLease, "y")[0], released(), LeaseVerdict.CHANGED, configuration=None)
    node.wait(2 * LEASE_MS)
    assert len(node.calls(TakeLease)) == 2


def test_leader_overwrites_other_configuration_on_fresh_record() -> None:
    """Its take is marked as incumbent, which allows the instance to replace the configuration."""
    node = Driver()
    node.lead()
    node.prompt = {"x", "y"}
    node.answer("z", fresh(), configuration=OTHER_LIST)
    node.wait(LEASE_MS)
    [take] = node.operations(TakeLease, "z")
    assert take.incumbent
    assert node.leads()


def test_leader_keeps_leading_if_one_server_refuses_its_configuration() -> None:
    """One refused renewal costs one vote, not the leadership, and is not repeated in a loop."""
    node = Driver()
    node.lead()
    node.prompt = {"y"}
    began = node.now_ms
    while node.now_ms < began + LEASE_MS // 2:
        node.wait(LEASE_MS // 30)
        if isinstance(node.newest("x").call.operation, RenewLease):
            node.answer("x", released(9), LeaseVerdict.OTHER_CONFIGURATION, configuration=OTHER_LIST)
    assert node.leads()
    assert len(node.calls(RenewLease, "x")) <= 6
