"""The services as `leader status`, `top` and the page show them."""

from collections.abc import Iterator, Sequence

from leader.base.durations import format_duration
from leader.base.sentence import Sentence, join
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.model.services import FAILING_MARK_MS, ServiceState, ServiceStatus


def service_lines(
    services: Sequence[ServiceStatus], names: ShortNames, *, with_election: bool
) -> Iterator[StyledText]:
    """Yield a line such as "service worker is running on web1; waiting on web2, web3" for each service."""
    for service in services:
        name = f"{service.name} of {service.election}" if with_election else service.name
        parts = [f"service {name} " + _describe_leader(service)]
        states = filter(service.nodes_in_state, ServiceState)
        parts += (_describe_followers(service, state) for state in states)
        yield names.cell(join("; ", parts), _style(service))


def brief_service(service: ServiceStatus, names: ShortNames) -> StyledText:
    """Describe a service on its leader, and on other nodes only if it has failed there."""
    failing = service.nodes_in_state(ServiceState.FAILING)
    elsewhere = ", " + _describe_followers(service, ServiceState.FAILING) if failing else ""
    return names.cell(f"{service.name} " + _describe_leader(service) + elsewhere, _style(service))


def _is_running(service: ServiceStatus) -> bool:
    return service.on_leader is not None and service.on_leader.state is ServiceState.RUNNING


def _style(service: ServiceStatus) -> str:
    return "" if _is_running(service) else "yellow"


def _describe_followers(service: ServiceStatus, state: ServiceState) -> str:
    """Name the followers in a state. They start no service, so a failure dates from when they led."""
    nodes = service.nodes_in_state(state)
    if state is ServiceState.FAILING and (_is_running(service) or not service.leader):
        return Sentence(t"failed earlier on {nodes:nodes} (shown for {format_duration(FAILING_MARK_MS)})")
    return Sentence(t"{state} on {nodes:nodes}")


def _describe_leader(service: ServiceStatus) -> str:
    """Continue "service worker" with its state on the leader, such as "is running on web1"."""
    if not service.leader:
        return "has no leader"
    if not service.is_leader_reporting:  # as while its service failover is down
        return Sentence(t"may be running on {service.leader:node}, which reports no services")
    report = service.on_leader  # None if the leader reports other services, but not this one
    # In the next two cases the state may be "failing", which would mislead.
    if report and report.is_ready_to_start:
        return Sentence(t"has not started yet on {service.leader:node}")
    if report and report.is_drained:
        return Sentence(t"is stopped by a drain on {service.leader:node}")
    exit_code = f" (exit code {report.exit_code})" if report and report.exit_code is not None else ""
    state = report.state if report else ServiceState.ABSENT
    return Sentence(t"is {state} on {service.leader:node}{exit_code}")
