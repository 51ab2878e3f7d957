"""The decoding of the reports on services, from a registry entry, a local client or `/v1/services`."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from leader.base.sanitize import printable
from leader.base.validators import require_int, require_name, require_string, require_timestamp_ms
from leader.model.services import MAX_SERVICES, ServiceReport, ServiceState, ServiceStatus

MAX_EXIT_CODE = 255
MAX_LEFTOVER_CHARS = 30


def decode_service_report(values: Mapping[str, Any]) -> ServiceReport:
    """Decode untrusted JSON, ignoring unknown fields; raise KeyError, TypeError or ValueError."""
    exit_code, blocker = values["exit_code"], require_string(values["blocker"])
    mark = require_string(values.get("mark", ""))
    return ServiceReport(
        require_name(require_string(values["election"])),
        require_name(require_string(values["name"])),
        ServiceState(values["state"]),
        bool(values["is_stable"]),
        None if exit_code is None else require_int(exit_code, maximum=MAX_EXIT_CODE),
        require_timestamp_ms(values["failed_ms"]),
        blocker and require_name(blocker),
        mark and require_name(mark),
        printable(require_string(values.get("leftover", "")), MAX_LEFTOVER_CHARS),
        bool(values.get("is_drained")),
    )


def decode_service_reports(values: object) -> tuple[ServiceReport, ...] | None:
    """Decode the reports in a node's registry entry, or return None if it has no list of them."""
    if not isinstance(values, list):
        return None
    reports = []
    for value in values[: 2 * MAX_SERVICES]:  # a leader also lists the services that it lacks
        with suppress(ValueError, KeyError, TypeError):  # a newer release may have other states
            reports.append(decode_service_report(value))
    return tuple(reports)


def decode_service_status(values: Mapping[str, Any]) -> ServiceStatus:
    """Decode an item of `/v1/services`; raise KeyError, TypeError or ValueError."""
    nodes = {str(node): decode_service_report(report) for node, report in dict(values["nodes"]).items()}
    election, name, leader = (require_string(values[key]) for key in ("election", "name", "leader"))
    return ServiceStatus(election, name, leader, bool(values["is_leader_reporting"]), nodes)
