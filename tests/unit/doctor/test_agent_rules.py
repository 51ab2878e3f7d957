"""What an agent says of itself, against the file and the program that are here."""

from dataclasses import replace

import pytest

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
from tests.unit.tui.examples import VACANT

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


def of(view: ClusterStatusView, *incidents: StallOrClockJumpView) -> AgentDiagnosticData:
    """What is known of an agent that says this."""
    return AgentDiagnosticData("/s", pid=7, uid=0, view=view, history=LeadershipHistoryView((), incidents))


def frozen(ms_ago: int) -> StallOrClockJumpView:
    """The agent stood still."""
    return StallOrClockJumpView(
        "frozen", "2026-01-31T12:00:00Z", ms_ago, 9000, "the agent stood still for 9 s"
    )


@pytest.mark.parametrize(
    ("facts", "code", "remedy"),
    [
        (
            AgentDiagnosticData("/s", error="no agent has a socket at /s: start it"),
            "agent-absent",
            "start it",
        ),
        (of(replace(VIEW, version="1.0.0")), "agent-version", "reload it: systemctl reload leader"),
        (of(replace(VIEW, unfit="the disk at / is full")), "agent-unfit", "[fitness]"),
        (
            of(replace(VIEW, pause=NodePauseView("backup", "uid 0", "", None))),
            "agent-paused",
            "leader resume",
        ),
        (of(VIEW, frozen(60_000)), "agent-frozen", "leader history"),
    ],
)
def test_each_fault_of_an_agent_is_told_with_its_remedy(
    facts: AgentDiagnosticData, code: str, remedy: str
) -> None:
    """One finding, of that code, that says what to do."""
    (finding,) = check_agent(facts, VERSION, None)
    assert finding.code == code
    assert remedy in finding.remedy


def test_an_election_that_nobody_leads_is_told_with_what_keeps_each_candidate_from_it() -> None:
    """If nothing does, this node's own reason; nothing is said where it is unknown who leads."""
    vacant = replace(VACANT.elections[0], election="default")
    paused = replace(VACANT.nodes[0], priority={"default": 1}, paused=True, reason="an upgrade")
    unfit = replace(paused, name="web-2", paused=False, fit=False, reason="its disk is full")
    cut_off = replace(paused, name="web-3", paused=False, sees_majority=False)
    gone = replace(paused, name="web-4", seen_ms_ago=70_000)

    def found(*nodes: NodeView, unknown: str = "") -> list[str]:
        view = replace(VIEW, elections=(replace(vacant, unknown=unknown),), nodes=nodes)
        findings = check_agent(of(view), VERSION, None)
        assert {finding.code for finding in findings} <= {"agent-leaderless"}
        return [finding.what for finding in findings]

    each = (
        "web-1 is paused: an upgrade; web-2 is unhealthy: its disk is full; "
        "web-3 sees no majority of the Redis servers; web-4 was last seen 1m10s ago"
    )
    assert found(paused, unfit, cut_off, gone) == [f"nobody leads default: {each}"]
    ready = replace(paused, paused=False)
    records = "the records must stand for one lease before they may be taken"
    assert found(unfit, ready) == [f"nobody leads default: {records}"]
    assert found(unfit, ready, unknown="this node sees no majority") == []


def test_more_jobs_than_are_remembered_are_told() -> None:
    """From then on a late node may start one again."""
    jobs = [JobView(f"job-{number}", "default", 0, 0, ()) for number in range(500)]
    (finding,) = check_agent(of(replace(VIEW, jobs=tuple(jobs))), VERSION, None)
    assert finding.code == "agent-jobs"
    assert check_agent(of(replace(VIEW, jobs=tuple(jobs[1:]))), VERSION, None) == []


def test_what_is_long_over_is_no_finding() -> None:
    """History has it."""
    assert check_agent(of(VIEW, frozen(2 * 60 * 60 * 1000)), VERSION, None) == []


def test_each_difference_from_the_file_is_named() -> None:
    """All in one finding, since one remedy mends them."""
    (finding,) = check_agent(of(replace(VIEW, lease_ms=4000, cluster="test")), VERSION, CONFIG)
    assert finding.code == "agent-configuration"
    assert "cluster test there, prod in the file" in finding.what
    assert "lease 4s there, 10s in the file" in finding.what
    assert "reload the agent" in finding.remedy
