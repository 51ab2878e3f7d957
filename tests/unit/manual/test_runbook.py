"""The runbook lists exactly the doctor's findings and the Prometheus alerts."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from leader.manual.pages import CHAPTERS
from leader.model.inventory import NOT_RELOADED, PERSONAL_UNGUARDED, SHELL_OVERRIDDEN, SOCKET_DENIED
from leader.redis_client.error_replies import RedisProblemKind

PROJECT = Path(__file__).parents[3]
SOURCES = (*sorted((PROJECT / "leader" / "doctor").glob("*.py")), PROJECT / "leader" / "cli" / "doctor.py")
CODE = re.compile(r"(?:agent|configuration|crontab|host|instance|leader-cron|node|safeguard)-[a-z-]*[a-z]")
INCIDENTS = {"agent-frozen", "agent-suspended", "agent-clock-jumped"}


def codes_of(file: Path) -> Iterator[str]:
    """Yield the finding codes in a source file."""
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and CODE.fullmatch(node.value):
            yield node.value


def rows(chapter: str) -> dict[str, str]:
    """Map each name in a chapter's tables to its description."""
    lines = (CHAPTERS / f"{chapter}.md").read_text().splitlines()
    cells = [line.strip("| ").split(" | ") for line in lines if line.startswith("| `")]
    return {name: text for names, text in cells for name in re.findall(r"`([^`]+)`", names)}


def test_runbook_lists_exactly_the_doctor_finding_codes() -> None:
    """These are the literal codes, the codes of non-voting instances, and those that the agent publishes."""
    written = {code for file in SOURCES for code in codes_of(file)}
    published = {NOT_RELOADED, PERSONAL_UNGUARDED, SHELL_OVERRIDDEN, SOCKET_DENIED}
    generated = {f"instance-{kind}" for kind in RedisProblemKind} | INCIDENTS | published
    assert rows("doctor").keys() == written | generated


def test_runbook_lists_exactly_the_prometheus_alerts() -> None:
    """The alerts are in examples/prometheus/alerts.yml."""
    alerts = (PROJECT / "examples" / "prometheus" / "alerts.yml").read_text()
    assert rows("health").keys() == set(re.findall(r"- alert: (\w+)", alerts))


def test_each_prometheus_alert_has_problem_and_remedy() -> None:
    """An entry has at least two sentences or clauses. The doctor prints its own remedies."""
    for name, text in rows("health").items():
        assert re.search(r"[.:;] ?\S.*\.", text), name
