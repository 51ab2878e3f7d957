"""The problem of a service or library block that is down on its leader, and the event of a moved service."""

from collections.abc import Iterator
from dataclasses import replace
lazy from string.templatelib import Template

from leader.base.plurals import list_names
from leader.base.sentence import Sentence
from leader.model.cluster_state import ClusterState
from leader.model.services import ServiceMoveBlockReason, ServiceReport, ServiceState, ServiceStatus
from leader.problems.kinds import ProblemKind, properties_of
from leader.problems.model import AlertResolution, Problem

BLOCKERS: dict[str, str] = {
    ServiceMoveBlockReason.OPERATOR: "an operator chose it with `leader step-down --to`",
    ServiceMoveBlockReason.FAILS_WIDELY: "the service fails on three nodes",
    ServiceMoveBlockReason.NO_SUCCESSOR: "no other node is ready to run all services",
    ServiceMoveBlockReason.JOBS: "the nodes that have the service would not start all of its scheduled jobs",
    ServiceMoveBlockReason.GUARD: "a hand-over would stop other work under `leader run` or --stop-on-loss",
    ServiceMoveBlockReason.DRAIN: "a drain is waiting for its work to end",
}


def service_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield a problem for each service that its leader reports as failing or absent."""
    down = [(service, own) for service in state.services if (own := service.on_leader) and own.is_down]
    for service, report in down:
        others = [each.name for each, _ in down if each.election == service.election and each is not service]
        cause, remedy = _explain_outage(report, service.leader)
        advice = ""
        # A leader normally hands over if its service is down, and the blocker is why this one has not.
        if blocker := BLOCKERS.get(report.blocker):  # a newer release may have other reasons
            advice = Sentence(t"{service.leader:node} still leads {service.election} because {blocker}")
        detail = f"also down: {list_names(others)}" if others else ""
        problem = _problem(ProblemKind.SERVICE_DOWN, service, t"is down", cause)
        yield replace(problem, advice=advice, detail=detail, own_remedy=Sentence(remedy))


def _explain_outage(report: ServiceReport, leader: str) -> tuple[Template, Template]:
    """Return why a service is down on its leader, and the remedy."""
    if report.state is ServiceState.ABSENT:
        cause = t"the leader {leader:node} has no `leader run` for it"
        return cause, t"start the service's unit or container on {leader:node}"
    if report.leftover:
        cause = t"a drain stopped it on {leader:node}, but its process {report.leftover} has not ended"
        return cause, t"end process {report.leftover} on {leader:node}"
    if report.is_drained:
        cause = t"a drain on {leader:node} has stopped it, and has not finished"
        return cause, t"wait for the drain, or run on {leader:node}: leader resume"
    return t"it fails on {leader:node}{_describe_exit(report)}", t"read the service's log on {leader:node}"


def crashed_block_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield a problem if a `run_while_leader` block has crashed on its leader, while a copy waits elsewhere.

    Without a waiting copy, it may have been a single command, whose caller has seen it fail.
    """
    for entry in state.view.elections:
        waiting = {*state.conditions_of(node).waiting_blocks for node in state.alive if node != entry.leader}
        if entry.election in waiting and entry.election in state.conditions_of(entry.leader).crashed_blocks:
            fault = t"a program runs nowhere: its run_while_leader block has crashed on {entry.leader:node}"
            yield Problem(
                ProblemKind.BLOCK_CRASHED, Sentence(fault), election=entry.election, node=entry.leader
            )


def service_moves(state: ClusterState) -> list[Problem]:
    """Return the services that failed on another node and work on the leader, the latest failure first.

    A move counts only once the service has run on the leader for a minute. A service that is broken
    everywhere fails on nodes a, b and c in turn. It then causes one alert, that it is down, instead of three.
    """
    moves = []
    for service in filter(_is_stable, state.services):
        if failed := service.nodes_in_state(ServiceState.FAILING):
            node = max(failed, key=lambda node: service.nodes[node].failed_ms)
            report = service.nodes[node]
            cause = t"it failed on {node:node}{_describe_exit(report)}"
            move = _problem(ProblemKind.SERVICE_MOVED, service, t"moved to {service.leader:node}", cause)
            moves.append(replace(move, at_ms=report.failed_ms))
    moves.sort(key=lambda move: -move.at_ms)
    return moves[: properties_of(ProblemKind.SERVICE_MOVED).max_alerts]


def find_service_resolution(state: ClusterState, problem: Problem) -> AlertResolution | None:
    """Return how a service's problem has ended, or None if it may not have.

    A new leader or a restart hides the problem for a while, so only a minute of running is a recovery.
    """
    key = problem.election, problem.subject
    service = next((each for each in state.services if (each.election, each.name) == key), None)
    if service is not None:
        return AlertResolution.RECOVERED if _is_stable(service) else None
    # No node reports the service. But one that is rebooting, or cannot report right now, may still have it.
    is_any_away = any(node not in state.alive for node in state.recently_seen)
    return None if is_any_away or not state.is_service_state_complete else AlertResolution.REMOVED


def _is_stable(service: ServiceStatus) -> bool:
    return service.on_leader is not None and service.on_leader.is_stable


def _describe_exit(report: ServiceReport) -> str:
    return " without starting" if report.exit_code is None else f" with exit code {report.exit_code}"


def _problem(kind: str, service: ServiceStatus, outcome: Template, cause: Template) -> Problem:
    fault, node = Sentence(f"service {service.name} ", outcome), service.leader
    return Problem(
        kind, fault, cause=Sentence(cause), election=service.election, node=node, subject=service.name
    )
