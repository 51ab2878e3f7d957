"""How the problems, notes and summaries share the rows of the header of `leader top`."""

from dataclasses import replace

from leader.base.snapshot import StoppedNodeView
from leader.display.top.header import render_header
from leader.display.top.layout import Layout
from leader.model.services import ServiceReport, ServiceState, ServiceStatus
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem, ProblemReport
from tests.unit.display.examples import NO_MAJORITY, large
from tests.unit.display.job_examples import WALL_MS
from tests.unit.display.panel_examples import SERVER_DOWN, THREE, with_nodes
from tests.unit.display.recordings import assert_recorded
from tests.unit.display.web_page import overview_data

WORDS_PER_LINE = 7


def problem(name: str, lines: int = 1, remedy_lines: int = 1, kind=ProblemKind.NODE_TWIN) -> Problem:
    """Return a problem whose message and remedy need this many lines at 80 columns."""
    text, remedy = (
        f"{name}-problem " * WORDS_PER_LINE * lines,
        f"{name}-remedy. " * WORDS_PER_LINE * remedy_lines,
    )
    return Problem(kind, text.strip(), node=name, own_remedy=remedy.strip())


def header(*problems, view=THREE, height=24, jobs=None, **changes):
    """Render the header. With a number of `jobs`, the screen has panels."""
    data = overview_data(view, **{"services": ()} | changes)
    data = replace(data, report=ProblemReport("a", WALL_MS, problems))
    return render_header(data, Layout(80, height, 3, jobs or 0), has_panels=jobs is not None)


def test_problems_share_the_header_as_recorded():
    """The worst problem gets two lines, then its remedy all that it needs, and the second at least one."""
    failed = problem("f", kind=ProblemKind.FAILED)
    cases = {
        "a long problem": header(problem("a", 9)),
        "a long problem, with panels": header(problem("a", 9), jobs=1),
        "a long remedy": header(problem("a", 9, 9)),
        "two long problems": header(problem("a", 9, 9), problem("b", 9)),
        "the second problem gets the rest": header(problem("a"), problem("b", 9)),
        "a low terminal": header(problem("a", 9), height=14),
        "a high terminal": header(problem("a", 9), height=32),
        "panels leave four rows": header(problem("a", 9, 9), problem("b", 9), height=22, jobs=1),
        "problems that do not fit are counted": header(*map(problem, "abcde"), height=32, jobs=1),
        "a failed job comes second only if nothing else does": header(problem("a"), failed, problem("c")),
        "a failed job as the second problem": header(problem("a"), failed),
    }
    assert_recorded("header-problems", cases)


def test_summaries_fill_the_header_as_recorded():
    """With panels, they take no row from the first six jobs."""
    note, elections = "alerts are muted for a long time " * 9, replace(large(9, 3), instances=THREE.instances)
    running = ServiceReport("default", "worker", ServiceState.RUNNING)
    services = [ServiceStatus("default", "worker", "web-1", True, {"web-1": running})]
    observer, silent = {"roles": {"default": "observer"}}, {"seen_ms_ago": 60_000}
    stopped = {"stopped": (StoppedNodeView("web-0", 1000),), "stopped_count": 1}
    outage = overview_data(NO_MAJORITY)
    cases = {
        "healthy": header(services=services),
        "observer and stopped node": header(view=replace(with_nodes({}, observer), **stopped)),
        "no node is ready": header(view=with_nodes(silent)),
        "a server is down": header(view=SERVER_DOWN),
        "nine elections": header(view=elections, height=36),
        "nine elections beside a problem": header(problem("a", 3, 3), view=elections, height=36),
        "a long note": header(reminders=note),
        "a long note in the last row": header(problem("a", 2, 2), reminders=note),
        "panels and six jobs": header(services=services, jobs=6),
        "panels, six jobs and a note": header(services=services, jobs=6, reminders="muted"),
        "panels, one job and a problem": header(problem("a", 2, 2), services=services, jobs=1),
        "panels, one job and a longer problem": header(problem("a", 3, 2), services=services, jobs=1),
        "no majority": render_header(outage, Layout(80, 48)),
        "no majority, without room for the causes": render_header(outage, Layout(80, 24)),
    }
    assert_recorded("header-summaries", cases)
