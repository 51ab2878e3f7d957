"""The decoding of the reports on services, from a registry entry or a local client."""

from contextlib import suppress
from dataclasses import replace

import msgspec

from leader.base.sanitize import printable
from leader.base.validators import require_int, require_names, require_timestamp_ms
from leader.model.services import MAX_SERVICES, ServiceReport

MAX_EXIT_CODE = 255
MAX_LEFTOVER_CHARS = 30


def decode_service_report(values: object) -> ServiceReport:
    """Decode untrusted JSON, ignoring unknown fields; raise ValueError."""
    report = msgspec.convert(values, ServiceReport)
    # The type cannot state these limits, because guards import it and must not load msgspec.
    require_names([report.election, report.name, *filter(None, (report.blocker, report.mark))])
    require_int(report.exit_code or 0, maximum=MAX_EXIT_CODE)
    require_timestamp_ms(report.failed_ms)
    return replace(report, leftover=printable(report.leftover, MAX_LEFTOVER_CHARS))


def decode_service_reports(values: object) -> tuple[ServiceReport, ...] | None:
    """Decode the reports in a node's registry entry, or return None if it has no list of them."""
    if not isinstance(values, list):
        return None
    reports = []
    for value in values[: 2 * MAX_SERVICES]:  # a leader also lists the services that it lacks
        with suppress(ValueError):  # a newer release may have other states
            reports.append(decode_service_report(value))
    return tuple(reports)
