"""Reports of a service in each of its states."""

from dataclasses import replace

from leader.model.services import ServiceReport, ServiceState

WAITING = ServiceReport("default", "worker", ServiceState.WAITING)
STARTED = replace(WAITING, state=ServiceState.RUNNING)
STABLE = replace(STARTED, is_stable=True)
FAILING = replace(WAITING, state=ServiceState.FAILING, exit_code=3, failed_ms=1000)
