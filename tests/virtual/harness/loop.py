"""An event loop whose clock jumps over idle time, and which runs nothing of a frozen or killed process."""

import asyncio
import contextvars
import math
import random
import selectors
from weakref import WeakValueDictionary

from leader.base.durations import SECOND_NS

CURRENT_PROCESS = contextvars.ContextVar("process", default=None)
"""The process whose code is running. Its tasks and callbacks inherit it. None for the test itself."""


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """The event loop of all machines. `now_ns` counts from the start of the test."""

    def __init__(self, seed: int) -> None:
        self.now_ns = 0
        self.random = random.Random(seed)
        self.processes = {}
        """All processes, by ID."""
        self.sockets = WeakValueDictionary()
        """The processes' sockets, by descriptor."""
        self.errors = []
        """Exceptions that no process handled."""
        self.selector = _IdleSkippingSelector(self)
        super().__init__(self.selector)
        self.set_exception_handler(lambda _loop, report: self._record_error(report))

    def _record_error(self, report) -> None:
        self.fail(report.get("exception") or AssertionError(report["message"]))

    def fail(self, error: BaseException) -> None:
        """Stop at once, so that the test can raise the error. It may be the test's own timeout."""
        self.errors.append(error)
        self.stop()

    def time(self) -> float:
        return self.now_ns / SECOND_NS

    def call_soon(self, callback, *arguments, context=None):
        context = context or contextvars.copy_context()
        call = _ProcessCallback(callback, arguments, context)
        call.handle = super().call_soon(call, context=context)
        return call.handle

    def call_at(self, when, callback, *arguments, context=None):
        context = context or contextvars.copy_context()
        call = _ProcessCallback(callback, arguments, context)
        call.handle = super().call_at(when, call, context=context)
        return call.handle

    # There are no other threads.
    call_soon_threadsafe = call_soon

    def create_task(self, coroutine, **options):
        task = super().create_task(coroutine, **options)
        if process := CURRENT_PROCESS.get():
            process.tasks.add(task)
        return task

    def add_signal_handler(self, number, callback, *arguments) -> None:
        CURRENT_PROCESS.get().handle_signal(number, lambda: callback(*arguments))

    async def sock_connect(self, sock, address) -> None:
        if isinstance(address, tuple):
            await sock.connect_to_server(address)
        else:
            await super().sock_connect(sock, address)


class _ProcessCallback:
    """A callback that is put aside if its process may not run."""

    __slots__ = ("_arguments", "_callback", "context", "handle")

    def __init__(self, callback, arguments, context) -> None:
        self._callback, self._arguments, self.context = callback, arguments, context

    def __call__(self) -> None:
        process = CURRENT_PROCESS.get()
        if process and process.is_suspended:
            process.deferred.append(self)
            return
        handle, self.handle = self.handle, None  # a cycle would keep the garbage collector busy
        # After a freeze, an earlier callback may have cancelled this one.
        if not handle.cancelled():
            self._callback(*self._arguments)


class _IdleSkippingSelector(selectors.SelectSelector):
    """A selector that advances the clock instead of waiting.

    That is correct because nothing works in the background: a send returns only when the Redis server has
    replied, and a real subprocess is waited for at once.
    """

    def __init__(self, loop: VirtualTimeLoop) -> None:
        super().__init__()
        self._loop = loop
        self._owners = {}
        self._active = selectors.DefaultSelector()
        """The descriptors whose events are delivered now."""

    def register(self, fileobj, events, data=None):
        key = super().register(fileobj, events, data)
        self._owners[key.fd] = CURRENT_PROCESS.get()
        if self._is_active(key.fd):
            self._active.register(key.fd, events, key)
        return key

    def unregister(self, fileobj):
        key = super().unregister(fileobj)
        del self._owners[key.fd]
        if key.fd in self._active.get_map():
            self._active.unregister(key.fd)
        return key

    def modify(self, fileobj, events, data=None):
        self.unregister(fileobj)
        return self.register(fileobj, events, data)

    def refresh(self) -> None:
        """Apply a change of a process or link."""
        for key in self.get_map().values():
            was_active = key.fd in self._active.get_map()
            if was_active and not self._is_active(key.fd):
                self._active.unregister(key.fd)
            elif not was_active and self._is_active(key.fd):
                self._active.register(key.fd, key.events, key)

    def _is_active(self, descriptor: int) -> bool:
        owner, sock = self._owners[descriptor], self._loop.sockets.get(descriptor)
        if sock is not None and sock.fileno() == descriptor and (sock.is_cut or sock.is_abandoned):
            return False
        return not (owner and owner.is_suspended)

    def select(self, timeout=None):
        ready = [(key.data, events) for key, events in self._active.select(0)]
        if not ready and timeout != 0:
            assert timeout is not None, "everything waits forever"
            self._loop.now_ns += math.ceil(timeout * SECOND_NS)
        return ready

    def close(self) -> None:
        self._active.close()
        super().close()
