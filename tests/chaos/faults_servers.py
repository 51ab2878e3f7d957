"""Faults of a running server: suspension, pauses, busy scripts, resource limits and wall clock errors."""

import os
import signal
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

from tests.chaos.kinds import FaultTarget, ServerEffect, ServerScope, TargetType, kind
from tests.chaos.servers import Server
from tests.support.polling import until

SPIN = "local i = 0 while true do i = i + 1 end"
BUSY_AFTER_MS = "50"
PAUSES_MS = ("100", "300", "900", "1100", "2000", "3000")
MINUTE_MS = "60000"
CLOCK_STEPS_S = (0.5, 5.0, 60.0, 3600.0, 86400.0)
SKEWS = (-0.09, -0.02, 0.02, 0.09)
"""Drift rates of a wall clock; positive is fast."""
SKEW_STEP_S = 0.02


@kind("server stopped", TargetType.SERVER)
def stopped(target: FaultTarget) -> Iterator[None]:
    """Suspend the servers for less or more than a lease; queued commands run after SIGCONT."""
    for server in target.servers:
        os.kill(server.pid, signal.SIGSTOP)
    yield
    for server in target.servers:
        os.kill(server.pid, signal.SIGCONT)


@kind("server paused", TargetType.SERVER)
def paused(target: FaultTarget) -> Iterator[None]:
    """Defer all commands with CLIENT PAUSE and wait for it to expire, since no command can end it."""
    for server in target.servers:
        server.ask("CLIENT", "PAUSE", target.random.choice(PAUSES_MS))
    yield
    for server in target.servers:
        until(partial(server.ask, "PING"), f"{server} goes on")


@kind("server's writes paused", TargetType.SERVER)
def writes_paused(target: FaultTarget) -> Iterator[None]:
    """Pause writes with CLIENT PAUSE, which blocks scripts but not reads."""
    for server in target.servers:
        server.ask("CLIENT", "PAUSE", MINUTE_MS, "WRITE")
    yield
    for server in target.servers:
        server.ask("CLIENT", "UNPAUSE")


@kind("server busy", TargetType.SERVER)
def busy(target: FaultTarget) -> Iterator[None]:
    """Run an endless script from another client, then kill it."""
    with ExitStack() as stack:
        for server in target.servers:
            server.ask("CONFIG", "SET", "lua-time-limit", BUSY_AFTER_MS)
            stack.enter_context(server.connect()).send("EVAL", SPIN, "0")
        yield
        for server in target.servers:
            until(partial(has_killed, server), "the script is killed")


def has_killed(server: Server) -> bool:
    """Kill any running script and return whether the server was already idle."""
    return b"NOTBUSY" in server.ask("SCRIPT", "KILL")


@kind("server out of connections", TargetType.SERVER)
def out_of_connections(target: FaultTarget) -> Iterator[None]:
    """Refuse new connections and force all agents to reconnect."""
    with ExitStack() as stack:
        connections = [stack.enter_context(server.connect()) for server in target.servers]
        for connection in connections:
            connection.ask("CONFIG", "SET", "maxclients", "1")
        for node in target.lab.nodes.values():
            node.order(at=target.numbers, cut=True)
        yield
        for connection in connections:
            connection.ask("CONFIG", "SET", "maxclients", "10000")


@kind("server's disk full", TargetType.SERVER)
def disk_full(target: FaultTarget) -> Iterator[None]:
    """Fill the servers' disks, so that saving fails and they reject writes."""
    for server in target.servers:
        server.fill_disk()
        server.ask("CONFIG", "SET", "save", "3600 1")
        server.ask("BGSAVE")
        until(partial(cannot_save, server), "it cannot save")
    yield
    for server in target.servers:
        server.free_disk()
        server.ask("CONFIG", "SET", "save", "")


def cannot_save(server: Server) -> bool:
    """Return whether the last background save failed."""
    return b"last_bgsave_status:err" in server.ask("INFO", "persistence")


@kind("clock ahead", TargetType.SERVER, ServerEffect.AHEAD, share=ServerScope.ONE, needs_clock=True)
def ahead(target: FaultTarget) -> Iterator[None]:
    """Set one server's wall clock ahead by a random amount."""
    (server,) = target.servers
    server.program.clock.set_ahead(target.random.choice(CLOCK_STEPS_S))
    yield
    server.program.clock.set_ahead(0)


@kind("clocks stepped", TargetType.SERVER, ServerEffect.LIES, needs_clock=True)
def clocks_stepped(target: FaultTarget) -> Iterator[None]:
    """Step each server's wall clock by a different random amount, then restore it."""
    for server in target.servers:
        server.program.clock.set_ahead(target.random.choice(CLOCK_STEPS_S) * target.random.choice((-1, 1)))
    yield
    for server in target.servers:
        server.program.clock.set_ahead(0)


@kind("clocks skewed", TargetType.SERVER, ServerEffect.LIES, needs_clock=True)
def clocks_skewed(target: FaultTarget) -> Iterator[None]:
    """Make each server's wall clock drift at a random rate, then restore it."""
    over = threading.Event()
    rates = [target.random.choice(SKEWS) for _ in target.servers]

    def turn() -> None:
        steps = 0
        while not over.wait(SKEW_STEP_S):
            steps += 1
            for server, rate in zip(target.servers, rates, strict=True):
                server.program.clock.set_ahead(steps * SKEW_STEP_S * rate)

    turning = threading.Thread(target=turn)
    turning.start()
    yield
    over.set()
    turning.join()
    for server in target.servers:
        server.program.clock.set_ahead(0)
