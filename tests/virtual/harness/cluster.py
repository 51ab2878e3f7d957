"""A cluster in virtual time, and how a test waits in it.

The time is 01:55:30 UTC when a test gets its cluster, so a job at `0 2 * * *` is due soon.
"""

import asyncio
import gc
import json
import logging
import sys
import warnings
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from leader.base.clock import utc_iso
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.base.logs import TextLogFormatter, log
from tests.support.node import Settings
from tests.support.redis_servers import RedisServers
from tests.virtual.harness import patches, stand_ins  # noqa: F401 - the import registers the stand-ins
from tests.virtual.harness.alerts import AlertReceiver
from tests.virtual.harness.loop import VirtualTimeLoop
from tests.virtual.harness.machine import LAUNCHER_CRONTAB, Machine
from tests.virtual.harness.network import RedisServer
from tests.virtual.harness.process import Process, current_process
from tests.virtual.harness.shell import Daemon, Job

MIDNIGHT_NS = int(datetime(2026, 1, 14, tzinfo=UTC).timestamp()) * SECOND_NS
"""A Wednesday."""
START_TIME, READY_TIME = "01:55:05", "01:55:30"
CRONTAB_AGE_S = 3 * 86_400
NAMES = ("web1", "web2", "web3")
MAX_COMMAND_S = 3600
MAX_DURATION_S = 90 * 86_400
"""Later, the event loop's float seconds cannot tell nanoseconds apart, and its timers never become due."""


class VirtualCluster:
    """Machines with an agent and cron each, and three Redis servers, which the first three machines host."""

    def __init__(self, directory: Path, servers: RedisServers, seed: int) -> None:
        self.directory = directory
        self.loop = VirtualTimeLoop(seed)
        self.servers = [RedisServer(self, servers, index) for index in range(len(servers.urls))]
        self.machines: list[Machine] = []
        self.crontab_name = "jobs"
        """The main crontab: a file in /etc/cron.d, or the user whose own it is. Set it before `start`."""
        self.alerts = AlertReceiver(directory / "pager")
        self.log_lines: list[tuple[Machine, str]] = []
        self._started_ns = self.wall_ns_at(START_TIME)
        self._jobs, self.daemons = defaultdict(Job), defaultdict(Daemon)
        self._log_handler = _LogHandler(self)

    def start(
        self, crontab: str = "", names=NAMES, *, jobs: str = "", more: str = "", launcher=False, **settings
    ) -> None:
        """Start machines that have had this crontab for days, and let them elect a leader.

        `jobs` is TOML for the `[jobs]` table, whose `on_trouble` sends to `alerts`, and `more` adds tables.
        `launcher` installs the crontab that starts late runs. Other options are those of `Settings`.
        """
        on_trouble = "" if "on_trouble" in jobs else f"on_trouble = {json.dumps([self.alerts.command])}"
        urls = [server.url for server in self.servers[:3]]
        more = f"[jobs]\n{on_trouble}\n{jobs}\n{more}"
        self.settings = Settings(urls, **{"lease": "10s", "more": more, **settings})
        self.crontabs = {self.crontab_name: crontab, "leader-catch-up": LAUNCHER_CRONTAB if launcher else ""}
        for index, name in enumerate(names):
            server = self.servers[index] if index < len(self.servers) else None
            self.add_machine(name, server=server, is_new=False)
        self.wait_until(READY_TIME)

    def add_machine(
        self, name: str, settings: Settings | None = None, server=None, *, is_new=True
    ) -> Machine:
        """Install and start another machine, by default with the first ones' settings and crontabs.

        A new machine gets its crontabs now. With `is_new=False`, it has had them for days.
        """
        machine = self.install_machine(name, settings, server, is_new=is_new)
        machine.start_agent()
        return machine

    def install_machine(
        self, name: str, settings: Settings | None = None, server=None, *, is_new=True
    ) -> Machine:
        """Like `add_machine`, but start only cron."""
        machine = Machine(self, name, settings or self.settings, server)
        self.machines.append(machine)
        crontab_age_s = 0 if is_new else CRONTAB_AGE_S
        machine.step_clock(-crontab_age_s)
        for file, text in self.crontabs.items():
            if text:
                machine.write_crontab(text, file)
        machine.step_clock(crontab_age_s)
        machine.cron.start()
        return machine

    def job(self, name: str) -> Job:
        """Return the program with this name, to set its behaviour or to see its starts."""
        return self._jobs[name]

    def daemon(self, name: str = "worker") -> Daemon:
        """Return the program of the service with this name."""
        return self.daemons[name]

    def leader(self, election: str = "default") -> Machine:
        """Return the one machine that leads now."""
        leaders = [machine for machine in self.machines if machine.leads(election)]
        assert len(leaders) == 1, f"the leaders at {self.time} are {leaders}"
        return leaders[0]

    def followers(self, election: str = "default") -> list[Machine]:
        leader = self.leader(election)
        return [machine for machine in self.machines if machine is not leader]

    def write_crontab(self, text: str, name: str = "", **options) -> None:
        """Write a crontab on all machines at once."""
        for machine in self.machines:
            machine.write_crontab(text, name, **options)

    # Time.

    def wall_ns(self) -> int:
        return self._started_ns + self.loop.now_ns

    def wall_ms(self) -> int:
        return self.wall_ns() // MILLISECOND_NS

    @staticmethod
    def wall_ns_at(time: str) -> int:
        """Convert HH:MM or HH:MM:SS. Hours from 24 on belong to the following days."""
        hours, minutes, seconds = [*time.split(":"), 0][:3]
        return MIDNIGHT_NS + int((int(hours) * 3600 + int(minutes) * 60 + float(seconds)) * SECOND_NS)

    @property
    def time(self) -> str:
        """The time as HH:MM:SS."""
        return utc_iso(self.wall_ms())[11:19]

    def wait(self, *, minutes: float = 0, seconds: float = 0) -> None:
        assert self.loop.time() + minutes * 60 + seconds < MAX_DURATION_S
        self._run(asyncio.sleep(minutes * 60 + seconds))

    def wait_until(self, time: str) -> None:
        """Wait until HH:MM or HH:MM:SS. Cron calls its jobs a second into the minute."""
        seconds = (self.wall_ns_at(time) - self.wall_ns()) / SECOND_NS
        assert seconds >= 0, f"it is already {self.time}"
        self.wait(seconds=seconds)

    def wait_for(self, condition: Callable[[], object], *, within_s: float = 60, step_s: float = 1):
        """Wait until a condition holds, and return its value."""
        deadline_ns = self.loop.now_ns + within_s * SECOND_NS
        while not (value := condition()):
            assert self.loop.now_ns < deadline_ns, f"the condition does not hold by {self.time}"
            self.wait(seconds=step_s)
        return value

    def wait_for_process(self, process: Process) -> Process:
        self._run(asyncio.wait_for(process.ended.wait(), MAX_COMMAND_S))
        return process

    def _run(self, coroutine) -> None:
        """Let all machines run until a coroutine has finished, and raise any unhandled exception."""
        saved = log.handlers, log.level, log.propagate
        log.handlers, log.propagate = [self._log_handler], False
        log.setLevel(logging.INFO)
        try:
            with patches.installed():
                self.loop.run_until_complete(coroutine)
        except RuntimeError:
            if not self.loop.errors:  # an error stops the loop before the coroutine has finished
                raise
        finally:
            log.handlers, level, log.propagate = saved
            log.setLevel(level)
        if self.loop.errors:
            raise self.loop.errors.pop(0)

    def apply_link_changes(self) -> None:
        self.loop.selector.refresh()
        for sock in list(self.loop.sockets.values()):
            sock.retransmit()

    # The end of a test.

    def describe(self) -> str:
        """Return what has happened, in order, for the report of a failure."""
        lines = [f"{line[:8]} {machine} {line[9:]}" for machine, line in self.log_lines]
        lines += [f"{sent.time} ALERT from {sent.sender}: {sent.text}" for sent in self.alerts.received]
        for name, job in (*self._jobs.items(), *self.daemons.items()):
            lines += [f"{start.time} START of {name} on {start.node}" for start in job.starts]
        return "\n".join(sorted(lines, key=lambda line: line[:8]))

    def close(self) -> None:
        """End all processes. They fail in many ways without their sockets, which is of no interest."""
        processes = list(self.loop.processes.values())
        hook, sys.unraisablehook = sys.unraisablehook, lambda _unraisable: None
        try:
            with warnings.catch_warnings(action="ignore"):
                for process in processes:
                    process.kill()
                self._cancel_tasks(processes)
                for resource in (*processes, *self.servers, self.loop):
                    resource.close()
                gc.collect()
        finally:
            sys.unraisablehook = hook

    def _cancel_tasks(self, processes: list[Process]) -> None:
        for process in processes:
            if process.is_suspended:
                process.resume()
        while tasks := asyncio.all_tasks(self.loop):
            for task in tasks:
                task.cancel()
            with suppress(Exception, asyncio.CancelledError):
                self.wait(seconds=0.001)
            self.loop.errors.clear()


class _LogHandler(logging.Handler):
    def __init__(self, cluster: VirtualCluster) -> None:
        super().__init__()
        self._cluster = cluster
        self.setFormatter(TextLogFormatter(with_time=False))

    def emit(self, record: logging.LogRecord) -> None:
        self._cluster.log_lines.append(
            (current_process().machine, f"{self._cluster.time} {self.format(record)}")
        )
