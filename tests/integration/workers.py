"""Thread and asyncio workers that run while their node leads, and record the outcome."""

import asyncio
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from leader.api.async_client import AsyncClient
from leader.api.client import Client
from leader.base.clock import now_ns
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, until

POLL_S = 0.005


class Worker(ABC):
    """Works until it is notified to stop or, if `stubborn`, until the test then releases it."""

    def __init__(self, socket: Path, *, stubborn: bool, grace: float | None) -> None:
        self.term = 0
        self.deadline_s = 0.0
        """The lease deadline at the time of the notification."""
        self.told_s = 0.0
        self.left_s = 0.0
        self.error: BaseException | None = None
        self.reasons: list[str] = []
        """The arguments passed to `on_loss`."""
        self.began, self.told = threading.Event(), threading.Event()
        self.may_end, self.may_leave = threading.Event(), threading.Event()
        self._socket = socket
        self._stubborn = stubborn
        self._grace = grace
        self._thread = threading.Thread(target=self._run)

    @property
    def works(self) -> bool:
        """Whether the worker is inside its `run_while_leader` block."""
        return self.began.is_set() and not self.left_s

    def start(self) -> None:
        """Start the worker, and wait until it leads."""
        self._thread.start()
        until(self.began.is_set, "the work has begun")

    def end(self) -> None:
        """Stop the worker in any state."""
        self.may_end.set()
        self.may_leave.set()
        self._thread.join(WAIT_TIMEOUT_S)
        assert not self._thread.is_alive()

    def lost_in_time(self) -> bool:
        """Wait for the loss notification, and return whether it arrived before the lease deadline."""
        until(self.told.is_set, "the worker is notified of the loss")
        return self.told_s < self.deadline_s

    def _run(self) -> None:
        try:
            self._work()
        except BaseException as error:  # noqa: BLE001 - the test inspects the error
            self.error = error

    @abstractmethod
    def _work(self) -> None: ...

    def _is_told(self, deadline_s: float) -> None:
        self.told_s, self.deadline_s = seconds(), deadline_s
        self.told.set()


class ThreadWorker(Worker):
    """A worker that uses `Client`."""

    def _work(self) -> None:
        client = Client(self._socket, WAIT_TIMEOUT_S)
        with client.run_while_leader(grace=self._grace, on_loss=self.reasons.append) as lead:
            self.term = lead.term
            self.began.set()
            while not lead.lost.is_set() and not self.may_end.wait(POLL_S):
                pass
            if lead.lost.is_set():
                self._is_told(lead.deadline)
                self.may_leave.wait(WAIT_TIMEOUT_S if self._stubborn else 0)
            self.left_s = seconds()


class TaskWorker(Worker):
    """A worker that uses `AsyncClient`."""

    def _work(self) -> None:
        asyncio.run(self._task())

    async def _task(self) -> None:
        client = AsyncClient(self._socket, WAIT_TIMEOUT_S)
        async with client.run_while_leader(grace=self._grace) as lead:
            self.term = lead.term
            self.began.set()
            try:
                while not self.may_end.is_set():  # noqa: ASYNC110 - it is set by another thread
                    await asyncio.sleep(POLL_S)
            except asyncio.CancelledError:
                self._is_told(lead.deadline)
                while self._stubborn and not self.may_leave.is_set():  # noqa: ASYNC110 - likewise
                    await asyncio.sleep(POLL_S)
                raise
            finally:
                self.left_s = seconds()


KINDS: dict[str, type[Worker]] = {"thread": ThreadWorker, "task": TaskWorker}


@contextmanager
def working(
    kind: type[Worker], socket: Path, *, stubborn: bool = False, grace: float | None = None
) -> Iterator[Worker]:
    """Yield a started worker, and always stop it afterwards."""
    worker = kind(socket, stubborn=stubborn, grace=grace)
    try:
        worker.start()
        yield worker
    finally:
        worker.end()


def seconds() -> float:
    """Return the current time in seconds, on the clock that deadlines use."""
    return now_ns() / NS_PER_S
