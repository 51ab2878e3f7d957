"""Execution of `[jobs] on_trouble` commands."""

import hashlib
import re
from collections.abc import Mapping

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.messages import AlertMessage
from leader.alerts.notification_policy import COMMAND_TIMEOUT_MS
from leader.base import clock, subprocesses
from leader.base.logs import log

NOTIFICATION_TIMEOUT_S = COMMAND_TIMEOUT_MS // clock.SECOND_MS
URL = re.compile(r"\w+://\S+")
POSSIBLE_SECRET = re.compile(r"[\w+~-]{8,}")
HIDDEN = "***"


def hide_secrets(output: str, command: str) -> str:
    """Hide URLs, and long words of the command's arguments, in an alert command's output.

    Programs often quote their arguments in an error message, and those may hold a token.
    """
    first_word, _, rest = command.strip().partition(" ")
    arguments = command if "=" in first_word else rest  # the command may start by setting a variable
    output = URL.sub(HIDDEN, output)
    for word in sorted(POSSIBLE_SECRET.findall(arguments), key=len, reverse=True):
        output = output.replace(word, HIDDEN)
    return output


class AlertCommandRunner:
    """Run one `[jobs] on_trouble` alert command."""

    def __init__(self, command: str, environment: Mapping[str, str]) -> None:
        self.name = hashlib.blake2b(command.encode(), digest_size=3).hexdigest()
        """The receiver's name in shared records; too short to confirm a guess of a token in the command."""
        self.attempts = DeliveryAttempts()
        self.is_busy = False
        self.command = command
        self._environment = environment

    async def send(self, message: AlertMessage) -> str:
        """Run the alert command once; log and return an error message, or return "" on success."""
        environment = {**self._environment, **message.environment()}
        try:
            result = await subprocesses.run(
                ("/bin/sh", "-c", self.command), NOTIFICATION_TIMEOUT_S, environment, contained=True
            )
        except OSError as cause:
            error, write = f"cannot be started ({cause.strerror})", log.error
        else:
            if result.code == 0:
                return ""
            if result.code is None:
                error, write = f"was killed: it ran longer than {NOTIFICATION_TIMEOUT_S}s", log.error
            else:
                error, write = ": ".join(filter(None, (result.outcome, result.last_line))), log.warning
        fields = {"jobs": len(message.jobs), "bytes": len(message.text.encode())}
        write("the hook %s %s", self.command, error, extra={"fields": fields})
        return error
