"""Doctor rules that compare an agent's status with the local configuration and version."""

from dataclasses import replace

import pytest

from leader.base.capacity import MAX_JOBS
from leader.base.snapshot import (
    ClusterStatusView,
    JobView,
    LeadershipHistoryView,
    NodePauseView,
    NodeView,
    StallOrClockJumpView,
)
from leader.config.load import from_document
from leader.doctor.this_node import AgentDiagnosticData, check_agent
from leader.errors import AgentUnreachable
from tests.unit.display.examples import VACANT

VERSION = "1.2.3"
CONFIG = from_document(
    {"cluster": "prod", "node": {"name": "a"}, "quorum": {"instances": ["redis://r1:6379"], "lease": "10s"}},
    "leader.toml",
)
VIEW = ClusterStatusView(
    cluster="prod",
    node="a",
    version=VERSION,
    lease_ms=10_000,
    generation=1,
    majority=1,
    tolerates=0,
    verdict="",
    pause=None,
    unfit="",
    elections=(),
    instances=(),
    nodes=(),
)


def agent_data(view: ClusterStatusView, *incidents: StallOrClockJumpView) -> AgentDiagnosticData:
    """Build the diagnostic data of an agent with this status."""
    return AgentDiagnosticData(pid=7, uid=0, view=view, history=LeadershipHistoryView((), incidents))


def stall_incident(ms_ago: int) -> StallOrClockJumpView:
    """Build an incident in which the agent stalled."""
    return StallOrClockJumpView(
        "frozen", "2026-01-31T12:00:00Z", ms_ago, 9000, "the agent stood still for 9 s"
    )


@pytest.mark.parametrize(
    ("facts", "code", "remedy"),
    [
        (
            AgentDiagnosticData(AgentUnreachable("no agent has a socket at /s", "try again")),
            "agent-absent",
            "try again; if it has ended",
        ),
        (agent_data(replace(VIEW, version="1.0.0")), "agent-version", "reload it: systemctl reload leader"),
        (agent_data(replace(VIEW, unfit="the disk at / is full")), "agent-unfit", "[fitness]"),
        (
            agent_data(replace(VIEW, pause=NodePauseView("backup", "uid 0", "", None))),
            "agent-paused",
            "leader resume",
        ),
        (agent_data(VIEW, stall_incident(60_000)), "agent-frozen", "leader history"),
    ],
)
def test_each_agent_fault_gives_one_finding_with_remedy(
    facts: AgentDiagnosticData, code: str, remedy: str
) -> None:
    """The finding has the fault's code."""
    (finding,) = check_agent(facts, VERSION, None)
    assert finding.code == code
    assert remedy in finding.remedy


def test_leaderless_finding_explains_why_each_candidate_cannot_lead() -> None:
    """If one can, this node's own reason is given. There is no finding if the leader is unknown."""
    vacant = replace(VACANT.elections[0], election="default")
    paused = replace(VACANT.nodes[0], priority={"default": 1}, paused=True, reason="an upgrade")
    unfit = replace(paused, name="web-2", paused=False, fit=False, reason="its disk is full")
    cut_off = replace(paused, name="web-3", paused=False, sees_majority=False)
    gone = replace(paused, name="web-4", seen_ms_ago=70_000)

    def found(*nodes: NodeView, unknown: str = "") -> list[str]:
        view = replace(VIEW, elections=(replace(vacant, unknown=unknown),), nodes=nodes)
        findings = check_agent(agent_data(view), VERSION, None)
        assert {finding.code for finding in findings} <= {"agent-leaderless"}
        return [finding.what for finding in findings]

    (message,) = found(paused, unfit, cut_off, gone)
    assert "nobody leads default" in message
    for reason in ("web-1 is paused: an upgrade", "web-2 is unhealthy: its disk is full"):
        assert reason in message
    assert "web-3 sees no majority" in message
    assert "web-4 was last seen 1m10s ago" in message
    ready = replace(paused, paused=False)
    (message,) = found(unfit, ready)
    assert "one lease" in message
    assert "web-2" not in message
    assert found(unfit, ready, unknown="this node sees no majority") == []


def test_reaching_max_tracked_jobs_gives_finding() -> None:
    """Beyond the limit, a late node may start a job again."""
    jobs = [JobView(f"job-{number}", "default", 0, 0, ()) for number in range(MAX_JOBS)]
    (finding,) = check_agent(agent_data(replace(VIEW, jobs=tuple(jobs))), VERSION, None)
    assert finding.code == "agent-jobs"
    assert check_agent(agent_data(replace(VIEW, jobs=tuple(jobs[1:]))), VERSION, None) == []


def test_old_incident_gives_no_finding() -> None:
    """It remains in the history."""
    assert check_agent(agent_data(VIEW, stall_incident(2 * 60 * 60 * 1000)), VERSION, None) == []


def test_config_mismatch_finding_lists_every_difference() -> None:
    """They share one finding, since one reload fixes them all."""
    (finding,) = check_agent(agent_data(replace(VIEW, lease_ms=4000, cluster="test")), VERSION, CONFIG)
    assert finding.code == "agent-configuration"
    assert "cluster test there, prod in the file" in finding.what
    assert "lease 4s there, 10s in the file" in finding.what
    assert "reload the agent" in finding.remedy
