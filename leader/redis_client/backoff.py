"""Exponential backoff. Jitter keeps the agents of a cluster from retrying at the same moment."""

from random import Random


class Backoff:
    """The delays after consecutive failures. They double from `first_s` to `max_s`."""

    def __init__(self, first_s: float, max_s: float, jitter: Random | None = None) -> None:
        self._jitter = jitter
        self._first_s = self._limit_s = first_s
        self._max_s = max_s

    def next_delay_s(self) -> float:
        """Count a failure, and return the delay. Jitter takes off up to half of it."""
        limit_s, self._limit_s = self._limit_s, min(2 * self._limit_s, self._max_s)
        return self._jitter.uniform(limit_s / 2, limit_s) if self._jitter else limit_s

    def reset(self) -> None:
        """Start again with the shortest delay."""
        self._limit_s = self._first_s
