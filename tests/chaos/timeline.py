"""The event log of the lab and the nemesis, for diagnosing failures."""

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from leader.base.clock import now_ns
from tests.chaos.history import NS_PER_S, FaultInterval, RecoveryPeriod, ServiceRecovery


class Timeline:
    """A log file with elapsed times, plus the fault intervals and recovery periods for the checker."""

    def __init__(self, file: Path) -> None:
        self.begin = now_ns()
        self.faults: list[FaultInterval] = []
        self.recoveries: list[RecoveryPeriod] = []
        self.service_recoveries: list[ServiceRecovery] = []
        self._file = file
        self._lock = threading.Lock()

    def log(self, line: str) -> None:
        """Append a timestamped line."""
        seconds = (now_ns() - self.begin) / NS_PER_S
        with self._lock, self._file.open("a") as file:
            file.write(f"{seconds:9.3f}  {line}\n")

    @contextmanager
    def record_fault(self, kind: str, touches: Sequence[str], forgets: Sequence[int]) -> Iterator[None]:
        """Record the block as a fault interval."""
        begin, whom = now_ns(), " ".join(touches)
        self.log(f"{kind}: {whom}, begins")
        try:
            yield
        finally:
            self.faults.append(FaultInterval(kind, begin, now_ns(), tuple(touches), tuple(forgets)))
            self.log(f"{kind}: {whom}, is over")
