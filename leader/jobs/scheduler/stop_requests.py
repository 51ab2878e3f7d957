"""Count how often the scheduler was asked to stop. The first request lets the jobs finish, the second not.

The obvious rule is to count the signals. But if a platform signals all processes, the scheduler gets that
request twice: directly, and from the init process. So the two paths are counted apart, and the higher count
applies. Two signals to process 1 are then still two requests, however close together.

Only our own init marks its copies. That of another init, such as tini, is recognized by its short delay.
"""

from collections import Counter
from collections.abc import Iterable

from leader.base.durations import MILLISECOND_NS
from leader.base.replica import FORWARDED_AS, STOP_SIGNALS

MAX_COPY_DELAY_NS = 200 * MILLISECOND_NS


class StopRequests:
    """The requests to stop that the scheduler has received."""

    def __init__(self) -> None:
        self._received = Counter[int]()
        self._is_copy_until_ns: dict[int, int] = {}

    def add(self, numbers: Iterable[int], now_ns: int) -> None:
        """Note signals of any kind that have just arrived."""
        for number in numbers:
            if number in STOP_SIGNALS and now_ns < self._is_copy_until_ns.get(number, 0):
                continue
            self._is_copy_until_ns[number] = now_ns + MAX_COPY_DELAY_NS
            self._received[number] += 1

    @property
    def count(self) -> int:
        """The number of requests so far."""
        return sum(max(self._received[direct], self._received[copy]) for direct, copy in FORWARDED_AS.items())
