"""The voters and the compatibility key that follow from the configuration."""

from leader.config.load import from_document
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.rules.calls import QuorumCompatibilityKey

OLD = {"instances": ["redis://a", "redis://b", "redis://c"], "lease": "10s"}
NEW = {"instances": ["redis://d"], "lease": "20s", "generation": 2, "previous": OLD}


def test_quorum_change_adds_the_previous_list_and_lease() -> None:
    """Both lists vote during the change (rule R10)."""
    old, new = (from_document({"cluster": "c", "quorum": quorum}, "test") for quorum in (OLD, NEW))
    old_names, new_names = (tuple(one.name for one in config.quorum.instances) for config in (old, new))
    assert quorum_voters(old.quorum).lists == (old_names,)
    assert quorum_voters(new.quorum).lists == (new_names, old_names)
    assert compatibility_key(old) == QuorumCompatibilityKey(1, old.quorum.fingerprint, 10_000)
    assert compatibility_key(new) == QuorumCompatibilityKey(
        2, new.quorum.fingerprint, 20_000, old.quorum.fingerprint, 10_000
    )
