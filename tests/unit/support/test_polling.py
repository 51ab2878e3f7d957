"""Polling tolerates state that is not there yet, and explains a timeout."""

import time

import pytest

from tests.support.polling import eventually, until


def test_until_polls_again_after_a_failed_lookup() -> None:
    """The entry appears at the third poll."""
    snapshots = iter([[], [], ["b"]])
    assert until(lambda: next(name for name in next(snapshots) if name == "b"), "b is listed") == "b"


def test_until_reports_the_last_error_at_the_deadline() -> None:
    """The error is also the cause, so its traceback is shown."""
    with pytest.raises(AssertionError, match=r"b is listed; last error: KeyError\('b'\)") as raised:
        until(lambda: {}["b"], "b is listed", within_s=0.05)
    assert isinstance(raised.value.__cause__, KeyError)


@pytest.mark.parametrize("error", [AssertionError, TypeError])
def test_until_does_not_retry_a_failed_assertion_or_a_bug(error: type[Exception]) -> None:
    """A second poll would succeed, and hide the error."""
    errors = [error("first poll")]

    def condition() -> bool:
        if errors:
            raise errors.pop()
        return True

    with pytest.raises(error, match="first poll"):
        until(condition, "the condition holds")


def test_until_polls_again_after_a_stall_past_the_deadline() -> None:
    """The stalled poll's result is from before the deadline."""
    results = iter([False, True])

    def stalling_condition() -> bool:
        result = next(results)
        if not result:
            time.sleep(0.6)
        return result

    assert until(stalling_condition, "the condition holds", within_s=0.5)


async def test_eventually_reports_the_last_error_at_the_deadline() -> None:
    """It waits by the same rules as `until`."""
    with pytest.raises(AssertionError, match="last error: KeyError"):
        await eventually(lambda: {}["b"], within_s=0.05)
