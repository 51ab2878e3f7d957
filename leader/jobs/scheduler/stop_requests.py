"""Count how often the scheduler was asked to stop. The first request lets the jobs finish, the second not.

One request can arrive as two signals. If a platform sends SIGTERM to all processes of the container, the
scheduler gets it directly, and again from the init process. Counting both would stop the jobs at the first
request. So direct and forwarded signals are counted separately, and the higher count applies. Two signals to
process 1 are then still two requests, however close together.

Only our own init process forwards a signal under another number (`FORWARDED_AS`). Another init, such as tini,
forwards the same signal, so a repetition within `MAX_COPY_DELAY_NS` is ignored as a copy.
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
