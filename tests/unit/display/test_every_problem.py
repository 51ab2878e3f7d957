"""Every kind of problem is named by every screen, the metrics and an alert, and all are calm afterwards.

Real rules and alert engines find the problems in a simulated cluster. A new kind needs an entry in `FAULTS`.
"""

import html
import json
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from leader.agent.counters import AgentEventCounters
from leader.agent.metrics import JobMetricsSnapshot, MetricsSnapshot, register_metrics_route
from leader.agent.status_routes import register_verdict_route
from leader.alerts.messages import build_message
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.snapshot import LeadershipHistoryView, NodePauseView, ServerLeaseView, StallOrClockJumpView
from leader.cli.doctor import format_report
from leader.display.decode import read_verdict
from leader.display.health import evaluate_health
from leader.display.status_screen import piped_status, terminal_status
from leader.display.top.header import DashboardHeaderData, render_header
from leader.display.top.layout import Layout
from leader.display.verdict import verdict_messages
from leader.display.web.model import WebPageData, WebPageQuery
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
from leader.problems.kinds import ProblemKind, properties_of
from leader.problems.model import Problem, ProblemReport
from leader.problems.problem_rules import find_problems
from leader.problems.verdict import PENDING_MESSAGE, Verdict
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
SEVERITIES = re.compile(r"\b(OK|WARNING|CRITICAL|UNKNOWN)\b")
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
    register_verdict_route(router.feature("status"), lambda: one_step(verdict), lambda: verdict.view, None)
    return read_verdict(json.loads(router.respond(HttpRequest("GET", "/v1/verdict")).body))


def screens(verdict: Verdict) -> dict[str, str]:
    """Return the text of each screen at 80 columns, without its line breaks."""
    view, report = verdict.view, verdict.report
    top = render_header(DashboardHeaderData(view, NO_HISTORY, verdict, report.now_ms), Layout(80, 24))
    top_text = "\n".join("".join(cell.text for cell in line) for line in top)
    jobs = JobStatusReport("a", report.now_ms)
    data = WebPageData(
        view, NO_HISTORY, jobs, report, is_pending=verdict.is_pending, reminders=verdict.reminders
    )
    header = write_page(data, WebPageQuery()).partition("<header")[2].partition("</header>")[0]
    texts = {
        "health": evaluate_health(verdict)[1],
        "status": render(*terminal_status(verdict, (), None), width=80),
        "doctor": render(*format_report([], ["the agent"], verdict), width=80),
        "top": top_text,
        "page": html.unescape(re.sub("<[^>]*>", " ", re.sub("</?a[^>]*>", "", header))),
    }
    return {name: " ".join(text.split()) for name, text in texts.items()}


def severities(verdict: Verdict) -> dict[str, str]:
    """Return the first severity that each screen shows."""
    return {name: SEVERITIES.search(text)[0] for name, text in screens(verdict).items()}


def kinds_in_metrics(verdict: Verdict) -> set[str]:
    """Return the kinds for which `leader_problems` is not zero."""
    router, problems = Router(()), verdict.report.problems
    register_metrics_route(
        router.feature("metrics"),
        lambda: one_step(JobMetricsSnapshot((), (), problems, ())),
        lambda _of_jobs: MetricsSnapshot(verdict.view, True, AgentEventCounters(), problems),
    )
    text = router.respond(HttpRequest("GET", "/metrics")).body.decode()
    return set(re.findall(r'^leader_problems\{kind="(.*)"\} [1-9]', text, re.MULTILINE))


def run_until_recovered(cluster: Cluster) -> None:
    """Run until no problem is listed and no alert is open, for at most 70 minutes."""
    for _ in range(14):
        cluster.run(5)
        if not cluster.verdict().report.problems and all(a.is_closed for a in cluster.tables.alerts.values()):
            return


def assert_calm(cluster: Cluster) -> None:
    """Check that no view shows a problem."""
    verdict = cluster.verdict()
    assert set(severities(verdict).values()) == {"OK"}, screens(verdict)["health"]
    assert "Nothing is wrong" in screens(verdict)["doctor"]
    assert kinds_in_metrics(verdict) == set()
    assert [alert for alert in cluster.tables.alerts.values() if not alert.is_closed] == []


def assert_listed(verdict: Verdict, kind: ProblemKind) -> None:
    """Check that all screens and the metrics name the problem of this kind."""
    problem = next(problem for problem in verdict.report.problems if problem.kind == kind)
    texts = screens(verdict)
    message = problem.without_remedy().message.replace(
        "nobody leads default", "nobody leads"
    )  # the only election
    if kind == ProblemKind.NO_MAJORITY:  # screens combine it with the problems of the servers
        message = "no majority"
    elif kind == ProblemKind.SERVER_DOWN:  # screens have tables in place of its note
        message = message.replace(f" ({problem.note})", "")
    elif kind == ProblemKind.SLOW:  # screens give the run's present age
        message = message.partition(" after ")[0]
    assert [name for name, text in texts.items() if message not in text] == []
    remedy = next(each.remedy for each in verdict_messages(verdict) if each.problem.kind == kind)
    assert remedy == problem.remedy
    assert "leader status" not in remedy
    assert remedy in texts["status"]
    assert remedy in texts["page"]
    assert remedy in texts["doctor"] or remedy in ("leader doctor", "run on a: leader doctor")
    assert set(severities(verdict).values()) == {problem.severity.upper()}
    assert "Nothing is wrong" not in texts["doctor"]
    assert kind in kinds_in_metrics(verdict)
    if not problem.job and not problem.properties.is_in_status_tables:
        assert problem.message in render(*piped_status(verdict, (), None), width=None)


@pytest.mark.parametrize("kind", ProblemKind)
def test_problem_is_named_by_every_view_and_leaves_no_trace(kind: ProblemKind) -> None:
    """Events are only sent. A lost run stays listed for ten minutes."""
    cluster = Cluster([SYNC])
    cluster.run(3)
    assert_calm(cluster)

    FAULTS[kind](cluster)
    cluster.run(5 if kind == ProblemKind.LOST_RUNS else 15)
    if properties_of(kind).is_event:
        assert_calm(cluster)
    else:
        assert_listed(cluster.verdict(), kind)
    if kind not in NEVER_ALERTED:
        sent = next(entry for _, entry in cluster.messages if entry.alert.problem.kind == kind)
        assert sent.alert.problem.message in build_message([sent]).text

    cluster.repair()
    run_until_recovered(cluster)
    assert_calm(cluster)


@pytest.mark.parametrize("kind", ProblemKind)
def test_remedy_reaches_the_commands_unchanged(kind: ProblemKind) -> None:
    """The page reads the agent's own problems, and the other screens their JSON."""
    cluster = Cluster([SYNC])
    FAULTS[kind](cluster)
    for problem in find_problems(cluster.state("a")):
        received = Problem.from_verdict_json(json.loads(json.dumps(problem.to_verdict_json())))
        assert (received.message, received.remedy) == (problem.message, problem.remedy)
        assert received.without_remedy().message == problem.without_remedy().message


def test_no_screen_names_a_problem_while_the_verdict_is_pending() -> None:
    """`leader health` must give a result, so it is left out."""
    cluster = Cluster([SYNC])
    FAULTS[ProblemKind.NO_LEADER](cluster)
    texts = screens(transmitted(replace(cluster.verdict(), is_pending=True)))
    del texts["health"]
    for text in texts.values():
        assert (SEVERITIES.search(text)[0], PENDING_MESSAGE in text) == ("UNKNOWN", True)
        assert "nobody leads" not in text
        assert "Nothing is wrong" not in text


def test_every_screen_shows_a_mute_without_changing_its_severity() -> None:
    """A forgotten mute must be noticed."""
    verdict = transmitted(replace(Cluster([SYNC]).verdict(), reminders="alerts are muted for 2h"))
    texts = [*screens(verdict).values(), render(*piped_status(verdict, (), None), width=None)]
    assert all(verdict.reminders in text for text in texts)
    assert set(severities(verdict).values()) == {"OK"}
