"""What other nodes registered, compared with what this one sees: faults that are hard to plant."""

from dataclasses import replace

from leader import __version__
from leader.doctor import FindingSeverity
from leader.doctor.instances import check_instances as examine_instances
from leader.doctor.nodes import (
    ClusterDiagnosticData,
    ObservedNodeRegistryEntry,
    check_nodes,
    find_misspelt_hosts,
)
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.node.registry_entry import NodeRegistryEntry
from tests.unit.doctor.test_instance_rules import NOW_MS, quorum_of, sound

ENTRY = NodeRegistryEntry(
    "web-1",
    __version__,
    1,
    0,
    "1",
    contends=True,
    sees_majority=True,
    priorities={"default": 1},
    processes={"r1:6379/0": "p1", "r2:6379/0": "p2"},
)


def around(*entries: NodeRegistryEntry, **more: object) -> ClusterDiagnosticData:
    """This node, called me, among these; it lists r1 wrongly."""
    values: dict[str, object] = {
        "processes": {"rr1:6379/0": "", "r2:6379/0": "p2"},
        "unresolved": ["rr1:6379/0"],
    }
    glances = [[[ObservedNodeRegistryEntry(entry, 0) for entry in entries]]]
    return ClusterDiagnosticData(
        "me", __version__, 1000, 1, ["default"], registry_samples=glances, **(values | more)
    )


def test_a_mistyped_host_name_is_one_finding_whatever_follows_from_it() -> None:
    """Not one for each node and instance; a list that differs in more than that is told as before."""
    others = ENTRY, replace(ENTRY, node="web-2")
    (told,) = check_nodes(around(*others))
    assert (told.severity, told.code) == (FindingSeverity.CRITICAL, "node-other-list")
    assert told.what == (
        "this node lists rr1:6379/0, which does not resolve, where web-1, web-2 use r1:6379/0 instead"
    )
    assert len(check_nodes(around(*others, unresolved=[]))) == 2
    assert find_misspelt_hosts(around(replace(ENTRY, processes={"r1:6379/0": "p", "r3:6379/0": "p"}))) == {}


def test_clocks_of_nodes_that_are_far_apart_are_told() -> None:
    """By more than ten seconds; what is gone, or does not say, does not count."""
    others = [replace(ENTRY, node=f"web-{n}", ahead_s=ahead_s) for n, ahead_s in enumerate((-3, 7, None))]
    assert check_nodes(around(*others, unresolved=[], processes=ENTRY.processes)) == []
    others.append(replace(ENTRY, node="web-9", ahead_s=8))
    (told,) = check_nodes(around(*others, unresolved=[], processes=ENTRY.processes))
    assert (told.code, told.what) == ("node-clocks", "the clock of web-9 is 11 s ahead of that of web-0")


def test_instances_that_keep_the_list_without_the_mistake_are_no_further_findings() -> None:
    """Another lease there is one all the same."""
    kept = QuorumCompatibilityKey(1, "other", 10_000)
    found = [
        examine_instances(replace(quorum_of(sound("r1", configuration=one)), is_misspelt=True), NOW_MS)
        for one in (kept, replace(kept, lease_ms=5000))
    ]
    assert [[finding.code for finding in findings] for findings in found] == [
        [],
        ["instance-other-configuration"],
    ]
