"""A fake agent for `top`, and helpers that read its screen as plain text."""

import asyncio
import json
from collections.abc import AsyncIterator, Collection, Mapping
from dataclasses import replace
from typing import Any

from textual.pilot import Pilot

from leader.base.documents import internal_fields
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.display.top.app import TopApp
from leader.errors import AgentUnreachable, Refused, RouteUnavailableError
from leader.http_server.http import json_line, split_path
from leader.model.job_status import JobStatusReport, JobWaits, LateRunForecast
from leader.model.run_log import RunListing
from leader.problems.model import Problem
from leader.problems.safeguards import Safeguard, SafeguardReport
from tests.support.derived import report_from_status, report_from_views
from tests.support.polling import eventually
from tests.unit.display.examples import CLUSTER, DEFAULT, LED, node
from tests.unit.display.job_examples import WALL_MS

NAMES = [f"election-{number:02}" for number in range(50)]
LARGE = replace(
    CLUSTER,
    elections=tuple(replace(DEFAULT, election=name) for name in NAMES),
    nodes=tuple(
        replace(
            node(f"web-{number:03}", "candidate"),
            roles=dict.fromkeys(NAMES, "candidate"),
            priority=dict.fromkeys(NAMES, 100),
        )
        for number in range(200)
    ),
)
LEADING = replace(CLUSTER, elections=(LED, *CLUSTER.elections[1:]))


class FakeAgent:
    """Responds from `view` unless `is_offline`, and rejects actions if `refusal` holds a message."""

    socket_path = "/socket"

    def __init__(self, view: ClusterStatusView = CLUSTER) -> None:
        self.view = view
        self.is_offline = False
        self.errors: dict[str, Exception] = {}
        """The error that each request for the `verdict`, or for a section such as `jobs`, raises."""
        self.jobs_error = ""
        self.waits: tuple[JobWaits, ...] = ()
        self.refusal = ""
        self.job_action_response: Mapping[str, Any] = {"changed": True, "warning": ""}
        self.denial = ""
        """Unlike a refusal, this is known before an action."""
        self.commands = {}
        self.listing: RunListing | None = None
        self.opened_runs: list[str] = []
        self.output: asyncio.Queue[tuple[str, str]] = asyncio.Queue()
        self.job_report: JobStatusReport | None = None
        self.safeguard_report: SafeguardReport | None = None
        self.safeguard_report_if_paused: SafeguardReport | None = None
        self.attempts: dict[str, int] = {}
        self.forecasts: tuple[LateRunForecast, ...] = ()
        self.short_names = {"python3-5ge4jrtqge": "python3"}
        self.problems: tuple[Problem, ...] = ()
        """Added to those that follow from the view."""
        self.leaders: dict[str, str] = {}
        self.calls: list[str] = []
        self.past = LeadershipHistoryView((), ())
        self._queue: asyncio.Queue[Mapping[str, Any] | None] = asyncio.Queue()
        self.targets: list[str] = []

    def status(self) -> Mapping[str, Any]:
        if self.is_offline:
            raise AgentUnreachable("nobody")
        return json.loads(json_line(self.view, internal_fields))

    def verdict(self, names: Collection[str] = ()) -> Mapping[str, Any]:
        """Return the verdict with the sections of these names."""
        for name in ("verdict", *names):
            if error := self.errors.get(name):
                raise error
        report = report_from_status(self.view, self.view.jobs, self.past.incidents, WALL_MS)
        annotations = {"forecasts": self.forecasts, "short_names": self.short_names, "waits": self.waits}
        sections = {
            "jobs": JobStatusReport("", 0) if self.jobs_error else self._job_status(),
            "jobs_error": self.jobs_error,
            "annotations": annotations,
            "scanned_leaders": self.leaders,
            "history": self.past,
            "safeguards": self.safeguard_report,
            "services": [],
        }
        problems = (*report.problems, *self.problems)
        document = {"node": report.node, "now_ms": report.now_ms, "problems": problems}
        document |= {name: sections[name] for name in names if name in sections}
        return json.loads(json_line(document, internal_fields)) | {"status": self.status()}

    async def request(self, target: str, payload: Any = None, _timeout_s: float = 0) -> Mapping[str, Any]:
        self.targets.append(target)
        if self.is_offline:
            raise AgentUnreachable("nobody")
        match split_path(target)[2:]:
            case ["verdict"]:
                return self.verdict(target.partition("?")[2].split("&"))
            case ["jobs", job, action]:
                return self._done(f"{action} {job} {payload['election']}", self.job_action_response)
            case ["elections", election, "step-down"]:
                return self._done(f"step-down {election}", {"successor": "web-3"})
            case ["resume"]:
                return self._done("resume", {"resumed": True})
            case path:
                return json.loads(json_line(self._document(*path)))

    def _document(self, route: str, job: str = "") -> object:
        if route == "runs" and self.listing is None:
            raise RouteUnavailableError("the feature run_log is down")
        return {
            "jobs": {"jobs": self.view.jobs},
            "job-status": self._job_status(job),
            "job-attempts": {"attempts": self.attempts},
            "runs": self.listing,
        }[route]

    def _job_status(self, job: str = "") -> JobStatusReport:
        report = self.job_report or report_from_views(self.view.node, self.view.jobs, WALL_MS)
        return replace(report, jobs=tuple(each for each in report.jobs if job in ("", each.job)))

    async def safeguards_lost_by_pause(self) -> list[Safeguard]:
        before, after = self.safeguard_report, self.safeguard_report_if_paused
        return after.switched_off_since(before) if before and after else []

    def run_job(self, job: str, election: str) -> int:
        self.calls.append(f"run {job} {election}")
        return 3

    def read_commands(self, _report: JobStatusReport) -> dict:
        return self.commands

    async def run_output(self, _job, run) -> AsyncIterator[tuple[str, str]]:
        self.opened_runs.append(run.id)
        while True:
            yield await self.output.get()

    async def check_allowed(self, *_) -> None:
        if self.denial:
            raise Refused(self.denial)

    check_run = check_allowed

    async def events(self) -> AsyncIterator[Mapping[str, Any]]:
        yield {"event": "snapshot", "status": self.status()}
        while change := await self._queue.get():
            yield change

    async def pause(self) -> Mapping[str, Any]:
        return self._done("pause", {})

    def publish(self, change: Mapping[str, Any]) -> None:
        """Publish one change event."""
        self._queue.put_nowait(change)

    def go_offline(self) -> None:
        """End the event stream and go offline."""
        self.is_offline = True
        self._queue.put_nowait(None)

    def _done(self, call: str, answer: Mapping[str, Any]) -> Mapping[str, Any]:
        self.calls.append(call)
        if self.refusal:
            raise Refused(self.refusal)
        return answer


def top(agent: FakeAgent, size=(80, 24), *, in_ascii: bool = False):
    """Return a context that runs `top` with frozen clocks on an in-memory terminal, and yields its pilot."""
    return TopApp(agent, lambda: 0, lambda: WALL_MS, in_ascii=in_ascii).run_test(size=size)


def screen(pilot: Pilot) -> str:
    """Return the screen's text without trailing spaces."""
    strips = pilot.app.screen._compositor.render_strips()
    return "".join(f"{strip.text.rstrip()}\n" for strip in strips)


async def shows(pilot: Pilot, *texts: str) -> None:
    """Wait until the screen contains all these texts."""
    await pilot.pause()
    await eventually(lambda: all(text in screen(pilot) for text in texts))
