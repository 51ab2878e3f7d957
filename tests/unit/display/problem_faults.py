"""A fault that causes each kind of problem in a simulated cluster, and the screens that show it."""

import html
import json
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from leader.agent.status_routes import register_verdict_route
from leader.base.documents import public_fields
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.snapshot import LeadershipHistoryView, NodePauseView, ServerLeaseView, StallOrClockJumpView
from leader.cli.doctor import format_report
from leader.display.decode import read_verdict
from leader.display.health import evaluate_health
from leader.display.status_screen import terminal_status
from leader.display.top.header import render_header
from leader.display.top.layout import Layout
from leader.display.top.model import DashboardData
from leader.display.web.model import WebPageQuery
from leader.display.web.page import write_page
from leader.http_server.http import HttpRequest
from leader.http_server.router import Router
from leader.model.cluster_state import ClusterState, DeliveryFailure, NodeConditions, ScanHistory
from leader.model.cron_readiness import CronHandoverBlockReason, CronReadiness, NodeCronReadinessFault
from leader.model.faults import FaultText
from leader.model.gap import late_nonce_prefix
from leader.model.inventory import CrontabIssue
from leader.model.job_history import JobHistoryEntry
from leader.model.job_status import JobStatusReport
from leader.model.run_details import RunStage, RunTicket
from leader.model.runs import RunRecord, RunState
from leader.model.services import ServiceReport, ServiceState, service_statuses
from leader.problems.kinds import ProblemKind
from leader.problems.model import ProblemReport
from leader.problems.verdict import Verdict
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry, listed_problems
from tests.unit.api.fake_components import one_step
from tests.unit.display.rendering import render
from tests.unit.problems.safeguard_examples import (
    STOPPED_SPARE,
    UNRESOLVED,
    with_lines,
    with_node,
    with_scan_errors,
    with_view,
)

SYNC = CronEntry("sync", 1)
RUNNING_SERVICE = ServiceReport("default", "worker", ServiceState.RUNNING, is_stable=True)
NO_HISTORY = LeadershipHistoryView((), ())
NEVER_ALERTED = {
    ProblemKind.PAUSED,
    ProblemKind.UNFIT,
    ProblemKind.INCIDENT,
    ProblemKind.PORT_CLOSED,
    ProblemKind.COPY,
    ProblemKind.LOST_RUNS,
    ProblemKind.SERVER_STARTING,
}
"""The kinds that may be listed without an alert."""


class Cluster(AlertCluster):
    """Three nodes that run `sync` every minute. `distort` changes the state that they see."""

    distort: Callable[[ClusterState], ClusterState] | None = None

    def state(self, name: str) -> ClusterState:
        services = service_statuses({"a": (RUNNING_SERVICE,)}, {"default": "a"})
        state = replace(super().state(name), services=services)
        return self.distort(state) if self.distort else state

    def repair(self) -> None:
        """End every fault."""
        self.distort, self.results, self.has_majority = None, {}, True
        self.boot("".join(name for name in self.machines if name not in self.alive))
        self.install("abc", [SYNC])
        self.finish("sync")
        for machine in self.machines.values():
            machine.is_cron_hung = False

    def verdict(self) -> Verdict:
        """Return the verdict of the leader, node a, as a client decodes it."""
        state, machine = self.state("a"), self.machines["a"]
        problems = listed_problems(machine.engine, state, self.now_ms - machine.booted_ms)
        return transmitted(Verdict(state.view, ProblemReport("a", state.now_ms, problems)))


Fault = Callable[[Cluster], object]


def seen(distort: Callable[..., ClusterState], *arguments: object, **changes: object) -> Fault:
    """Return a fault that changes the state as `distort(state, *arguments, **changes)` does."""
    return lambda cluster: setattr(cluster, "distort", lambda state: distort(state, *arguments, **changes))


def condition(**conditions: object) -> Fault:
    """Return a fault that node b publishes."""
    return seen(replace, conditions={"b": NodeConditions(**conditions)})


def result(state: str) -> Fault:
    """Return a fault that leaves each run in this state."""
    return lambda cluster: cluster.results.update(sync=state)


def without_leader(state: ClusterState) -> ClusterState:
    """Make the election vacant."""
    return with_view(state, elections=(replace(state.view.elections[0], leader=""),))


def reaching(state: ClusterState, count: int) -> ClusterState:
    """Let only a minority of the Redis servers respond."""
    servers = tuple(replace(server, votes=index < count) for index, server in enumerate(state.view.instances))
    return with_view(state, tolerates=-1, instances=servers, verdict=f"no majority: {count} of 3 respond")


def with_restarted_server(state: ClusterState) -> ClusterState:
    """Give the first Redis server a fresh lease record."""
    vote = ServerLeaseView(state.view.instances[0].name, "fresh", 0, "", 0, granted=False)
    return with_view(state, elections=(replace(state.view.elections[0], votes=(vote,)),))


def without_cron(state: ClusterState) -> ClusterState:
    """Stop cron on node b."""
    node = state.inventories["b"]
    stopped = replace(node, status=replace(node.status, cron_running=False))
    return replace(state, inventories={**state.inventories, "b": stopped})


def with_finding(state: ClusterState, code: str) -> ClusterState:
    """Give the crontab of node b a critical finding."""
    node = state.inventories["b"]
    inventory = replace(node.inventory, findings=(CrontabIssue(code, "/etc/cron.d/app", 3),))
    return replace(state, inventories={**state.inventories, "b": replace(node, inventory=inventory)})


def with_broken_scan(state: ClusterState) -> ClusterState:
    """Make the scan of node b incomplete, which it was not before."""
    return replace(with_scan_errors(state, "b", UNRESOLVED), scan_histories={"b": ScanHistory("1", START_MS)})


def hang_cron(cluster: Cluster) -> None:
    """Keep every node from calling the job."""
    for machine in cluster.machines.values():
        machine.is_cron_hung = True


def wait_too_long(cluster: Cluster) -> None:
    """Keep the next run waiting for another job."""
    ticket = RunTicket(stage=RunStage.QUEUED, blocker="dump", slow_after_ms=MINUTE_MS)
    cluster.results["sync"] = "running"
    cluster.distort = partial(replace, run_ticket=lambda _key, _run: ticket)


def lose_one_run(cluster: Cluster) -> None:
    """Interrupt the next run only."""
    cluster.results["sync"] = "interrupted"
    cluster.run(1)
    cluster.results.clear()


def start_late(cluster: Cluster) -> None:
    """Record a run that has just started two minutes late."""
    cluster.distort = partial(with_lines, names="abc", catch_up_ms=HOUR_MS)
    nonce, tick_ms = f"{late_nonce_prefix(2 * MINUTE_MS)}x", cluster.now_ms - 2 * MINUTE_MS
    run = JobHistoryEntry.from_record(RunRecord("sync", nonce, RunState.DONE, "a", "default", 1, tick_ms))
    job = cluster.jobs["sync", "default"]
    others = tuple(other for other in job.runs if not other.is_same_tick(run))
    cluster.jobs[job.key] = replace(job, runs=others).with_runs([run])


def start_twice(cluster: Cluster) -> None:
    """Record that the leaders of two terms have both started a run."""
    times = cluster.now_ms, cluster.now_ms
    runs = [
        JobHistoryEntry(f"on-{node}", "done", node, term, *times, gap_ms=45_000, is_first_start=True)
        for term, node in enumerate("ba", 100)
    ]
    cluster.jobs["sync", "default"] = cluster.jobs["sync", "default"].with_runs(runs)


def fail_service_on(node: str) -> Fault:
    """Return a fault of a service. It is the leader's, unless another node has it."""

    def fail(cluster: Cluster) -> None:
        failing = ServiceReport(
            "default", "worker", ServiceState.FAILING, exit_code=3, failed_ms=cluster.now_ms
        )
        reports = {"a": (RUNNING_SERVICE,), node: (failing,)}
        cluster.distort = partial(replace, services=service_statuses(reports, {"default": "a"}))

    return fail


BLOCKED_HANDOVER = NodeCronReadinessFault(
    "default", "a", CronReadiness.NO_DAEMON, CronHandoverBlockReason.HOOKS
)
FAULTS: dict[ProblemKind, Fault] = {
    ProblemKind.NO_MAJORITY: seen(reaching, 1),
    ProblemKind.NO_LEADER: seen(without_leader),
    ProblemKind.LEADER_NOT_READY: seen(replace, cron_faults=[BLOCKED_HANDOVER]),
    ProblemKind.SERVER_DOWN: lambda cluster: cluster.power_off("c"),
    ProblemKind.SERVER_STARTING: seen(with_restarted_server),
    ProblemKind.PAUSED: seen(with_view, pause=NodePauseView("kernel upgrade", "root", "noon", None)),
    ProblemKind.UNFIT: seen(with_view, unfit="the disk is full"),
    ProblemKind.PORT_CLOSED: seen(replace, absent_listen_address="10.0.0.51:8009"),
    ProblemKind.UNREGISTERED: seen(with_node, "a", seen_ms_ago=HOUR_MS),
    ProblemKind.BARRED: condition(rejection="other-configuration"),
    ProblemKind.UNDELIVERED: seen(
        replace, delivery_failures=[DeliveryFailure("b", "", "mail", 1, "exited with 1", None)]
    ),
    ProblemKind.FAILED: result("failed"),
    ProblemKind.STOPPED: result("stopped"),
    ProblemKind.INTERRUPTED: result("interrupted"),
    ProblemKind.MISSED: hang_cron,
    ProblemKind.STUCK: result("running"),
    ProblemKind.SLOW: wait_too_long,
    ProblemKind.LOST_RUNS: lose_one_run,
    ProblemKind.CRON_DOWN: seen(without_cron),
    ProblemKind.COMMAND_MISSING: seen(
        replace, cron_faults=[NodeCronReadinessFault("default", "b", CronReadiness.NO_COMMAND)]
    ),
    ProblemKind.DRIFT: lambda cluster: cluster.install("b", [CronEntry("sync", 2)]),
    ProblemKind.CRONTAB: seen(with_finding, "crontab-percent"),
    ProblemKind.USER_REFUSED: seen(with_finding, "crontab-user-refused"),
    ProblemKind.STORAGE: seen(replace, storage_problem=FaultText("the job history cannot be saved")),
    ProblemKind.JOB_LIMIT: seen(replace, limit_warning=FaultText("the job history is nearly full")),
    ProblemKind.INCIDENT: seen(
        replace, incidents=[StallOrClockJumpView("frozen", "2026-01-31T12:00:00Z", 0, 4000, "it stalled")]
    ),
    ProblemKind.NO_JOBS: lambda cluster: cluster.install("abc", []),
    ProblemKind.QUORUM_CHANGE: condition(is_changing_quorum=True),
    ProblemKind.FEATURE_DOWN: condition(failed_features=("metrics",)),
    ProblemKind.SCAN_INCOMPLETE: seen(with_broken_scan),
    ProblemKind.LATE_START: start_late,
    ProblemKind.SECOND_START: start_twice,
    ProblemKind.CONFIG_REFUSED: condition(is_config_refused=True),
    ProblemKind.DISK_FULL: condition(disk_fault="is full"),
    ProblemKind.MOVED: condition(rivals=("x",)),
    ProblemKind.COPY: condition(source="a"),
    ProblemKind.NODE_TWIN: condition(has_namesake=True),
    ProblemKind.OLD_VERSION: seen(replace, unsupported_nodes={"b"}),
    ProblemKind.NO_SPARE: seen(replace, **STOPPED_SPARE),
    ProblemKind.BLOCK_CRASHED: seen(
        replace,
        conditions={
            "a": NodeConditions(crashed_blocks=("default",)),
            "b": NodeConditions(waiting_blocks=("default",)),
        },
    ),
    ProblemKind.SERVICE_DOWN: fail_service_on("a"),
    ProblemKind.SERVICE_MOVED: fail_service_on("b"),
}


def transmitted(verdict: Verdict) -> Verdict:
    """Send a verdict through the agent's route, and decode it."""
    router = Router(())
    register_verdict_route(router.feature("status"), lambda *_: one_step(verdict), lambda: verdict.view, None)
    return read_verdict(json.loads(router.respond(HttpRequest("GET", "/v1/verdict")).body))


def screens(verdict: Verdict) -> dict[str, str]:
    """Return the text of each screen at 80 columns, without its line breaks."""
    report = verdict.report
    data = DashboardData(
        **public_fields(verdict), wall_ms=report.now_ms, jobs=JobStatusReport("a", report.now_ms)
    )
    top = render_header(data, Layout(80, 24))
    top_text = "\n".join("".join(cell.text for cell in line) for line in top)
    header = write_page(data, WebPageQuery()).partition("<header")[2].partition("</header>")[0]
    texts = {
        "health": evaluate_health(verdict)[1],
        "status": render(*terminal_status(verdict, (), None), width=80),
        "doctor": render(*format_report([], ["the agent"], verdict), width=80),
        "top": top_text,
        "page": html.unescape(re.sub("<[^>]*>", " ", re.sub("</?a[^>]*>", "", header))),
    }
    return {name: " ".join(text.split()) for name, text in texts.items()}


def run_until_recovered(cluster: Cluster) -> None:
    """Run until no problem is listed and no alert is open, for at most 70 minutes."""
    for _ in range(14):
        cluster.run(5)
        if not cluster.verdict().report.problems and all(a.is_closed for a in cluster.tables.alerts.values()):
            return
