"""The agent process: locks, sockets, signals and reload.

SIGTERM or SIGINT hands over and exits; a second one exits immediately. SIGHUP validates the configuration
and re-executes, keeping the sockets and locks and releasing no lease: the new process resumes the old one's
leaderships (rule R5).
"""

import asyncio
import gc
import logging
import os
import signal
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from leader import __version__
from leader.agent import runtime_files
from leader.agent.agent import Agent
from leader.agent.descriptors import open_files, raise_limit, restore_limit, shared_out
from leader.agent.logs import log
from leader.agent.runtime_files import Held, Places, Upkeep
from leader.agent.shutdown import Leaving
from leader.agent.store import directory_id
from leader.agent.systemd import ServiceManager
from leader.config.model import Config
from leader.errors import ConfigurationError, LeaderError, Refused
from leader.files import Lock
from leader.instances.instance import Instance
from leader.protocol.events import NS_PER_MS
from leader.server.binding import Door, bind_socket, remove_socket
from leader.server.server import Server

INHERITED = "LEADER_INHERITED"
"""Lists the descriptors inherited at a reload: the socket, then the locks of `AgentPaths.locked`."""

INHERITED_DOOR = "LEADER_INHERITED_TCP"
"""Holds the TCP socket inherited at a reload, if any, and its address."""

LONGEST_LOOK_UP_S = 5.0
SWITCH_S = 0.0001
WITHOUT_WATCHDOG_S = 5.0
"""How often to notify systemd during shutdown if its watchdog is disabled."""
MORE_TIME_US = 30_000_000
"""The timeout extension requested while waiting for hooks and jobs. Source: sd_notify(3)."""
SIGNALS = frozenset({signal.SIGTERM, signal.SIGINT, signal.SIGHUP})
"""The signals that the agent handles. During a reload they stay pending for the new process."""

UPKEEP_NS = 5_000_000_000
"""How often to check that the socket still exists."""


class Service:
    """Run an agent in this process. `reload` rereads the configuration; None disables reloading."""

    def __init__(
        self,
        config: Config,
        places: Places,
        make_instances: Callable[[Config], list[Instance]],
        reload: Callable[[], Config] | None,
    ) -> None:
        self._config = config
        self._places = places
        self._make_instances = make_instances
        self._reload = reload
        self._manager = ServiceManager()
        self._next_door = Door()
        self._leaving: Leaving | None = None
        self._left_over: set[signal.Signals] = set()
        self._succession: asyncio.Task[None] | None = None
        """The task that waits for a successor before a quorum change."""

    def run(self) -> int:
        """Run until stopped; return the exit code.

        Raises:
            LeaderError: the agent cannot start, or must not go on.
        """
        try:
            held = self._hold()
        except Refused as error:
            raise ConfigurationError(str(error)) from error
        try:
            raise_limit()
            asyncio.run(self._serve(held))
            if self._leaving is not None and self._leaving.is_followed:
                self._take_own_place(held)
            remove_socket(self._places.socket)
        except BaseExceptionGroup as group:
            raise _told(group) from group
        finally:
            held.release()
        return 0

    def _hold(self) -> Held:
        inherited = os.environ.pop(INHERITED, "")
        directories = self._places.directories
        if inherited:
            listening, *descriptors = (int(descriptor) for descriptor in inherited.split(","))
            os.set_inheritable(listening, False)
            pairs = zip(self._places.locked, descriptors, strict=True)
            locks = tuple(Lock.inherited(*pair) for pair in pairs)
            runtime_files.renew(self._places.socket, self._config.api)
            return Held(socket.socket(fileno=listening), self._inherited_door(), locks, is_inherited=True)
        self._places.make()
        if directories.runtime.samefile(directories.state):
            raise ConfigurationError(
                f"{directories.state} is the directory for both runtime and state: name another one for one "
                "of them with LEADER_RUNTIME_DIR or LEADER_STATE_DIR"
            )
        locks = tuple(Lock(place) for place in self._places.locked)
        door = Door.opened(self._config.api.listen)
        api = self._config.api
        return Held(bind_socket(self._places.socket, api.socket_mode, api.group), door, locks)

    def _inherited_door(self) -> Door:
        """Return the inherited TCP listener, rebound if the configured address has changed.

        If the new address is unavailable, keep the old one.
        """
        door = Door.inherited(os.environ.pop(INHERITED_DOOR, ""))
        try:
            wanted = door.moved(self._config.api.listen, self._resolver_patience_s)
        except ConfigurationError as error:
            log.error("the agent keeps its old address: %s", error)
            return door
        if wanted is not door:
            door.close()
        return wanted

    @property
    def _resolver_patience_s(self) -> float:
        """The DNS timeout during a reload, short because the lookup blocks renewals and requests."""
        return min(self._config.quorum.held_lease_ms / 10_000, LONGEST_LOOK_UP_S)

    async def _serve(self, held: Held) -> None:
        agent = Agent(
            self._config, self._places.directories, self._places.socket, self._make_instances(self._config)
        )
        limits, remote_limits = shared_out(open_files(), len(agent.lanes))
        server = Server(agent.answers, limits)
        self._on_signals(agent, held)
        make_prompt()
        runtime_files.warn_of_closed(self._places.socket, self._config.api)
        log.info(
            "agent starts",
            extra={
                "fields": {
                    "node": self._config.node.name,
                    "cluster": self._config.cluster,
                    "version": __version__,
                    "socket": self._places.socket,
                    **({"listen": held.door.address} if held.door.address else {}),
                    "instances": len(agent.lanes),
                }
            },
        )
        server.serve(held.listening)
        if held.door.listening is not None:
            server.serve_remotely(held.door.listening, remote_limits)
        self._manager.tell(
            "READY=1", f"STATUS=node {self._config.node.name} of cluster {self._config.cluster}"
        )
        beside = [asyncio.create_task(work) for work in (self._watch(agent), self._keep(agent, held, server))]
        try:
            await agent.run(server.see_off, goes_on=held.is_inherited)
        finally:
            for task in beside:
                task.cancel()
            await asyncio.gather(*beside, return_exceptions=True)
            await server.close()
        if is_followed := self._leaving is not None and self._leaving.is_followed:
            await _keep_signals()
        log.info("agent re-executes" if is_followed else "agent stopped")

    async def _watch(self, agent: Agent) -> None:
        """Ping systemd's watchdog while the agent is live, and extend the timeout during shutdown."""
        watched_s = self._manager.watchdog_seconds()
        while True:
            if agent.answers.alive():
                if watched_s is not None:
                    self._manager.tell("WATCHDOG=1")
                if self._leaving is not None and not self._leaving.is_followed:
                    self._manager.tell(f"EXTEND_TIMEOUT_USEC={MORE_TIME_US}")
            await agent.beats.next(int((watched_s or WITHOUT_WATCHDOG_S) * 1e9))

    async def _keep(self, agent: Agent, held: Held, server: Server) -> None:
        """Recreate the socket and directories whenever they are deleted, and log it."""
        upkeep = Upkeep(self._places, held, self._config.api)
        told = ""
        while True:
            await agent.beats.next(UPKEEP_NS)
            if not upkeep.is_due():
                continue
            before = held.listening
            try:
                upkeep.mend()
                agent.conductor.file_again(directory_id(self._places.directories.runtime))
            except (LeaderError, OSError) as error:
                if str(error) != told:
                    log.error("%s or its directory cannot be recreated: %s", self._places.socket, error)
                told = str(error)
                continue
            if held.listening is not before:
                server.serve(held.listening)
            log.warning("%s or its directory was removed and has been recreated", self._places.socket)

    # Signals.

    def _on_signals(self, agent: Agent, held: Held) -> None:
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._stop, agent, number)
        loop.add_signal_handler(signal.SIGHUP, self._restart, agent, held)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)

    def _stop(self, agent: Agent, number: signal.Signals) -> None:
        is_second = self._leaving is not None and not self._leaving.is_followed
        if is_second or self._left_over & {signal.SIGTERM, signal.SIGINT}:
            log.warning(
                "second signal: the agent exits immediately, and its leaderships end within one lease"
            )
            logging.shutdown()
            os._exit(128 + number)
        if self._leaving is not None:
            self._left_over.add(number)
            return
        self._manager.tell("STOPPING=1")
        self._leave(agent, Leaving("this node's agent is stopping"))

    def _restart(self, agent: Agent, held: Held, *, may_leave: bool = False) -> None:
        """Start a reload. If the quorum changes, first wait until another node can lead."""
        if self._leaving is not None:
            if self._leaving.is_followed:
                self._left_over.add(signal.SIGHUP)
            return
        if self._reload is None:
            log.warning("a development agent does not reload: stop and start it")
            return
        try:
            config = self._reload()
            self._next_door = held.door.moved(config.api.listen, self._resolver_patience_s)
        except ConfigurationError as error:
            log.error("not reloaded, the agent keeps its old configuration: %s", error)
            return
        if _is_the_same_part(config, self._config):
            keeps = frozenset(config.elections) & self._config.elections.keys()
            leaving = Leaving("this node's agent is reloading", keeps, is_followed=True)
        elif may_leave:
            leaving = Leaving("this node's quorum configuration is changing", is_followed=True)
        else:
            self._wait_for_successors(agent, held, config)
            return
        for note in (*config.warnings, *config.notes):
            log.warning("%s", note)
        self._manager.tell_reloading()
        self._leave(agent, leaving)

    def _leave(self, agent: Agent, leaving: Leaving) -> None:
        self._leaving = leaving
        agent.departure.begin(leaving)

    def _wait_for_successors(self, agent: Agent, held: Held, config: Config) -> None:
        """Keep leading until a successor is available, then reload the configuration again."""

        async def restart_later() -> None:
            await agent.succession.wait(config.configuration().watched_lease_ms * NS_PER_MS)
            self._restart(agent, held, may_leave=True)

        if self._succession is None:
            self._succession = asyncio.create_task(restart_later())

    def _take_own_place(self, held: Held) -> NoReturn:
        """Re-execute this program, passing on its sockets and locks.

        Raises:
            LeaderError: the executable cannot be started.
        """
        for descriptor in held.descriptors():
            os.set_inheritable(descriptor, True)
        os.environ[INHERITED] = ",".join(map(str, held.descriptors()))
        os.environ[INHERITED_DOOR] = self._next_door.handed_on()
        for number in self._left_over:
            os.kill(os.getpid(), number)
        restore_limit()
        logging.shutdown()
        try:
            os.execv(sys.executable, sys.orig_argv)  # noqa: S606  # this very program
        except OSError as error:
            raise LeaderError(
                f"the agent cannot restart itself, {sys.executable} does not start ({error.strerror}): "
                "install it again and start the agent, which resumes its leadership"
            ) from error


async def _keep_signals() -> None:
    """Block signals so that they stay pending for the next process.

    No command starts after this, so none inherits the mask. A signal that just arrived is still handled:
    the loop needs three iterations to read it, find its handler and call it.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    for _ in range(3):
        await asyncio.sleep(0)


def _is_the_same_part(new: Config, old: Config) -> bool:
    """Return whether leaderships can be resumed across this configuration change (rule R5)."""
    return (new.cluster, new.node, new.configuration()) == (old.cluster, old.node, old.configuration())


def make_prompt() -> None:
    """Tune the interpreter so that it does not delay a handover.

    Exclude existing objects from garbage collection, and switch threads fifty times sooner than by default.
    """
    gc.freeze()
    gc.enable()
    sys.setswitchinterval(SWITCH_S)


def _told(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the group's first error if it is user-facing, else a one-sentence crash report."""
    first: BaseException = group
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    if isinstance(first, LeaderError):
        return first
    where = first.__traceback__
    while where is not None and where.tb_next is not None:
        where = where.tb_next
    place = (
        f"{Path(where.tb_frame.f_code.co_filename).name}:{where.tb_lineno}" if where else "an unknown place"
    )
    return LeaderError(
        f"the agent crashed at {place} ({type(first).__name__}: {first}): start it again to resume its "
        "leadership; please report this line"
    )
