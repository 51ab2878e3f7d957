"""Every kind of problem is named by every screen, the metrics and an alert, and all are calm afterwards.

Real rules and alert engines find the problems in a simulated cluster. A new kind needs an entry in `FAULTS`.
"""

import json
import re
from dataclasses import replace

import pytest

from leader.agent.counters import AgentEventCounters
from leader.agent.metrics import JobMetricsSnapshot, MetricsSnapshot, register_metrics_route
from leader.alerts.messages import build_message
from leader.base.documents import internal_fields
from leader.base.sentence import parts_of
from leader.display.decode import read_problem
from leader.display.status_screen import piped_status
from leader.display.verdict import verdict_messages
from leader.http_server.http import HttpRequest
from leader.http_server.router import Router
from leader.problems.kinds import ProblemKind, properties_of
from leader.problems.problem_rules import find_problems
from leader.problems.verdict import PENDING_MESSAGE, Verdict
from tests.unit.api.fake_components import one_step
from tests.unit.display.problem_faults import (
    FAULTS,
    NEVER_ALERTED,
    SYNC,
    Cluster,
    run_until_recovered,
    screens,
    transmitted,
)
from tests.unit.display.rendering import render

SEVERITIES = re.compile(r"\b(OK|WARNING|CRITICAL|UNKNOWN)\b")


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
        received = read_problem(json.loads(json.dumps(problem, default=internal_fields)))
        assert received == problem
        assert parts_of(received.message + received.remedy) == parts_of(problem.message + problem.remedy)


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
