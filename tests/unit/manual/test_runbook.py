"""The reference lists the doctor's findings, and exactly the Prometheus alerts."""

import re

from leader.manual.chapter import read_chapter
from tests.support.node import PROJECT
from tests.support.pages import REFERENCE


def rows(chapter: str) -> dict[str, str]:
    """Map each name in a chapter's tables to its description."""
    lines = read_chapter(chapter).splitlines()
    cells = [line.strip("| ").split(" | ") for line in lines if line.startswith("| `")]
    return {name: text for names, text in cells for name in re.findall(r"`([^`]+)`", names)}


def test_reference_lists_finding_codes_from_every_source() -> None:
    """These come from a rule, the command, a server's error, an incident and the agent's scan."""
    listed = set(
        re.findall(r"`([a-z-]+)`", REFERENCE.read_text().partition("#### Findings")[2].partition("\n#")[0])
    )
    codes = (
        "crontab-percent",
        "configuration-broken",
        "instance-replica",
        "agent-frozen",
        "crontab-not-reloaded",
    )
    assert listed.issuperset(codes)


def test_runbook_lists_exactly_the_prometheus_alerts() -> None:
    """The alerts are in examples/prometheus/alerts.yml."""
    alerts = (PROJECT / "examples" / "prometheus" / "alerts.yml").read_text()
    assert rows("health").keys() == set(re.findall(r"- alert: (\w+)", alerts))


def test_each_prometheus_alert_has_problem_and_remedy() -> None:
    """An entry has at least two sentences or clauses. The doctor prints its own remedies."""
    for name, text in rows("health").items():
        assert re.search(r"[.:;] ?\S.*\.", text), name
