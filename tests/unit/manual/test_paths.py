"""leader-agent(1) documents exactly the routes that the agent serves."""

import re

from leader.manual.chapter import read_chapter
from tests.unit.api.fake_components import fake_router
from tests.unit.api.fakes import FakeSource

PLACEHOLDERS = {
    r"jobs/\{job\+?\}/[\w-]+": "jobs/JOB/ACTION",
    r"\{job\}": "JOB",
    r"\{election\}": "NAME",
    r"\{node\}": "NODE",
}


def documented_form(pattern: str) -> str:
    """Return a route's pattern with the manual's placeholders."""
    for parameter, placeholder in PLACEHOLDERS.items():
        pattern = re.sub(parameter, placeholder, pattern)
    return pattern


def test_documented_routes_match_served_routes() -> None:
    """Internal routes are listed too. Another test checks that the fake agent has the real agent's routes."""
    text = " ".join(read_chapter("agent").partition("## HTTP API")[2].split())
    documented = set(re.findall(r"(?<=[ ,])/[\w./-]*", text))
    served = {documented_form(route.pattern) for route in fake_router(FakeSource()).routes}
    assert {path.rstrip(".") for path in documented} == served
