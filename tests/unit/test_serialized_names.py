"""Field names and enum values that are stored or sent, and that released versions therefore depend on."""

from dataclasses import fields

import pytest

from leader.agent.history import Incident, KeptLeadership
from leader.agent.pause import Pause
from leader.config.model import JobsConfig, TlsConfig, WatchdogMode
from leader.doctor import Finding, Severity
from leader.instances.error_replies import Kind
from leader.instances.node_entry import EndTold, Entry
from leader.protocol.calls import State, Verdict
from leader.protocol.events import Bar, Cause
from leader.protocol.resume import Place
from leader.protocol.runs import RunState, TickVerdict
from leader.protocol.snapshot import (
    AgentView,
    ElectionView,
    HistoryView,
    IncidentView,
    InstanceView,
    JobView,
    Leadership,
    LeadershipView,
    NodeView,
    PauseView,
    Role,
    RunView,
    VitalsView,
    VoteView,
)
from leader.protocol.tick_claim import Decision
from leader.server.source import About, HandedOver, Paused, Work

FIELDS = {
    Leadership: "election node leader term holder remaining_ms unknown",
    VoteView: "instance state term holder standing_ms granted",
    ElectionView: "election role leader term since_ms remaining_ms priority preempt reason "
    "takeover_in_ms votes barred unknown",
    InstanceView: "name url votes answered_ms_ago round_trip_ms round_trip_p99_ms process "
    "server problem errors last_round_trips_ms",
    VitalsView: "load_per_cpu memory_percent free_disk_percent",
    NodeView: "name seen_ms_ago version generation roles priority paused fit reason "
    "sees_majority vitals ahead_s",
    PauseView: "reason by since remaining_ms",
    AgentView: "cluster node version lease_ms generation majority tolerates verdict pause "
    "unfit elections instances nodes jobs changes other_clusters untold",
    RunView: "tick state node term ms_ago duration_ms code",
    JobView: "job election missed interrupted runs in_trouble",
    LeadershipView: "election term node began ended lasted_ms cause reason gap_ms",
    IncidentView: "kind at ms_ago duration_ms sentence",
    HistoryView: "leaderships incidents",
    About: "cluster node lease_ms",
    HandedOver: "election node term successor",
    Paused: "pause warning",
    Work: "election guarded jobs is_returning",
    Entry: "node version generation started_ms incarnation contends sees_majority paused"
    " fit reason vitals priorities roles processes ended ahead_s leaves",
    EndTold: "election term cause reason",
    Place: "boot machine directory cluster node configuration",
    Pause: "reason by since_ms until_ms",
    KeptLeadership: "election term node began_ms ended_ms lasted_ms cause reason since renewed "
    "released unseen",
    Incident: "kind at_ms duration_ms sentence",
    Finding: "severity code what why remedy",
    JobsConfig: "users on_trouble",
    TlsConfig: "ca_file cert_file key_file pinned_file",
}
VALUES = {
    Role: "holder candidate observer",
    Severity: "info warning critical",
    WatchdogMode: "off automatic required",
    Decision: "yours taken overlaps missed",
    RunState: "running done failed stopped interrupted taken missed",
    TickVerdict: "seen granted yours started not-holder",
    State: "fresh held released",
    Verdict: "observed granted changed not-released term-too-low not-holder other-configuration",
    Cause: "released handed-over preempted paused unfit unguarded observes quorum-lost "
    "frozen clock-jumped expired unseen",
    Bar: "other-configuration two-servers",
    Kind: "not-authenticated wrong-password no-password-set no-permission protected "
    "replica loading busy out-of-memory cannot-save too-few-replicas cluster "
    "sentinel evicts script-forgotten script-writes key too-many-clients "
    "unknown-command database unexpected protocol certificate plain-port tls "
    "unusable-file refused unreachable name-not-found resolver-hung no-socket "
    "socket-forbidden connection-lost timeout",
}


@pytest.mark.parametrize("cls", FIELDS)
def test_serialized_fields_keep_their_names(cls):
    """These dataclasses are serialized by field name, so a rename would change a format."""
    assert [field.name for field in fields(cls)] == FIELDS[cls].split()


@pytest.mark.parametrize("cls", VALUES)
def test_serialized_enums_keep_their_values(cls):
    """Released readers reject a value that they do not know."""
    assert [member.value for member in cls] == VALUES[cls].split()
