"""The agent process: locks, sockets, signals and reload.

SIGTERM or SIGINT hands over and exits; a second one exits immediately. SIGHUP validates the configuration
and re-executes, keeping the sockets and locks and releasing no lease: the new process resumes the old one's
leaderships (rule R5). The agent of `leader cron` stops only at a signal of its own (`AGENT_STOP_SIGNAL`).
"""

import asyncio
import logging
import os
import signal
import socket
import sys
import traceback
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NoReturn

from leader import __version__
from leader.agent import runtime_files
from leader.agent.agent import Agent
from leader.agent.descriptors import connection_limits
from leader.agent.feature_wiring import make_agent
from leader.agent.interpreter import tune_interpreter
from leader.agent.routes import make_router
from leader.agent.runtime_files import AgentPaths, RuntimeFileRestorer, SocketsAndLocks
from leader.agent.systemd import SystemdNotifier
from leader.base.durations import MILLISECOND_NS, MINUTE_NS
from leader.base.files import FileLock
from leader.base.logs import log
from leader.base.open_file_limit import open_file_limit, raise_limit, restore_limit
from leader.base.replica import AGENT_SIGNALS, AGENT_STOP_SIGNAL, is_replica_agent
from leader.config.model import Config
from leader.election.configuration import compatibility_key
from leader.election.shutdown import ShutdownPlan
from leader.election.store import directory_id
from leader.errors import ConfigurationError, LeaderError, Refused, describe_error, is_disk_unwritable
from leader.http_server.accounts import AccountDirectory, group_id_within
from leader.http_server.binding import TcpListener, bind_socket
from leader.http_server.permissions import ApiPermissions
from leader.http_server.server import ApiServer
from leader.node.config_watcher import watch_configuration
from leader.node.listen_watcher import watch_listen_address
from leader.node.reload_check import check_reload
from leader.redis_client.client import RedisServerClient

INHERITED = "LEADER_INHERITED"
"""Lists the descriptors inherited at a reload: the socket, then the locks of `AgentPaths.locked`."""

INHERITED_TCP = "LEADER_INHERITED_TCP"
"""Contains the TCP socket inherited at a reload, if any, and its address."""

MAX_DNS_TIMEOUT_S = 5.0
GROUP_LOOKUP_TIMEOUT_S = 0.1
"""How long a start waits for the socket's group. It is short because a reload must end within the lease."""
DEFAULT_NOTIFY_INTERVAL_S = 5.0
"""How often to notify systemd during shutdown if its watchdog is disabled."""
TIMEOUT_EXTENSION_US = 30_000_000
"""The timeout extension requested while waiting for hooks and jobs. Source: sd_notify(3)."""

FILE_CHECK_INTERVAL_NS = 5_000_000_000
"""How often to check that the socket still exists."""


class AgentProcessRunner:
    """Run an agent in this process. `reload` rereads the configuration; None disables reloading."""

    def __init__(
        self,
        config: Config,
        paths: AgentPaths,
        make_instances: Callable[[Config], list[RedisServerClient]],
        reload: Callable[[], Config] | None,
    ) -> None:
        self._config = config
        self._paths = paths
        self._make_instances = make_instances
        self._reload = reload
        self._systemd = SystemdNotifier()
        self._next_tcp_listener = TcpListener()
        self._shutdown_plan: ShutdownPlan | None = None
        self._stop_signals = {AGENT_STOP_SIGNAL} if is_replica_agent() else {signal.SIGTERM, signal.SIGINT}
        self._signals = self._stop_signals | (AGENT_SIGNALS if is_replica_agent() else {signal.SIGHUP})
        """The signals that the agent handles. During a reload they stay pending for the new process."""
        self._deferred_signals: set[signal.Signals] = set()
        self._pending_reload: tuple[Config, asyncio.Task[None]] | None = None
        """The configuration and the task of the latest `_prepare_handover`."""

    def run(self) -> int:
        """Run until stopped; return the exit code.

        Raises:
            LeaderError: the agent cannot start, or must not go on.
        """
        try:
            resources = self._acquire_resources()
        except Refused as error:
            raise ConfigurationError(str(error), is_temporary=is_disk_unwritable(error.__cause__)) from error
        try:
            raise_limit()
            asyncio.run(self._serve(resources))
            if self._shutdown_plan is not None and self._shutdown_plan.is_reload:
                self._reexec(resources)
            self._paths.socket.unlink(missing_ok=True)  # so that clients see that no agent is running
        except BaseExceptionGroup as group:
            raise _user_facing_error(group) from group
        finally:
            resources.release()
        return 0

    def _acquire_resources(self) -> SocketsAndLocks:
        inherited = os.environ.pop(INHERITED, "")
        directories = self._paths.directories
        api = self._config.api
        gid = group_id_within(api.group, GROUP_LOOKUP_TIMEOUT_S)
        if inherited:
            listening, *descriptors = (int(descriptor) for descriptor in inherited.split(","))
            os.set_inheritable(listening, False)
            pairs = zip(self._paths.locked, descriptors, strict=True)
            locks = tuple(FileLock.inherited(*pair) for pair in pairs)
            return SocketsAndLocks(
                runtime_files.adopt_socket(socket.socket(fileno=listening), self._paths.socket, api, gid),
                self._inherited_tcp_listener(),
                locks,
                is_inherited=True,
                gid=gid,
            )
        self._paths.create_directories()
        if directories.runtime.samefile(directories.state):
            raise ConfigurationError(
                f"{directories.state} is the directory for both runtime and state: name another one for one "
                "of them with LEADER_RUNTIME_DIR or LEADER_STATE_DIR"
            )
        with ExitStack() as undo:  # a retry within this process must find the locks and the port free
            acquired = []
            for path in self._paths.locked:
                acquired.append(FileLock(path))
                undo.callback(acquired[-1].release)
            tcp_listener = TcpListener.open(api.listen, allows_absent_address=True)
            undo.callback(tcp_listener.close)
            unix_socket = bind_socket(self._paths.socket, runtime_files.socket_mode(api), gid)
            undo.pop_all()
        return SocketsAndLocks(unix_socket, tcp_listener, tuple(acquired), gid=gid)

    def _inherited_tcp_listener(self) -> TcpListener:
        """Return the TCP listener that the previous agent process passed on at a reload.

        If the configured address has changed, listen on the new address instead, provided it is available.
        """
        tcp_listener = TcpListener.inherited(os.environ.pop(INHERITED_TCP, ""))
        try:
            wanted = tcp_listener.rebind(self._config.api.listen, self._dns_timeout_s)
        except ConfigurationError as error:
            log.error("the agent keeps its old address: %s", error)
            return tcp_listener
        if wanted is not tcp_listener:
            tcp_listener.close()
        return wanted

    @property
    def _dns_timeout_s(self) -> float:
        """The timeout for resolving the API's listen address during a reload.

        It is short because the lookup blocks lease renewals and API requests.
        """
        return min(self._config.quorum.held_lease_ms / 10_000, MAX_DNS_TIMEOUT_S)

    async def _serve(self, resources: SocketsAndLocks) -> None:
        agent = make_agent(
            self._config, self._paths.directories, self._paths.socket, self._make_instances(self._config)
        )
        limits, remote_limits = connection_limits(open_file_limit(), len(agent.workers))
        permissions = ApiPermissions(self._config)
        router = make_router(agent, permissions, partial(self._restart, agent, resources))
        server = ApiServer(router, permissions, limits)
        self._install_signal_handlers(agent, resources)
        tune_interpreter()
        log.info(
            "agent starts",
            extra={
                "fields": {
                    "node": self._config.node.name,
                    "cluster": self._config.cluster,
                    "version": __version__,
                    "socket": self._paths.socket,
                    **({"listen": resources.tcp_listener.address} if resources.tcp_listener.address else {}),
                    "instances": len(agent.workers),
                }
            },
        )
        server.serve(resources.listening, self._paths.socket)
        if resources.tcp_listener.listening is not None:
            server.serve_remotely(resources.tcp_listener.listening, remote_limits)
        self._systemd.notify(
            "READY=1", f"STATUS=node {self._config.node.name} of cluster {self._config.cluster}"
        )
        background = [
            asyncio.create_task(work)
            for work in (
                self._ping_systemd(agent),
                self._restore_files(agent, resources, server),
                self._ensure_socket_group(resources, permissions.accounts),
            )
        ]
        if self._reload is not None:
            background.append(asyncio.create_task(_watch_configuration(agent, self._reload)))
        if resources.tcp_listener.address:
            background.append(asyncio.create_task(_watch_listen_address(agent, resources.tcp_listener)))
        try:
            await agent.run(server.drain, is_reloaded=resources.is_inherited)
        finally:
            for task in background:
                task.cancel()
            await asyncio.gather(*background, return_exceptions=True)
            await server.close()
        if is_reload := self._shutdown_plan is not None and self._shutdown_plan.is_reload:
            await _block_signals(self._signals)
        log.info("agent re-executes" if is_reload else "agent stopped")

    async def _ping_systemd(self, agent: Agent) -> None:
        """Send keepalives to systemd's watchdog as long as the agent passes its liveness check.

        During a shutdown, also ask systemd to extend its stop timeout.
        """
        interval_s = self._systemd.watchdog_seconds()
        if interval_s is None:
            await agent.shutdown_signal.wait()
        while True:
            if agent.status.alive():
                if interval_s is not None:
                    self._systemd.notify("WATCHDOG=1")
                if self._shutdown_plan is not None and not self._shutdown_plan.is_reload:
                    self._systemd.notify(f"EXTEND_TIMEOUT_USEC={TIMEOUT_EXTENSION_US}")
            await agent.heartbeats.sleep(int((interval_s or DEFAULT_NOTIFY_INTERVAL_S) * 1e9))

    async def _ensure_socket_group(self, resources: SocketsAndLocks, accounts: AccountDirectory) -> None:
        """Set the socket's group if its lookup was too slow for the start, and warn if it has no access."""
        if resources.gid is None:
            lookup = accounts.look_up_api_group()
            await lookup.done.wait()
            if lookup.value is None:
                return
            resources.gid = lookup.value
            runtime_files.apply_permissions(self._paths.socket, self._config.api, resources.gid)
        runtime_files.warn_if_inaccessible(self._paths.socket, self._config.api, resources.gid)

    async def _restore_files(self, agent: Agent, resources: SocketsAndLocks, server: ApiServer) -> None:
        """Recreate the socket and directories whenever they are deleted, and log it."""
        restorer = RuntimeFileRestorer(self._paths, resources, self._config.api)
        last_error = ""
        while True:
            await agent.heartbeats.poll(FILE_CHECK_INTERVAL_NS, restorer.needs_restore)
            before = resources.listening
            try:
                restorer.restore()
                agent.driver.rewrite_holders(directory_id(self._paths.directories.runtime))
            except (LeaderError, OSError) as error:
                if (cause := describe_error(error)) != last_error:
                    log.error("%s or its directory cannot be recreated: %s", self._paths.socket, cause)
                last_error = cause
                continue
            finally:
                if resources.listening is not before:
                    server.serve(resources.listening, self._paths.socket)
            log.warning("%s or its directory was removed and has been recreated", self._paths.socket)

    # Signals.

    def _install_signal_handlers(self, agent: Agent, resources: SocketsAndLocks) -> None:
        loop = asyncio.get_running_loop()
        for number in self._signals - self._stop_signals - {signal.SIGHUP}:
            loop.add_signal_handler(number, lambda: None)  # hooks would inherit SIG_IGN
        for number in self._stop_signals:
            loop.add_signal_handler(number, self._stop, agent, number)
        loop.add_signal_handler(signal.SIGHUP, self._restart, agent, resources)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, self._signals)

    def _stop(self, agent: Agent, number: signal.Signals) -> None:
        is_second = self._shutdown_plan is not None and not self._shutdown_plan.is_reload
        if is_second or self._deferred_signals & self._stop_signals:
            log.warning(
                "second signal: the agent exits immediately, and its leaderships end within one lease"
            )
            logging.shutdown()
            os._exit(128 + number)
        if self._shutdown_plan is not None:
            self._deferred_signals.add(number)
            return
        self._systemd.notify("STOPPING=1")
        self._begin_shutdown(agent, ShutdownPlan("this node's agent is stopping"))

    def _restart(self, agent: Agent, resources: SocketsAndLocks, approved: Config | None = None) -> str:
        """Reread the configuration and start a reload, or log and return why it is rejected.

        If the change would end this node's leaderships, the reload is postponed until another node can take
        over. This method is then called again, with the validated configuration as `approved`.
        """
        if self._shutdown_plan is not None:
            if self._shutdown_plan.is_reload:
                self._deferred_signals.add(signal.SIGHUP)
            return ""
        if self._reload is None:
            refusal = "a development agent does not reload: stop and start it"
            log.warning("%s", refusal)
            return refusal
        try:
            config = self._reload()
            if _can_resume(config, self._config):
                kept_elections = frozenset(config.elections) & self._config.elections.keys()
                plan = ShutdownPlan("this node's agent is reloading", kept_elections, is_reload=True)
            elif approved is not None and _can_resume(config, approved):
                plan = ShutdownPlan("this node's quorum configuration is changing", is_reload=True)
            else:
                self._prepare_handover(agent, resources, config)
                return ""
            self._next_tcp_listener = resources.tcp_listener.rebind(config.api.listen, self._dns_timeout_s)
        except ConfigurationError as error:
            _reject_reload(agent, error)
            return "; ".join(error.problems)
        for note in (*config.warnings, *config.notes):
            log.warning("%s", note)
        self._systemd.notify_reloading()
        self._begin_shutdown(agent, plan)
        return ""

    def _begin_shutdown(self, agent: Agent, plan: ShutdownPlan) -> None:
        self._shutdown_plan = plan
        agent.shutdown_signal.trigger(plan)

    def _prepare_handover(self, agent: Agent, resources: SocketsAndLocks, config: Config) -> None:
        """Schedule a configuration reload for when another node is ready to take over as leader.

        The background task first checks the quorum settings in `config`, and rejects an unsafe reload.
        """

        async def restart_later() -> None:
            try:
                await check_reload(agent.status.running_quorum(), config)
            except ConfigurationError as error:
                _reject_reload(agent, error)
                return
            await agent.successor_waiter.wait(compatibility_key(config).watched_lease_ms * MILLISECOND_NS)
            self._restart(agent, resources, approved=config)

        if self._pending_reload is not None:
            pending, task = self._pending_reload
            if not task.done() and _can_resume(config, pending):
                return
            task.cancel()
        self._pending_reload = config, asyncio.create_task(restart_later())

    def _reexec(self, resources: SocketsAndLocks) -> NoReturn:
        """Re-execute this program, passing on its sockets and locks.

        Raises:
            LeaderError: the executable cannot be started.
        """
        for descriptor in resources.descriptors():
            os.set_inheritable(descriptor, True)
        os.environ[INHERITED] = ",".join(map(str, resources.descriptors()))
        os.environ[INHERITED_TCP] = self._next_tcp_listener.export_for_exec()
        for number in self._deferred_signals:
            os.kill(os.getpid(), number)
        restore_limit()
        logging.shutdown()
        try:
            os.execv(sys.executable, sys.orig_argv)  # noqa: S606  # re-executes this program
        except OSError as error:
            raise LeaderError(
                f"the agent cannot restart itself, {sys.executable} does not start ({error.strerror}): "
                "install it again and start the agent, which resumes its leadership"
            ) from error


async def _watch_configuration(agent: Agent, load: Callable[[], Config]) -> None:
    """Check the configuration file once a minute, until cancelled."""

    def publish(is_refused: bool) -> None:  # noqa: FBT001 - a callback
        agent.features.is_config_refused = is_refused

    sleep = partial(agent.heartbeats.sleep, MINUTE_NS)
    await watch_configuration(agent.config.source, load, agent.status.running_quorum, sleep, publish)


async def _watch_listen_address(agent: Agent, listener: TcpListener) -> None:
    """Check once a minute that this machine has the address of `[api] listen`, until cancelled."""

    def leads(election: str) -> bool:
        return agent.cluster.holder(election) is not None

    def publish(address: str) -> None:
        agent.features.absent_listen_address = address

    sleep = partial(agent.heartbeats.sleep, MINUTE_NS)
    await watch_listen_address(agent.config, listener, leads, sleep, publish)


async def _block_signals(numbers: set[signal.Signals]) -> None:
    """Block signals before the agent re-executes itself, so that they stay pending for the new program.

    Then yield to the event loop three times, so that it handles any signal that has already arrived. No
    subprocess starts after this, so none inherits the signal mask.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    for _ in range(3):
        await asyncio.sleep(0)


def _reject_reload(agent: Agent, error: ConfigurationError) -> None:
    """Log why a reload failed, and withdraw any announcement that this node is about to restart."""
    agent.successor_waiter.is_waiting = False
    log.error("not reloaded, the agent keeps its old configuration: %s", error)


def _can_resume(new: Config, old: Config) -> bool:
    """Return whether leaderships can be resumed across this configuration change (rule R5 in DESIGN.md)."""
    return (new.cluster, new.node, compatibility_key(new)) == (old.cluster, old.node, compatibility_key(old))


def _user_facing_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the error to show to the user for an exception group.

    If the group's first exception is a LeaderError, return it unchanged. Otherwise return a LeaderError that
    says where the agent crashed.
    """
    first: BaseException = group
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    if isinstance(first, LeaderError):
        return first
    frames = traceback.extract_tb(first.__traceback__)
    location = f"{Path(frames[-1].filename).name}:{frames[-1].lineno}" if frames else "an unknown place"
    return LeaderError(
        f"the agent crashed at {location} ({type(first).__name__}: {first}): start it again to resume its "
        "leadership; please report this line"
    )
