"""Execution of `[jobs] on_trouble` commands."""

from collections.abc import Mapping

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.messages import AlertMessage
from leader.alerts.notification_policy import COMMAND_TIMEOUT_MS
from leader.base import subprocesses
from leader.base.digests import blake2b_digest
from leader.base.durations import SECOND_MS
from leader.base.logs import log

NOTIFICATION_TIMEOUT_S = COMMAND_TIMEOUT_MS // SECOND_MS
OUTPUT_SEPARATOR = ": "
NOT_FOUND_ERROR = "exited with 127"


def without_output(error: str) -> str:
    """Return an error of `AlertCommandRunner.send` without the command's output, which may quote a token."""
    error = error.partition(OUTPUT_SEPARATOR)[0]
    return f"{error}, so a program is missing" if error == NOT_FOUND_ERROR else error


class AlertCommandRunner:
    """Run one `[jobs] on_trouble` alert command."""

    def __init__(self, command: str, environment: Mapping[str, str]) -> None:
        self.name = blake2b_digest(command.encode(), 3).hex()
        """The receiver's name in shared records; too short to confirm a guess of a token in the command."""
        self.attempts = DeliveryAttempts()
        self.is_busy = False
        self._command = command
        self._environment = environment

    async def send(self, message: AlertMessage) -> str:
        """Run the alert command once; log and return an error message, or return "" on success."""
        environment = {**self._environment, **message.environment()}
        try:
            result = await subprocesses.run(
                ("/bin/sh", "-c", self._command), NOTIFICATION_TIMEOUT_S, environment, contained=True
            )
        except OSError as cause:
            error, write = f"cannot be started ({cause.strerror})", log.error
        else:
            if result.code == 0:
                return ""
            if result.code is None:
                error, write = f"timed out after {NOTIFICATION_TIMEOUT_S}s", log.error
            else:
                error, write = (
                    OUTPUT_SEPARATOR.join(filter(None, (result.outcome, result.last_line))),
                    log.warning,
                )
        fields = {"jobs": len(message.jobs), "bytes": len(message.text.encode())}
        write("the hook %s %s", self._command, error, extra={"fields": fields})
        return error
