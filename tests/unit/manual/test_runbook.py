"""The reference lists the doctor's findings, and exactly the Prometheus alerts."""

import re

from leader.manual.chapter import read_chapter
from leader.manual.findings import finding_descriptions
from tests.support.finding_codes import finding_codes
from tests.support.node import PROJECT
from tests.support.pages import REFERENCE


def rows(chapter: str) -> dict[str, str]:
    """Map each name in a chapter's tables to its description."""
    lines = read_chapter(chapter).splitlines()
    cells = [line.strip("| ").split(" | ") for line in lines if line.startswith("| `")]
    return {name: text for names, text in cells for name in re.findall(r"`([^`]+)`", names)}


def test_each_finding_code_has_exactly_one_description() -> None:
    """A new rule needs a paragraph such as "Finding `crontab-sudo`: What it means." in its docstring."""
    assert [code for code, _ in finding_descriptions()] == sorted(finding_codes())


def test_reference_describes_each_finding_in_whole_sentences() -> None:
    """A description that spans several lines of its docstring is not cut off."""
    table = REFERENCE.read_text().partition("| code | meaning |\n| --- | --- |\n| `agent-absent`")[2]
    described = rows("doctor")
    for code in finding_codes():
        assert re.fullmatch(r"[A-Z`].+\.", described[code]), code
        assert f" | {described[code]} |\n" in table, code


def test_runbook_lists_exactly_the_prometheus_alerts() -> None:
    """The alerts are in examples/prometheus/alerts.yml."""
    alerts = (PROJECT / "examples" / "prometheus" / "alerts.yml").read_text()
    assert rows("health").keys() == set(re.findall(r"- alert: (\w+)", alerts))


def test_each_prometheus_alert_has_problem_and_remedy() -> None:
    """An entry has at least two sentences or clauses. The doctor prints its own remedies."""
    for name, text in rows("health").items():
        assert re.search(r"[.:;] ?\S.*\.", text), name
