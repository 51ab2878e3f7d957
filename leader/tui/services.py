"""The services as `leader status`, `top` and the page show them."""

from collections.abc import Iterator, Sequence

from leader.model.services import ServiceState, ServiceStatus
from leader.problems.model import list_names
from leader.tui.formatting import cell
from leader.tui.table import StyledText


def service_lines(services: Sequence[ServiceStatus], *, with_election: bool) -> Iterator[StyledText]:
    """Yield a line such as "service worker is running on web1; waiting on web2, web3" for each service."""
    for service in services:
        name = f"{service.name} of {service.election}" if with_election else service.name
        parts = [f"service {name} {_describe_leader(service)}"]
        others = {state: service.nodes_in_state(state) for state in ServiceState}
        parts += (
            f"{_describe_follower(service, state)} on {list_names(nodes)}"
            for state, nodes in others.items()
            if nodes
        )
        yield cell("; ".join(parts), _style(service))


def brief_service(service: ServiceStatus) -> StyledText:
    """Describe a service on its leader, and on other nodes only if it has failed there."""
    failing = service.nodes_in_state(ServiceState.FAILING)
    elsewhere = (
        f", {_describe_follower(service, ServiceState.FAILING)} on {list_names(failing)}" if failing else ""
    )
    return cell(f"{service.name} {_describe_leader(service)}{elsewhere}", _style(service))


def _is_running(service: ServiceStatus) -> bool:
    return service.on_leader is not None and service.on_leader.state is ServiceState.RUNNING


def _style(service: ServiceStatus) -> str:
    return "" if _is_running(service) else "yellow"


def _describe_follower(service: ServiceStatus, state: ServiceState) -> str:
    """Name a follower's state. It starts no service, so its failure dates from when it led."""
    return "failed earlier" if state is ServiceState.FAILING and _is_running(service) else state


def _describe_leader(service: ServiceStatus) -> str:
    if not service.leader:
        return "has no leader"
    if not service.is_leader_reporting:
        return f"may be running on {service.leader}, which reports no services"
    report = service.on_leader
    if report and report.is_ready_to_start:
        return f"has not started yet on {service.leader}"
    if report and report.is_drained:
        return f"is stopped by a drain on {service.leader}"
    exit_code = f" (exit code {report.exit_code})" if report and report.exit_code is not None else ""
    return f"is {report.state if report else ServiceState.ABSENT} on {service.leader}{exit_code}"
