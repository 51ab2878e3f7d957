"""The HTML status page, which escapes all text from any source."""

from base64 import b64encode
from dataclasses import replace
from hashlib import sha256
from html.parser import HTMLParser

import pytest

from leader.alerts.problems import Problem
from leader.base.snapshot import LeadershipHistoryView, NodePauseView, StallOrClockJumpView
from leader.job_history.status import JobDisableRecord, JobStatus
from leader.safeguards.model import Safeguard, SafeguardReason, SafeguardReport
from leader.tui.health import evaluate_health
from leader.tui.page import POLICY, write_page
from tests.unit.tui.examples import DEFAULT, HEALTHY, PAST, instance, node
from tests.unit.tui.job_examples import FAILED, JOBS, LINE, PROBLEMS

HOSTILE = """</td></table><script src="//x.example">&lt;'"""
AT = "2026-11-25T08:00:00Z"


class ParsedPage(HTMLParser):
    """Collects a page's elements, table cells and other text."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.elements: set[str] = set()
        self.addresses: list[str | None] = []
        self.tables: list[list[list[str]]] = []
        self.texts: list[str] = []
        self.style = ""
        self._stack: list[str] = []
        self.feed(text)
        self.close()

    def handle_starttag(self, tag: str, attributes: list[tuple[str, str | None]]) -> None:
        self.elements.add(tag)
        self.addresses += [value for name, value in attributes if name in {"src", "href", "style", "action"}]
        self._stack.append(tag)
        if tag == "table":
            self.tables.append([])
        elif tag == "tr":
            self.tables[-1].append([])
        elif tag in {"th", "td"}:
            self.tables[-1][-1].append("")

    def handle_data(self, data: str) -> None:
        if self._stack[-1] in {"th", "td", "span"}:
            self.tables[-1][-1][-1] += data
        elif self._stack[-1] == "style":
            self.style = data
        else:
            self.texts.append(data)


def test_status_page_escapes_html_in_names_and_reasons() -> None:
    """This covers each table, the text above them, and the title."""
    run, line = replace(FAILED, state=HOSTILE, node=HOSTILE), replace(LINE, file=HOSTILE, schedule=HOSTILE)
    disable = JobDisableRecord(0, None, HOSTILE, HOSTILE, HOSTILE)
    job = JobStatus(HOSTILE, HOSTILE, (line,), disabled=disable, last_result=run, recent=(HOSTILE,))
    jobs, problems = replace(JOBS, jobs=(job,)), replace(PROBLEMS, problems=(Problem("drift", HOSTILE),))
    view = replace(
        HEALTHY,
        cluster=HOSTILE,
        pause=NodePauseView(HOSTILE, HOSTILE, AT, None),
        elections=(replace(DEFAULT, election=HOSTILE, leader=HOSTILE, reason=HOSTILE),),
        instances=(replace(instance("a"), name=HOSTILE, server=HOSTILE, problem=HOSTILE),),
        nodes=(replace(node("a", ""), name=HOSTILE, version=HOSTILE, reason=HOSTILE),),
    )
    past = replace(PAST[0], election=HOSTILE, node=HOSTILE, reason=HOSTILE)
    page = ParsedPage(
        write_page(
            view,
            LeadershipHistoryView((past,), (StallOrClockJumpView(HOSTILE, AT, 5, 5, HOSTILE),)),
            jobs,
            problems,
            SafeguardReport("a", 0, (Safeguard(HOSTILE, HOSTILE, (SafeguardReason(HOSTILE),)),)),
        )
    )
    assert page.elements == {
        "html",
        "meta",
        "title",
        "style",
        "header",
        "span",
        "h1",
        "h2",
        "p",
        "div",
        "table",
        "tr",
        "th",
        "td",
    }
    assert page.addresses == []
    assert [sum(cell == HOSTILE for cell in table[1]) for table in page.tables] == [4, 3, 3, 3, 3, 3, 2]
    assert {len(row) == len(table[0]) for table in page.tables for row in table} == {True}
    assert sum(HOSTILE in text for text in page.texts) == 6


def test_status_page_has_tables_of_jobs_elections_servers_nodes_and_history() -> None:
    """Results are given in words, and an empty section has no table."""
    page = ParsedPage(write_page(HEALTHY, LeadershipHistoryView(PAST, ()), JOBS, PROBLEMS))
    jobs, elections, servers, nodes, history = page.tables
    assert jobs[1][:7] == [
        "send-mails",
        "✔○✘",
        "exit 75",
        "1m1s ago on web-1",
        "900ms",
        "in 1h",
        "0 2 * * *",
    ]
    assert jobs[2][5] == "disabled"
    assert [row[0] for row in elections] == ["Election", "default", "billing-export", "reports"]
    assert (len(servers), len(nodes), len(history)) == (6, 4, 5)
    assert "as of 2026-11-25T07:52:10Z on web-2" in page.texts


@pytest.mark.parametrize("problems", [(), PROBLEMS.problems, (Problem("no-leader", "vacant", "critical"),)])
def test_status_page_starts_with_health_verdict(problems) -> None:
    """The title has it too, for the browser tab."""
    report = replace(PROBLEMS, problems=problems)
    title, heading, first, *_ = ParsedPage(
        write_page(HEALTHY, LeadershipHistoryView((), ()), JOBS, report)
    ).texts
    assert evaluate_health(HEALTHY, report)[1].startswith(f"LEADER {title.split()[0]} - {first}")
    assert heading.startswith(title.split()[0])


def test_content_security_policy_allows_only_page_style() -> None:
    """The style is identified by its hash."""
    style = ParsedPage(write_page(HEALTHY, LeadershipHistoryView((), ()), JOBS, PROBLEMS)).style
    digest = b64encode(sha256(style.encode()).digest()).decode()
    assert POLICY.startswith(f"default-src 'none'; style-src 'sha256-{digest}'; ")
