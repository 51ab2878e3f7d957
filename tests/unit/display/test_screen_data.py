"""The document of the screens, from the agent's route to a command."""

import json
from dataclasses import replace

from leader.agent.status_routes import register_verdict_route
from leader.base.sentence import Sentence, parts_of
from leader.base.snapshot import LeadershipHistoryView
from leader.base.steps import Steps
from leader.display.screen_data import SECTIONS, ScreenData, read_screen_data, screen_data_target
from leader.http_server.http import HttpRequest
from leader.http_server.router import Router
from leader.model.services import ServiceReport, ServiceState, ServiceStatus
from leader.problems.model import ProblemReport
from leader.problems.safeguards import Safeguard, SafeguardReason, SafeguardReport
from tests.unit.display.examples import HEALTHY, NO_MAJORITY, PAST
from tests.unit.display.job_examples import JOBS

REASON = SafeguardReason(Sentence(t"cron is down on {'web-1':node}"))
RUNNING = ServiceReport("default", "worker", ServiceState.RUNNING)
DATA = ScreenData(
    HEALTHY,
    ProblemReport("web-2", 0),
    jobs=JOBS,
    jobs_error="",
    history=LeadershipHistoryView(PAST, ()),
    safeguards=SafeguardReport("web-2", 0, (Safeguard("cron-failover", "off", (REASON,)),)),
    services=(ServiceStatus("default", "worker", "web-1", True, {"web-1": RUNNING}),),
)


async def received(sections, data=DATA, *, last_status=HEALTHY, previous=None) -> ScreenData:
    """Request these sections from an agent that has `data`, and whose status then becomes `last_status`."""

    def read_data(*_) -> Steps[ScreenData]:
        yield
        return data

    router = Router(())
    register_verdict_route(router.feature("status"), read_data, lambda: last_status, None)
    response = router.respond(HttpRequest("GET", screen_data_target(sections)))
    response = await response.produce() if response.produce else response
    return read_screen_data(json.loads(response.body), previous)


async def test_all_sections_arrive_unchanged() -> None:
    """A safeguard's reason still knows which of its words is a node."""
    data = await received(SECTIONS)
    assert data == DATA
    assert parts_of(data.safeguards.safeguards[0].reasons[0].message) == REASON.message.parts


async def test_leadership_is_read_after_the_sections_are_encoded() -> None:
    """The lease may end while a long list is encoded (rule R6)."""
    assert (await received(["jobs"], last_status=NO_MAJORITY)).view == NO_MAJORITY


async def test_sections_that_were_not_requested_keep_their_previous_values() -> None:
    """The requested ones are replaced, even by an empty one."""
    down = ScreenData(HEALTHY, DATA.report)
    assert await received(["services"], down, previous=DATA) == replace(DATA, services=None)


async def test_verdict_without_sections_says_why_it_has_no_jobs() -> None:
    """The previous release's agent ignores the query."""
    data = await received([])
    assert (data.jobs.jobs, "older version" in data.describe_jobs_error("/socket")) == ((), True)
