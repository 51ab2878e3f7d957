"""The problem of a service or library block that is down on its leader, and the event of a moved service."""

from collections.abc import Iterator
from dataclasses import replace

from leader.base.plurals import list_names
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
        remedy = f"read the service's log on {service.leader}"
        if report.state is ServiceState.ABSENT:
            cause = f"the leader {service.leader} has no `leader run` for it"
            remedy = f"start the service's unit or container on {service.leader}"
        elif report.leftover:
            cause = f"a drain stopped it on {service.leader}, but its process {report.leftover} has not ended"
            remedy = f"end process {report.leftover} on {service.leader}"
        elif report.is_drained:
            cause = f"a drain on {service.leader} has stopped it, and has not finished"
            remedy = f"wait for the drain, or run on {service.leader}: leader resume"
        else:
            cause = f"it fails on {service.leader}{_describe_exit(report)}"
        advice = ""
        if report.blocker in BLOCKERS:  # a newer release may have other reasons
            advice = f"{service.leader} still leads {service.election} because {BLOCKERS[report.blocker]}"
        detail = f"also down: {list_names(others)}" if others else ""
        yield replace(
            _problem(ProblemKind.SERVICE_DOWN, service, "is down", cause),
            advice=advice,
            detail=detail,
            own_remedy=remedy,
        )


def crashed_block_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield a problem if a `run_while_leader` block has crashed on its leader, while a copy waits elsewhere.

    Without a waiting copy, it may have been a single command, whose caller has seen it fail.
    """
    for entry in state.view.elections:
        waiting = {*state.conditions_of(node).waiting_blocks for node in state.alive if node != entry.leader}
        if entry.election in waiting and entry.election in state.conditions_of(entry.leader).crashed_blocks:
            fault = f"a program runs nowhere: its run_while_leader block has crashed on {entry.leader}"
            yield Problem(ProblemKind.BLOCK_CRASHED, fault, election=entry.election, node=entry.leader)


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
            cause = f"it failed on {node}{_describe_exit(report)}"
            move = _problem(ProblemKind.SERVICE_MOVED, service, f"moved to {service.leader}", cause)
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
    # A node that is rebooting, or that cannot report its services right now, may still have it.
    is_any_away = any(node not in state.alive for node in state.recently_seen)
    return None if is_any_away or not state.is_service_state_complete else AlertResolution.REMOVED


def _is_stable(service: ServiceStatus) -> bool:
    return service.on_leader is not None and service.on_leader.is_stable


def _describe_exit(report: ServiceReport) -> str:
    return " without starting" if report.exit_code is None else f" with exit code {report.exit_code}"


def _problem(kind: str, service: ServiceStatus, outcome: str, cause: str) -> Problem:
    fault = f"service {service.name} {outcome}"
    return Problem(
        kind, fault, cause=cause, election=service.election, node=service.leader, subject=service.name
    )
