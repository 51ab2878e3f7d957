"""One machine of a virtual cluster, and what a test can do to it.

A method that waits lets the whole cluster run meanwhile. All others take effect when the test next waits.
"""

import json
import os
import shlex
import shutil
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from leader.api.transport import send_request
from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS, SECOND_NS
from tests.support.node import Settings
from tests.virtual.harness import shell
from tests.virtual.harness.cron import SPOOL_DIRECTORY, SPOOL_MODE, SYSTEM_DIRECTORY, Cron
from tests.virtual.harness.network import RedisServer
from tests.virtual.harness.process import Process
from tests.virtual.harness.users import UIDS

LAUNCHER_CRONTAB = "* * * * * root leader job catch-up\n"
INITIAL_UPTIME_NS = 60 * MINUTE_NS
"""Some alerts are held back after a boot."""
INSTALLATION_AGE_NS = 30 * 24 * 60 * MINUTE_NS


class Machine:
    """A machine with the package's files. It may host one of the Redis servers."""

    def __init__(self, cluster, name: str, settings: Settings, server: RedisServer | None) -> None:
        self.cluster, self.loop, self.name, self.server = cluster, cluster.loop, name, server
        self.root = cluster.directory / name
        self.runtime, self.state = self.root / "run/leader", self.root / "var/lib/leader"
        self.socket, self.config = self.runtime / "leader.sock", self.root / "etc/leader.toml"
        self.environment = {
            "PATH": os.environ["PATH"],
            "LEADER_CONFIG": str(self.config),
            "LEADER_CRON_ROOT": str(self.root),
            "LEADER_RUNTIME_DIR": str(self.runtime),
            "LEADER_STATE_DIR": str(self.state),
            "LEADER_TRACEBACK": "1",
        }
        self.agent: Process | None = None
        self.services: dict[str, Process] = {}
        """The `leader run` of each installed service. It starts again at a boot."""
        self.cron = Cron(self)
        self.is_on, self.is_shutting_down, self.is_disk_full = True, False, False
        self.has_command = True
        self.missing_files: set[str] = set()
        """The programs that it lacks, and the paths for which `test` fails. All others exist."""
        self.has_old_kernel = False
        """Whether its kernel tells no exit codes, as before Linux 6.15."""
        self.namesake: Machine | None = None
        """A running machine with the same host name, which is not among the cluster's machines."""
        self.is_paused, self.pause_duration = False, ""
        """What the test has asked for with `pause`."""
        self.boot_id = self.loop.random.randbytes(16).hex()
        self.ctimes_ns: dict[tuple[int, int], int] = {}
        self._booted_ns = self.loop.now_ns - INITIAL_UPTIME_NS
        self._clock_offset_ns = 0
        self._cut_servers: set[RedisServer] = set()
        self.routes: dict[tuple[str, int], RedisServer] = {}
        """The addresses that lead this machine to another server than the usual one."""
        for directory in (SYSTEM_DIRECTORY, SPOOL_DIRECTORY, "run", "var/lib"):
            (self.root / directory).mkdir(parents=True)
        self._set_times(self.root / SPOOL_DIRECTORY, at_ns=self.wall_ns() - INSTALLATION_AGE_NS)
        self.configure(settings)

    def __repr__(self) -> str:
        return self.name

    # Commands and requests.

    def run(self, command: str) -> Process:
        """Run a command such as `leader status`, and return it with its `result` and `output`."""
        return self.cluster.wait_for_process(self.begin(command))

    def begin(self, command: str) -> Process:
        """Start a command in the background."""
        return Process(self, partial(shell.run, shlex.split(command)), self.environment)

    def output_of(self, command: str) -> str:
        """Run a command that must succeed, and return its output."""
        process = self.run(command)
        assert process.result == 0, f"{command} exited with {process.result} on {self}: {process.output}"
        return process.output

    def terminal_output(self, command: str) -> str:
        """Like `output_of`, on a wide terminal without colours."""
        return self.output_of(f"sh -c {shlex.quote(f'TERM=dumb COLUMNS=300 {command}')}")

    def call(self, function: Callable[[], object]):
        """Call a blocking function, such as one of the library's, in a process of this machine."""
        return self.cluster.wait_for_process(Process(self, function, self.environment)).result

    def request(self, path: str, body: dict | None = None) -> tuple[int, str]:
        """Send the agent a GET, or a POST if there is a body; return the status and the text."""
        data = None if body is None else json.dumps(body).encode()
        status, content = self.call(lambda: send_request(str(self.socket), path, now_ns() + MINUTE_NS, data))
        return status, content.decode()

    def get(self, path: str):
        """Return one of the agent's JSON documents."""
        status, text = self.request(path)
        assert status == 200, text
        return json.loads(text)

    def leads(self, election: str = "default") -> bool:
        return self.is_agent_responsive and self.run(f"leader is-leader {election}").result == 0

    def problems(self) -> list[str]:
        """Return the messages of the problems that the agent lists."""
        return [problem["message"] for problem in self.get("/v1/problems")["problems"]]

    @property
    def log(self) -> str:
        """What the machine's agents have logged."""
        return "".join(f"{line}\n" for machine, line in self.cluster.log_lines if machine is self)

    @property
    def processes(self) -> list[Process]:
        """The processes that have not ended."""
        return [it for it in self.loop.processes.values() if it.machine is self and it.is_running]

    # The agent. No service manager restarts it.

    @property
    def is_agent_responsive(self) -> bool:
        return self.agent is not None and self.agent.is_running and not self.agent.is_suspended

    def configure(self, settings: Settings) -> None:
        """Write the configuration, for the next start or reload."""
        self.settings = settings
        self.config.write_text(settings.text(self.name))

    def spawn_agent(self, variables=()) -> Process:
        self.agent = Process(
            self, partial(shell.run, ["leader", "agent"]), self.environment | dict(variables)
        )
        return self.agent

    def start_agent(self) -> None:
        """Start the agent, and wait until it has loaded."""
        assert not (self.agent and self.agent.is_running), f"the agent of {self} is running"
        self.spawn_agent()
        self.cluster.wait(seconds=shell.PYTHON_START_S + self.loop.random.uniform(0.01, 0.2))

    def stop_agent(self) -> None:
        """Send SIGTERM, and wait until the agent has exited."""
        self.agent.signal(signal.SIGTERM)
        assert self.cluster.wait_for_process(self.agent).result == 0, self.agent.output

    def restart_agent(self) -> None:
        self.stop_agent()
        self.start_agent()

    def reload_agent(self) -> None:
        """Send SIGHUP, and wait until the new agent has loaded."""
        old = self.agent
        old.signal(signal.SIGHUP)
        self.cluster.wait_for(lambda: self.agent is not old, step_s=0.1)
        self.cluster.wait(seconds=shell.PYTHON_START_S + 0.1)

    def pause(self, duration: str = "") -> None:
        """Run `leader pause`, with `--for` if there is a duration. It must last until `resume`."""
        self.output_of(f"leader pause --for {duration}" if duration else "leader pause")
        self.is_paused, self.pause_duration = True, duration

    def resume(self) -> None:
        self.output_of("leader resume")
        self.is_paused, self.pause_duration = False, ""

    # Services, in the default election.

    def start_service(self, name: str = "worker") -> None:
        self.services[name] = self.begin(f"leader run --service {name} -- daemon {name}")

    def stop_service(self, name: str = "worker") -> None:
        """Send SIGTERM, wait for the exit, and uninstall it."""
        service = self.services.pop(name)
        service.signal(signal.SIGTERM)
        self.cluster.wait_for_process(service)

    def restart_service(self, name: str = "worker") -> None:
        self.stop_service(name)
        self.start_service(name)

    # Crontabs.

    def crontab_path(self, name: str = "") -> Path:
        """Return where a crontab is, by default the cluster's main one. A user's name means their own."""
        name = name or self.cluster.crontab_name
        return self.root / (SPOOL_DIRECTORY if name in UIDS else SYSTEM_DIRECTORY) / name

    def write_crontab(self, text: str, name: str = "", *, mode: int = 0, keep_mtime=False) -> None:
        """Replace a crontab. With `keep_mtime`, cron overlooks the change and keeps its old table."""
        path = self.crontab_path(name)
        mode = mode or (SPOOL_MODE if path.name in UIDS else 0o644)
        self.write_file(path, text, mode, path.stat().st_mtime_ns if keep_mtime else None)

    def remove_crontab(self, name: str = "") -> None:
        path = self.crontab_path(name)
        self._remove_file(path)
        self._set_times(path.parent)

    def write_file(self, name: str | Path, text: str, mode: int = 0o644, mtime_ns: int | None = None) -> None:
        """Replace a file, and give it and its directory the machine's time."""
        path = self.root / name
        assert path.is_relative_to(self.root), f"{name} is a file of the real machine"
        self._remove_file(path)
        path.write_text(text)
        path.chmod(mode)
        self.loop.now_ns += 1000  # two versions must never have the same ctime
        self._set_times(path, mtime_ns)
        self._set_times(path.parent)

    def _remove_file(self, path) -> None:
        if path.exists():
            status = path.stat()
            del self.ctimes_ns[status.st_dev, status.st_ino]
            path.unlink()

    def _set_times(self, path, mtime_ns: int | None = None, at_ns: int | None = None) -> None:
        at_ns = at_ns or self.wall_ns()
        os.utime(path, ns=(mtime_ns or at_ns,) * 2)
        status = path.stat()
        self.ctimes_ns[status.st_dev, status.st_ino] = at_ns

    # Clocks.

    def uptime_ns(self) -> int:
        return self.loop.now_ns - self._booted_ns

    def wall_ns(self) -> int:
        return self.cluster.wall_ns() + self._clock_offset_ns

    def step_clock(self, seconds: float) -> None:
        """Move the wall clock forward, or back."""
        self._clock_offset_ns += int(seconds * SECOND_NS)

    # Links and power.

    def reaches(self, server: RedisServer) -> bool:
        hosts = [machine for machine in self.cluster.machines if machine.server is server]
        return server not in self._cut_servers and all(host.is_on for host in hosts)

    def cut_links(self, *servers: RedisServer) -> None:
        """Drop all packets to and from these servers, by default all of them."""
        self._cut_servers.update(servers or self.cluster.servers)
        self.cluster.apply_link_changes()

    def repair_links(self) -> None:
        self._cut_servers.clear()
        self.cluster.apply_link_changes()

    def redirect(self, old: RedisServer, new: RedisServer) -> None:
        """Let the address of `old` lead to `new`, and close the connections to `old`, as in a failover."""
        self.routes[old.address] = new
        for sock in [sock for process in self.processes for sock in process.sockets if sock.server is old]:
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def power_off(self) -> None:
        """Kill all processes and the machine's Redis server, which loses its data."""
        for process in self.processes:
            process.kill()
        self.is_on = self.is_shutting_down = False
        self.cluster.apply_link_changes()
        if self.server:
            self.server.kill()
        shutil.rmtree(self.runtime, ignore_errors=True)

    def shut_down(self) -> None:
        """Stop the services and then the agent, and power off."""
        self.is_shutting_down = True
        for service in self.services.values():
            service.signal(signal.SIGTERM)
            self.cluster.wait_for_process(service)
        self.stop_agent()
        self.power_off()

    def boot(self) -> None:
        """Start the Redis server, cron, the agent and the services."""
        assert not self.is_on
        self.is_on, self.boot_id = True, self.loop.random.randbytes(16).hex()
        self._booted_ns = self.loop.now_ns - 10 * SECOND_NS
        if self.server:
            self.server.start()
        self.cluster.apply_link_changes()
        self.cron.start()
        self.start_agent()
        for name in self.services:
            self.start_service(name)
