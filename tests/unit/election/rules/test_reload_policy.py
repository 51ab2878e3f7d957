"""Which configurations a running agent accepts at a reload."""

from dataclasses import replace

import pytest

from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.reload_policy import ActiveQuorumConfig, is_legal_step, reload_refusal

OLD = QuorumCompatibilityKey(1, "old", 5000)
JOINT = QuorumCompatibilityKey(2, "new", 5000, "old", 5000)
NEW = QuorumCompatibilityKey(3, "new", 5000)
EDITS = [replace(OLD, lease_ms=15_000), replace(OLD, fingerprint="new"), replace(OLD, generation=2), NEW]


def running(configuration: QuorumCompatibilityKey, **generations: int) -> ActiveQuorumConfig:
    """Describe a healthy agent, and the other live nodes."""
    return ActiveQuorumConfig("prod", "/etc/leader/leader.toml", configuration, True, generations)


@pytest.mark.parametrize(
    ("current", "new"), [(OLD, OLD), (OLD, JOINT), (JOINT, OLD), (JOINT, NEW), (NEW, JOINT)]
)
def test_reload_accepts_adjacent_quorum_steps(
    current: QuorumCompatibilityKey, new: QuorumCompatibilityKey
) -> None:
    """In both directions."""
    assert is_legal_step(current, new)
    assert not reload_refusal(running(current, b=current.generation), "prod", new)


@pytest.mark.parametrize("edited", EDITS)
def test_reload_refuses_manual_quorum_edits_only_on_a_working_member(edited: QuorumCompatibilityKey) -> None:
    """A broken node can be corrected, and a node can move to another cluster."""
    assert "leader quorum --" in reload_refusal(running(OLD), "prod", edited)
    assert not reload_refusal(replace(running(OLD), usable=False), "prod", edited)
    assert not reload_refusal(running(OLD), "staging", edited)


def test_reload_refuses_step_two_generations_from_a_live_node() -> None:
    """Their majorities need not overlap. Other settings can still be reloaded."""
    assert "node c" in reload_refusal(running(JOINT, b=2, c=1), "prod", NEW)
    assert "node c" in reload_refusal(running(JOINT, b=2, c=3), "prod", OLD)
    assert not reload_refusal(running(NEW, c=1), "prod", NEW)


@pytest.mark.parametrize(
    ("edited", "command"),
    [
        (replace(NEW, lease_ms=15_000), "undo the edit, then run `leader quorum --lease DURATION"),
        (replace(NEW, fingerprint="other"), "undo the edit, then run `leader quorum --set ADDRESS"),
        (replace(NEW, generation=1, lease_ms=15_000), "run `leader quorum --lease 5s`"),
        (OLD, "run `leader quorum --set ADDRESS…` with the cluster's current servers"),
    ],
    ids=["edited lease", "edited list", "outdated lease", "outdated list"],
)
def test_reload_refusal_names_the_command_for_the_setting_that_differs(edited, command: str) -> None:
    """An outdated file is repaired, and a deliberate edit is repeated as a quorum change."""
    assert command in reload_refusal(running(NEW), "prod", edited)
