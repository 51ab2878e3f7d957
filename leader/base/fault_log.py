"""Containment of an unexpected exception to the one job or record whose data caused it."""

from collections.abc import Callable
from functools import partial

from leader.base.logs import log

MAX_REMEMBERED_FAULTS = 2000


class _ExceptionSuppressor:
    """A context manager that passes an exception to a callback instead of raising it."""

    def __init__(self, on_error: Callable[[Exception], None]) -> None:
        self._on_error = on_error

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        if not isinstance(error, Exception):  # a cancellation must pass
            return False
        self._on_error(error)
        return True


class FaultLog:
    """Catch exceptions in the work on single items, so that the work on all other items continues.

    All nodes process the same replicated data. An uncaught exception would therefore end every agent.
    """

    def __init__(self, message: str) -> None:
        """`message` describes the consequence of a fault, with `%s` for the item's name."""
        self._message = message
        self._logged: set[tuple[str, type[Exception]]] = set()

    def contain(self, name: str) -> _ExceptionSuppressor:
        """Suppress an exception in a `with` block. Log it with its traceback, once for each item and type."""
        return _ExceptionSuppressor(partial(self._log_once, name))

    def _log_once(self, name: str, error: Exception) -> None:
        fault = name, type(error)
        # Much of the work is repeated at each heartbeat, so logging every failure would flood the log.
        if fault in self._logged:
            return
        if len(self._logged) >= MAX_REMEMBERED_FAULTS:
            self._logged.clear()
        self._logged.add(fault)
        log.error(self._message, name, exc_info=error)
