"""The warning about a state file that cannot be saved."""

import errno

import pytest

from leader.base.state_file import SaveFailureLog


def test_each_series_of_failed_writes_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    """A successful write ends a series."""
    failures = SaveFailureLog("state.json")
    for reason in ("disk full", "quota exceeded"):
        failures.on_failure(OSError(errno.ENOSPC, reason))
        failures.on_failure(OSError(errno.ENOSPC, "failed retry"))
        failures.on_success()
    assert [message.partition(":")[0] for message in caplog.messages] == [
        "state.json cannot be saved (disk full)",
        "state.json cannot be saved (quota exceeded)",
    ]
