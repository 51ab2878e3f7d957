"""Execution of `[jobs] on_trouble` commands."""

from collections.abc import Mapping, Sequence

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.messages import AlertMessage
from leader.alerts.notification_policy import Notification
from leader.alerts.senders import COMMAND_TIMEOUT_MS
from leader.base import subprocesses
from leader.base.digests import blake2b_digest
from leader.base.durations import SECOND_MS
from leader.base.logs import log
from leader.config.redaction import redact_command, redact_urls
from leader.model.faults import NO_FAULT, FaultText

COMMAND_TIMEOUT_S = COMMAND_TIMEOUT_MS // SECOND_MS
NOT_FOUND_EXIT_CODE = 127


class AlertCommandRunner:
    """Run one `[jobs] on_trouble` alert command."""

    def __init__(self, command: str, environment: Mapping[str, str]) -> None:
        self.name = blake2b_digest(command.encode(), 3).hex()
        """The receiver's name in shared records; too short to confirm a guess of a token in the command."""
        self.attempts = DeliveryAttempts()
        self.is_busy = False
        self.due: Sequence[Notification] = ()
        """The notifications that were due at the last check."""
        self._command = command
        self._environment = environment

    async def send(self, message: AlertMessage) -> FaultText:
        """Run the alert command once, and log and return any error.

        The error's `cause` is the command's output, which may quote a token.
        """
        environment = {**self._environment, **message.environment()}
        try:
            result = await subprocesses.run(
                ("/bin/sh", "-c", self._command), COMMAND_TIMEOUT_S, environment, contained=True
            )
        except OSError as cause:
            error, write = FaultText(f"cannot be started ({cause.strerror})"), log.error
        else:
            if result.code == 0:
                return NO_FAULT
            if result.code is None:
                error, write = FaultText(f"timed out after {COMMAND_TIMEOUT_S}s"), log.error
            else:
                hint = ", so a program is missing" if result.code == NOT_FOUND_EXIT_CODE else ""
                error, write = FaultText(result.outcome + hint, redact_urls(result.last_line)), log.warning
        fields = {"jobs": len(message.jobs), "bytes": len(message.text.encode())}
        write("the hook %s %s", redact_command(self._command), error, extra={"fields": fields})
        return error
