"""A fake agent with jobs and a logged run, for the job screens of `top`."""

from dataclasses import asdict, replace

from leader.model.run_log import ListedRun
from tests.unit.display.examples import HEALTHY, LED
from tests.unit.display.fakes import FakeAgent
from tests.unit.display.job_examples import FAILED, JOBS, WALL_MS

LEADING = replace(HEALTHY, elections=(LED,), jobs=())
OLD = replace(FAILED, id="old-run", state="done", code=0, started_ms=WALL_MS - 86_400_000)
LOGGED = ListedRun(
    **asdict(OLD), job="send-mails", election="default", tick_ms=OLD.started_ms, attempts=1, stop_cause=""
)


def agent_with(report=JOBS, view=LEADING) -> FakeAgent:
    """Return an agent that has these jobs."""
    agent = FakeAgent(view)
    agent.job_report = report
    return agent
