"""A crontab line as the scanner reports it."""

from dataclasses import replace

from leader.jobs.crontab.inventory_lines import inventory_lines
from leader.model.schedule import UTC
from tests.unit.jobs.crontab.parsed_lines import HOST, parse_command

PLAIN, ONCE = "leader is-leader && ", "SHELL=/usr/bin/leader-once"


def scanned(command: str, settings: str = ""):
    """Return a root's line as the scanner reports it."""
    crontab, line = parse_command(command, settings, replace(HOST, socket="/run/leader/leader.sock"))
    ((_, guarded),) = inventory_lines(crontab, line, UTC)
    return guarded
