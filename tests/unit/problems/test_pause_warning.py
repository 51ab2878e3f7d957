"""`leader pause` and `leader top` warn if a pause leaves the cluster without a spare leader."""

import json

import pytest

from leader.api.client import Client
from leader.cli import problems
from leader.cli.main import main
from leader.cli.top import DashboardSocketClient
from leader.errors import AgentUnreachable
from leader.http_server.http import json_line
from leader.model.cluster_state import ClusterState
from leader.problems.safeguard_rules import assume_paused
from tests.support.agents import short_directory
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.problems.safeguard_examples import healthy_state, report_of, with_node

WARNING = "leader: warning: with this pause, spare leader is off: "


@pytest.mark.parametrize(
    ("state", "stderr"),
    [
        pytest.param(healthy_state("ab", seen_by="b"), f"{WARNING}b is paused\n", id="last spare"),
        pytest.param(healthy_state("ab"), f"{WARNING}a is paused\n", id="leader with one spare"),
        pytest.param(healthy_state("abc", seen_by="b"), "", id="one of two spares"),
        pytest.param(healthy_state("abc"), "", id="leader with two spares"),
        pytest.param(with_node(healthy_state("ab", seen_by="b"), "b", fit=False), "", id="already off"),
        pytest.param(None, "", id="older agent"),
    ],
)
def test_pause_warns_only_if_it_switches_the_spare_leader_off(
    state: ClusterState | None,
    stderr: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The exit code and the standard output are the same in all cases."""

    def fetch_document(_agent: object, path: str) -> object:
        if state is None:
            raise AgentUnreachable("no such route")
        return json.loads(
            json_line(report_of(assume_paused(state) if path.endswith("?if-paused") else state))
        )

    monkeypatch.setattr(problems, "fetch_document", fetch_document)
    monkeypatch.setattr(Client, "pause", lambda *_arguments, **_options: {"warning": ""})
    assert main(["pause", "--force"]) == 0
    assert capsys.readouterr() == (
        "this node is paused until `leader resume`, even across restarts\n",
        stderr,
    )


@pytest.mark.parametrize(("nodes", "warns"), [("ab", True), ("abc", False)], ids=["one spare", "two spares"])
async def test_top_warns_before_pausing_the_last_spare_leader(nodes: str, *, warns: bool) -> None:
    """The warning is part of the confirmation prompt."""
    agent, state = FakeAgent(), healthy_state(nodes, seen_by="b")
    agent.safeguard_report = report_of(state)
    agent.safeguard_report_if_paused = report_of(assume_paused(state))
    async with top(agent) as pilot:
        await shows(pilot, "default")
        await pilot.press("p")
        await shows(pilot, "y: confirm")
        assert ("Warning: with this pause, spare leader is off" in screen(pilot)) == warns
        await pilot.press("y")
        await shows(pilot, "is paused; u resumes it")
    assert agent.calls == ["pause"]


async def test_top_has_no_pause_warning_if_the_agent_does_not_respond() -> None:
    """A mere warning must not prevent the pause."""
    with short_directory() as directory:
        assert await DashboardSocketClient(str(directory / "none.sock"), 1).safeguards_lost_by_pause() == []
