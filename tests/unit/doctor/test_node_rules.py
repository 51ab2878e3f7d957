"""Doctor rules that compare other nodes' registry entries with this node's view."""

from dataclasses import replace

import pytest

from leader import __version__
from leader.doctor import FindingSeverity
from leader.doctor.instances import check_instances as examine_instances
from leader.doctor.nodes import (
    MAX_GONE_NODES,
    ClusterDiagnosticData,
    ObservedNodeRegistryEntry,
    check_nodes,
    find_misspelt_hosts,
)
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.membership.entry import NodeRegistryEntry
from tests.unit.doctor.probe_examples import ENTRY, NOW_MS, healthy_probe, quorum_of


def cluster_data(*entries: NodeRegistryEntry, **more: object) -> ClusterDiagnosticData:
    """Build the data of node `me`, which sees these entries and misspells the host r1."""
    values: dict[str, object] = {
        "processes": {"rr1:6379/0": "", "r2:6379/0": "p2"},
        "unresolved": ["rr1:6379/0"],
    }
    observed = [ObservedNodeRegistryEntry(entry, 0) for entry in entries]
    return ClusterDiagnosticData(
        "me", __version__, 1000, 1, ["default"], registrations=observed, **(values | more)
    )


def test_mistyped_host_name_gives_single_finding() -> None:
    """It is not repeated per node and instance. Other list differences are reported as usual."""
    others = ENTRY, replace(ENTRY, node="web-2")
    (only_finding,) = check_nodes(cluster_data(*others))
    assert (only_finding.severity, only_finding.code) == (FindingSeverity.CRITICAL, "node-other-list")
    assert only_finding.what == (
        "this node lists rr1:6379/0, which does not resolve, where web-1, web-2 use r1:6379/0 instead"
    )
    assert len(check_nodes(cluster_data(*others, unresolved=[]))) == 2
    assert (
        find_misspelt_hosts(cluster_data(replace(ENTRY, processes={"r1:6379/0": "p", "r3:6379/0": "p"})))
        == {}
    )


def test_only_the_most_recently_seen_dead_nodes_are_reported() -> None:
    """The oldest has the first name."""
    names = [f"n{number:02}" for number in range(MAX_GONE_NODES + 1)]
    sample = [ObservedNodeRegistryEntry(replace(ENTRY, node=n), 99_000 - i) for i, n in enumerate(names)]
    findings = check_nodes(replace(cluster_data(), registrations=sample))
    assert {finding.what.split()[1] for finding in findings} == set(names[1:])


def test_node_clock_skew_over_ten_seconds_is_reported() -> None:
    """Nodes that are gone or report no offset are ignored."""
    others = [replace(ENTRY, node=f"web-{n}", ahead_s=ahead_s) for n, ahead_s in enumerate((-3, 7, None))]
    assert check_nodes(cluster_data(*others, unresolved=[], processes=ENTRY.processes)) == []
    others.append(replace(ENTRY, node="web-9", ahead_s=8))
    (only_finding,) = check_nodes(cluster_data(*others, unresolved=[], processes=ENTRY.processes))
    assert (only_finding.code, only_finding.what) == (
        "node-clocks",
        "the clock of web-9 is 11 s ahead of that of web-0",
    )


def test_mistyped_host_suppresses_instance_fingerprint_findings() -> None:
    """A different lease on an instance is still reported."""
    kept = QuorumCompatibilityKey(1, "other", 10_000)
    found = [
        examine_instances(
            replace(quorum_of(healthy_probe("r1", configuration=one)), is_misspelt=True), NOW_MS
        )
        for one in (kept, replace(kept, lease_ms=5000))
    ]
    assert [[finding.code for finding in findings] for findings in found] == [
        [],
        ["instance-other-configuration"],
    ]


def test_configuration_on_several_servers_is_reported_once() -> None:
    """A server that stores yet another one has its own finding."""
    own = quorum_of(healthy_probe("r1")).configuration
    leases = {"r1": 5000, "r2": 7000, "r3": 5000}
    probes = [
        healthy_probe(name, configuration=replace(own, lease_ms=lease_ms), configured_by="web1")
        for name, lease_ms in leases.items()
    ]
    differs = "a different configuration from this node's, written by node web1: the lease is"
    assert [finding.what for finding in examine_instances(quorum_of(*probes), NOW_MS)] == [
        f"Redis servers r1, r3 store {differs} 5s there and 10s here",
        f"Redis server r2 stores {differs} 7s there and 10s here",
    ]


@pytest.mark.parametrize(
    ("own", "other", "is_reported"),
    [
        ("1.2.0", "1.2.0.post20300131235959", False),
        ("1.2.0.post20300131235959", "1.2.0", False),
        ("1.2.0.post20300131235959", "1.2.0.post20300201000000", True),
        ("1.2.1", "1.2.10.post20300131235959", True),
        ("1.2.0", "1.3.0", True),
    ],
)
def test_version_without_a_commit_time_matches_any_build_of_its_release(own, other, is_reported) -> None:
    """An installation with pip from a source without git has no such time, so no upgrade could add it."""
    facts = cluster_data(replace(ENTRY, version=other), processes=ENTRY.processes, unresolved=[])
    codes = [finding.code for finding in check_nodes(replace(facts, version=own))]
    assert codes == ["node-version"] * is_reported
