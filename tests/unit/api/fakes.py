"""A fake data source for the API server, and helpers that serve it in this process or another.

`python -m tests.unit.api.fakes SOCKET [SETTINGS]`, with SETTINGS as JSON, serves until it is terminated.
"""

import asyncio
import json
import signal
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from leader.alerts.problem_rules import report_from_status
from leader.alerts.problems import ProblemReport
from leader.api.transport import LeadershipResponse
from leader.base.snapshot import (
    ClusterStatusView,
    ElectionRole,
    ElectionView,
    JobView,
    LeadershipHistoryView,
    LeadershipStatus,
    NodePauseView,
)
from leader.claims.run_cache import RunCache
from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimDecision, JobClaimRequest, ScheduledRunClaimer
from leader.cron_failover.uncertain_runs import PossiblyMissedRunsReport
from leader.election.rules.quorum import JointQuorum
from leader.errors import Refused
from leader.inventory.model import NodeCronSnapshot
from leader.job_history.status import JobStatusReport
from leader.server.binding import bind_socket
from leader.server.limits import HttpServerLimits
from leader.server.peers import PeerCredentials
from leader.server.server import ApiServer
from leader.server.source import (
    AgentIdentity,
    AgentMetricCounters,
    ChangeEvent,
    EventListener,
    HandoverResult,
    NodePauseResult,
    RunningJobsSummary,
    StepDownRequest,
)

PROJECT = Path(__file__).resolve().parents[3]


@dataclass
class FakeControl:
    """Records control requests, or rejects them if `refusal` holds a message."""

    refusal: str = ""
    draining: bool = False
    running: RunningJobsSummary = field(default_factory=lambda: RunningJobsSummary("default", 0, ()))
    orders: list[object] = field(default_factory=list)
    denied: list[str] = field(default_factory=list)
    is_paused: bool = False

    def _note(self, order: object) -> None:
        if self.refusal:
            raise Refused(self.refusal)
        self.orders.append(order)

    async def step_down(self, request: StepDownRequest, peer: PeerCredentials) -> HandoverResult:  # noqa: ARG002 - as in `Control`
        self._note(request)
        return HandoverResult(request.election, "web-1", 4610, request.to or "web-2")

    async def pause(self, reason: str, for_ms: int | None, peer: PeerCredentials) -> NodePauseResult:
        self._note((reason, for_ms))
        self.is_paused = True
        return NodePauseResult(
            NodePauseView(reason, f"uid {peer.uid}, pid {peer.pid}", "2026-01-31T12:00:00Z", for_ms), ""
        )

    async def resume(self, peer: PeerCredentials) -> bool:  # noqa: ARG002 - as in `Control`
        self._note("resume")
        was_paused, self.is_paused = self.is_paused, False
        return was_paused

    async def forget(self, node: str, peer: PeerCredentials) -> None:  # noqa: ARG002 - as in `Control`
        self._note(node)

    def log_denied(self, action: str, reason: str, peer: PeerCredentials | None) -> None:  # noqa: ARG002 - as in `Control`
        self.denied.append(action)

    def work(self, election: str) -> RunningJobsSummary:  # noqa: ARG002 - as in `Control`
        return self.running

    def is_draining(self, election: str) -> bool:  # noqa: ARG002 - as in `Control`
        return self.draining


def already_set_event() -> asyncio.Event:
    """Return an event that is already set."""
    event = asyncio.Event()
    event.set()
    return event


@dataclass
class FakeSource:
    """A data source with configurable responses."""

    leads: bool = True
    remaining_ms: int = 8000
    term: int = 4610
    lease_ms: int = 10_000
    names: list[str] = field(default_factory=lambda: ["default", "reports"])
    node: str = "web-1"
    reasons: list[str] = field(default_factory=list)
    is_alive: bool = True
    listeners: list[EventListener] = field(default_factory=list)
    guards: dict[str, list[EventListener]] = field(default_factory=dict)
    forbidden: str = ""
    decision: JobClaimDecision | None = JobClaimDecision.YOURS
    wishes: list[JobClaimRequest] = field(default_factory=list)
    connected: list[RunRecord] = field(default_factory=list)
    ended: list[RunRecord] = field(default_factory=list)
    job_views: tuple[JobView, ...] = ()
    writes: bool = True
    past: LeadershipHistoryView = field(default_factory=lambda: LeadershipHistoryView((), ()))
    counted: AgentMetricCounters = field(default_factory=AgentMetricCounters)
    operator: FakeControl = field(default_factory=FakeControl)
    decides: asyncio.Event = field(default_factory=asyncio.Event)
    resumed: asyncio.Event = field(default_factory=already_set_event)

    def about(self) -> AgentIdentity:
        return AgentIdentity("prod", self.node, self.lease_ms)

    def control_denial_reason(self, peer: PeerCredentials | None) -> str:  # noqa: ARG002 - as in `Source`
        return self.forbidden

    def claim_denial_reason(self, peer: PeerCredentials | None) -> str:
        return self.control_denial_reason(peer)

    async def claim(self, request: JobClaimRequest) -> ScheduledRunClaimer | None:
        self.wishes.append(request)
        await self.decides.wait()
        tick = ScheduledRunClaimer(request, JointQuorum((("1", "2", "3"),)), 10_000, 0, RunCache())
        tick.decision, tick.term = self.decision, 4610
        return tick if self.decision else None

    def unclaimed_reason(self, election: str) -> str:
        return f"nobody leads {election}"

    def run_connected(self, run: RunRecord) -> Callable[[], None]:
        self.connected.append(run)
        return lambda: self.connected.remove(run)

    def run_ended(self, run: RunRecord) -> asyncio.Event:
        self.ended.append(run)
        written = asyncio.Event()
        if self.writes:
            written.set()
        return written

    async def jobs(self, only: str = "") -> tuple[JobView, ...]:
        return tuple(job for job in self.job_views if only in ("", job.job))

    def elections(self) -> Collection[str]:
        return self.names

    def is_known(self, election: str) -> bool:  # noqa: ARG002 - as in `Source`
        return self.resumed.is_set()

    async def wait_until_known(self, election: str) -> None:  # noqa: ARG002 - as in `Source`
        await self.resumed.wait()

    def leadership(self, election: str) -> LeadershipStatus:
        left = self.remaining_ms if self.leads else 0
        return LeadershipStatus(
            election, self.node, self.leads, self.term, self.node if self.leads else "web-2", left
        )

    def view(self) -> ClusterStatusView:
        role = ElectionRole.HOLDER if self.leads else ElectionRole.CANDIDATE
        elections = tuple(
            ElectionView(name, role, self.node, 4610, 5, self.remaining_ms, 100, False, "", None, ())
            for name in self.names
        )
        return ClusterStatusView(
            "prod", self.node, "0.1.0", self.lease_ms, 1, 2, 1, "well", None, "", elections, (), ()
        )

    def inventories(self) -> dict[str, NodeCronSnapshot]:
        return {self.about().node: NodeCronSnapshot(self.about().node)}

    def problems(self) -> ProblemReport:
        view = self.view()
        return report_from_status(view, view.jobs, self.past.incidents, 1_800_000_000_000)

    async def refresh_jobs(self) -> None:
        """Do nothing, since there is no Redis server to read."""

    def job_operations(self) -> "FakeSource":
        return self

    async def wait_synced(self) -> None:
        """Return immediately, since there are no shared records."""

    def report(self, _only: str = "") -> JobStatusReport:
        return JobStatusReport(self.node, 1_800_000_000_000)

    def uncertain_runs(self) -> tuple[PossiblyMissedRunsReport, ...]:
        return ()

    def history(self) -> LeadershipHistoryView:
        return self.past

    def keeps_output(self) -> bool:
        return False

    def control(self) -> FakeControl:
        return self.operator

    def counters(self) -> AgentMetricCounters:
        return self.counted

    def unready_reasons(self) -> list[str]:
        return self.reasons

    def alive(self) -> bool:
        return self.is_alive

    def subscribe(self, listener: EventListener) -> Callable[[], None]:
        self.listeners.append(listener)
        return lambda: self.listeners.remove(listener)

    def guard(self, election: str, listener: EventListener) -> Callable[[], None]:
        guards = self.guards.setdefault(election, [])
        guards.append(listener)
        return lambda: guards.remove(listener)

    def notify_guards(self, change: ChangeEvent, election: str = "default") -> None:
        """Notify all guards of an election."""
        for listener in tuple(self.guards.get(election, ())):
            listener(change)

    def publish(self, change: ChangeEvent) -> None:
        """Notify all listeners."""
        for listener in tuple(self.listeners):
            listener(change)


def not_leader_response(election: str) -> LeadershipResponse:
    """Return the response of an agent that has not resumed its leadership yet."""
    return LeadershipResponse(
        LeadershipStatus(election, "web-1", leader=False, term=0, holder="", remaining_ms=0), 0
    )


class InitiallyExpiredSource(FakeSource):
    """A leader whose first response has no lease time left, as if it had been delayed."""

    def leadership(self, election: str) -> LeadershipStatus:
        answer = super().leadership(election)
        late = replace(answer, remaining_ms=0) if self.is_first else answer
        self.is_first = False
        return late

    is_first = True


@asynccontextmanager
async def serving(
    path: Path, source: FakeSource | None = None, limits: HttpServerLimits | None = None
) -> AsyncIterator[FakeSource]:
    """Run a server on this event loop, and yield its data source."""
    source = source or FakeSource()
    listening = bind_socket(path)
    server = ApiServer(source, limits or HttpServerLimits())
    server.serve(listening)
    try:
        yield source
    finally:
        await server.close()
        listening.close()


@contextmanager
def thread(path: Path, source: FakeSource | None = None) -> Iterator["ServerThread"]:
    """Run a server in a thread. The test may modify its data source meanwhile."""
    source = source or FakeSource()
    ended, begun, loop = asyncio.Event(), threading.Event(), asyncio.new_event_loop()

    async def serve() -> None:
        async with serving(path, source):
            begun.set()
            await ended.wait()

    server = threading.Thread(target=loop.run_until_complete, args=(serve(),))
    server.start()
    try:
        assert begun.wait(10)
        yield ServerThread(source, loop)
    finally:
        loop.call_soon_threadsafe(ended.set)
        server.join()
        loop.close()


@dataclass(frozen=True, slots=True)
class ServerThread:
    """The data source and event loop of a server thread."""

    source: FakeSource
    loop: asyncio.AbstractEventLoop

    def notify_guards(self, change: ChangeEvent) -> None:
        """Notify all guards of the default election."""
        self.loop.call_soon_threadsafe(self.source.notify_guards, change)

    def guards(self) -> int:
        """Count the guards of the default election."""
        return len(self.source.guards.get("default", ()))


@contextmanager
def process(path: Path, **settings: object) -> "Iterator[subprocess.Popen[str]]":
    """Run a server process during the block, with these settings for its data source.

    Like a daemon, it has its own session, because the scheduler divides CPU time between sessions.
    """
    command = [sys.executable, "-m", "tests.unit.api.fakes", str(path), json.dumps(settings)]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, text=True, cwd=PROJECT, start_new_session=True
    ) as server:
        try:
            assert server.stdout is not None
            assert server.stdout.readline() == "serving\n"
            yield server
        finally:
            server.kill()


async def serve_until_ended(path: Path, settings: dict[str, object]) -> None:
    """Serve until SIGTERM, printing a line to stdout when ready."""
    ended = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, ended.set)
    source = FakeSource(**settings)
    async with serving(path, source):
        sys.stdout.write("serving\n")
        sys.stdout.flush()
        await ended.wait()


if __name__ == "__main__":
    asyncio.run(serve_until_ended(Path(sys.argv[1]), json.loads("".join(sys.argv[2:]) or "{}")))
