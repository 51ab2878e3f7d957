"""leader-agent(1) documents exactly the routes that the agent serves."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from leader.alerts.routes import TEST_PATH
from leader.manual.pages import CHAPTERS

PACKAGE = Path(__file__).parents[3] / "leader"
NAMES = {"action": "ACTION", "election": "NAME", "node": "NODE", "job": "JOB"}


def routes(file: Path) -> Iterator[str]:
    """Yield a module's routes, with placeholders for their parameters."""
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.MatchSequence):
            yield "/".join(map(_part, node.patterns))


def _part(pattern: ast.pattern) -> str:
    match pattern:
        case ast.MatchValue(value=ast.Constant(value=str(word))):
            return word
        case ast.MatchAs(name=str(name)):
            return NAMES.get(name, name)
        case _:
            return ""


def test_documented_routes_match_served_routes() -> None:
    """Internal routes are listed too."""
    text = " ".join((CHAPTERS / "agent.md").read_text().split())
    documented = set(re.findall(r"(?<=[ ,])/[\w./-]*", text))
    served = {path for file in PACKAGE.glob("*/*routes.py") for path in routes(file)}
    assert {path.rstrip(".") for path in documented} == served | {TEST_PATH}
