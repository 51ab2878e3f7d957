"""The safeguards in `leader status`, `doctor`, `top`, the page, `setup` and `config check`."""

from dataclasses import replace
from pathlib import Path

import pytest

from leader.cli.doctor import format_report
from leader.cli.main import main
from leader.cli.setup.report import print_next_steps
from leader.config.load import load
from leader.display.screen_data import ScreenData
from leader.display.status import node_state
from leader.display.status_screen import terminal_status
from leader.display.table import format_plain
from leader.display.top.header import render_header
from leader.display.top.layout import Layout
from leader.display.web.model import WebPageQuery
from leader.display.web.page import write_page
from leader.doctor import needs_attention
from leader.doctor.safeguards import check_safeguards, check_without_agent
from leader.model.cluster_state import DeliveryFailure, NodeConditions
from leader.model.faults import FaultText
from leader.problems.configured_safeguards import check_configured_safeguards
from leader.problems.model import ProblemReport
from leader.problems.problem_rules import find_problems
from leader.problems.verdict import Verdict
from tests.support.polling import eventually
from tests.unit.display.examples import HEALTHY as LARGE_VIEW
from tests.unit.display.fakes import FakeAgent, shows, top
from tests.unit.display.rendering import render
from tests.unit.display.web_page import overview_data
from tests.unit.problems.safeguard_examples import healthy_state, report_of, with_node, with_view

HEALTHY = healthy_state("abc")
WEAKENED = replace(with_view(HEALTHY, lease_ms=60_000), notifiers=())
"""Two safeguards against lost runs are off by choice."""
REMEDY = "leader quorum --lease 20s"


def words(text: str) -> str:
    """Undo the wrapping of lines."""
    return " ".join(text.split())


def test_status_with_two_safeguards_off_fits_80x24() -> None:
    """It counts those that are on, and gives reason and remedy of those that are off."""
    report = report_of(WEAKENED)
    text = render(*terminal_status(Verdict(WEAKENED.view, ProblemReport("a", 0)), (), report), width=80)
    assert len(text.splitlines()) < 24
    assert "3 safeguards against lost runs are on" in text
    assert REMEDY in words(text)
    assert "on_trouble is not set on a, b, c" in words(text)


def test_rejected_node_is_not_shown_as_ready() -> None:
    """The reason is the only field of the status that can carry the rejection."""
    node = with_node(HEALTHY, "b", is_rejected=True).view.nodes[1]
    assert node_state(node, 10_000) == "rejected"


def test_header_of_top_names_the_safeguards_that_are_off() -> None:
    """One line has them, and the key that shows the remedies."""
    data = overview_data(LARGE_VIEW, safeguards=report_of(WEAKENED))
    line = "".join(cell.text for cell in render_header(data, Layout(80, 24))[-1])
    assert line == "safeguards 3 on; off: crash survival, alert delivery  press g"


async def test_top_shows_all_reasons_after_key_g() -> None:
    """The report comes from the agent."""
    agent = FakeAgent()
    agent.safeguard_report = report_of(WEAKENED)
    async with top(agent) as pilot:
        await eventually(
            lambda: pilot.app.state.data and pilot.app.state.data.safeguards == agent.safeguard_report
        )
        await pilot.press("g")
        await shows(pilot, "SAFEGUARD")
        await shows(pilot, "on_trouble is not set on a, b, c")


def test_page_lists_the_safeguards_and_stays_ok() -> None:
    """A safeguard that is off by choice is no problem."""
    page = write_page(
        ScreenData(WEAKENED.view, ProblemReport("a", 0), safeguards=report_of(WEAKENED)), WebPageQuery()
    )
    assert all(
        text in page for text in ("OK: cluster", "cron failover, spare leader</p>", ">off</td>", REMEDY)
    )


def test_doctor_notes_safeguards_that_are_off_by_choice() -> None:
    """Its exit code stays 0, but its last line says so."""
    findings = list(check_safeguards(report_of(WEAKENED).safeguards, find_problems(WEAKENED)))
    assert not needs_attention(findings)
    text = format_plain(*format_report(findings, []))
    assert REMEDY in text
    assert "but 2 safeguards against lost runs are off" in text


def test_doctor_warns_about_the_faults_that_health_warns_about() -> None:
    """The rejected node switches no safeguard off, because another spare exists."""
    failure = DeliveryFailure("c", "", "pager", 1, "lacks the program apprise", None)
    state = replace(
        HEALTHY, delivery_failures=[failure], conditions={"b": NodeConditions("other-configuration")}
    )
    delivery, rejection, _ = check_safeguards(report_of(state).safeguards, find_problems(state))
    assert (delivery.severity, "apprise on c" in delivery.what) == ("warning", True)
    assert (rejection.severity, rejection.remedy) == (
        "warning",
        "run on any node: leader quorum --ssh USER@b",
    )


@pytest.mark.parametrize("field", ["storage_problem", "limit_warning"])
def test_doctor_warns_about_the_job_history(field: str) -> None:
    """With a full disk, its verdict must not be "Nothing is wrong"."""
    state = replace(HEALTHY, **{field: FaultText("the history is in trouble")})
    findings = check_safeguards(report_of(state).safeguards, find_problems(state))
    assert [finding.what for finding in findings if needs_attention([finding])] == [
        "the history is in trouble"
    ]


def test_commands_without_an_agent_notice_missing_program_and_long_lease(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """These are `config check`, the end of `setup`, and the doctor."""
    monkeypatch.setenv("LEADER_SOCKET", str(tmp_path / "socket"))
    path = tmp_path / "leader.toml"
    path.write_text(
        f'cluster = "test"\n[node]\nobserver = true\n[quorum]\ninstances = ["unix://{tmp_path}/redis"]\n'
        f'lease = "60s"\n[jobs]\non_trouble = ["true", "{tmp_path}/apprise -b text"]\n'
    )
    assert main(["config", "check", "--config", str(path)]) == 0
    config = load(str(path))
    print_next_steps(config)
    output = capsys.readouterr().out
    assert (output.count("command 2 lacks the program apprise"), output.count(REMEDY)) == (2, 2)
    findings = check_without_agent(check_configured_safeguards(config))
    assert [finding.severity for finding in findings] == ["info", "warning"]
