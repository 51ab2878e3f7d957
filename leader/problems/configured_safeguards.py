"""The safeguards that a configuration file switches off on this machine, for commands that need no agent."""

import os

from leader.config.model import Config
from leader.problems.programs import DEFAULT_PATH, missing_program_error
from leader.problems.safeguard_rules import crash_survival
from leader.problems.safeguards import Safeguard, SafeguardName, SafeguardState, reason_on


def check_configured_safeguards(config: Config) -> list[Safeguard]:
    """Return the safeguards that are off because of the lease or of a missing alert program."""
    safeguards = crash_survival(config.quorum.lease_ms), check_alert_programs(config)
    return [safeguard for safeguard in safeguards if safeguard.state == SafeguardState.OFF]


def check_alert_programs(config: Config) -> Safeguard:
    """Return the alert delivery as off if this machine lacks a program of `on_trouble`."""
    # The agent's search path is unknown here, so a program must be missing from both likely ones.
    path = os.pathsep.join((DEFAULT_PATH, *os.get_exec_path()))
    remedy = "install it, then run there: leader config test-alert"
    reasons = tuple(
        reason_on([config.node.name], f"on_trouble command {number} {error}", remedy)
        for number, command in enumerate(config.jobs.on_trouble, 1)
        if (error := missing_program_error(command, path))
    )
    state = SafeguardState.OFF if reasons else SafeguardState.ON
    return Safeguard(SafeguardName.ALERT_DELIVERY, state, reasons)
