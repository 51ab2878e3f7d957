"""The warning about a state file that cannot be saved."""

from leader.base.logs import log


class SaveFailureLog:
    """Logs one warning for each series of failed writes, because a full disk fails every retry too."""

    def __init__(self, subject: str) -> None:
        """`subject` names the file in the warning."""
        self._subject = subject
        self._is_failing = False

    def on_failure(self, error: OSError) -> None:
        """Log the error, unless the previous write failed too."""
        if not self._is_failing:
            log.warning(
                "%s cannot be saved (%s): free up space, or make it writable", self._subject, error.strerror
            )
        self._is_failing = True

    def on_success(self) -> None:
        """Note a successful write, so that the next failure is logged."""
        self._is_failing = False
