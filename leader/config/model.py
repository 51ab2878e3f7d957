"""The validated, immutable configuration.

Durations are in milliseconds. Parsing is in `leader/config/load.py`.
"""

from collections.abc import Iterable, Mapping
from dataclasses import field
from enum import StrEnum
from hashlib import sha256

from leader.base.durations import format_duration
from leader.base.immutable import immutable
from leader.config.address import UNVERIFIED_TLS_OPTION, format_url_host


@immutable
class TlsConfig:
    """The paths of the TLS certificates and key for connections to Redis servers.

    Unset paths are empty. Without `ca_file` and `pinned_file`, the system's trust store is used.
    """

    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    pinned_file: str = ""


@immutable
class RedisServerConfig:
    """The settings for one Redis server of the quorum.

    For `unix://`, `host` is empty and `path` is set. `username` and `password` come from the URL, else
    from [quorum]. Entries with equal `canonical` values are the same server.
    """

    name: str
    scheme: str
    host: str
    port: int
    db: int
    path: str
    username: str = field(repr=False)
    password: str = field(repr=False)
    canonical: tuple[str, int, int]
    has_own_login: bool = False
    """Whether the URL has a user or a password."""
    has_own_password: bool = False
    verifies_certificate: bool = True

    @property
    def canonical_name(self) -> str:
        """The normalized address, which is the same on all nodes regardless of the server's name."""
        host, port, db = self.canonical
        return f"{host}:{port}/{db}"

    @property
    def tls(self) -> bool:
        """Whether the connection is encrypted."""
        return self.scheme == "rediss"

    @property
    def url(self) -> str:
        """The URL without user and password."""
        if self.path:
            return f"unix://{self.path}?db={self.db}"
        query = "" if self.verifies_certificate else f"?{UNVERIFIED_TLS_OPTION}"
        return f"{self.scheme}://{format_url_host(self.host)}:{self.port}/{self.db}{query}"


@immutable
class PreviousQuorumConfig:
    """The old Redis server list and lease duration, kept while the cluster migrates to new ones.

    A server that is in both the old and the new list is represented by one shared object.
    """

    instances: tuple[RedisServerConfig, ...]
    lease_ms: int


@immutable
class QuorumConfig:
    """The Redis servers, and the settings that all agents using them must share."""

    instances: tuple[RedisServerConfig, ...]
    lease_ms: int
    generation: int
    tls: TlsConfig
    username: str = ""
    password_file: str = ""
    previous: PreviousQuorumConfig | None = None

    @property
    def majority(self) -> int:
        """The number of votes needed to lead: N // 2 + 1."""
        return len(self.instances) // 2 + 1

    @property
    def fingerprint(self) -> str:
        """The hash of the current server list."""
        return fingerprint_of(self.instances)

    @property
    def all_instances(self) -> tuple[RedisServerConfig, ...]:
        """All Redis servers in use: the current ones, then those that a reconfiguration is removing."""
        before = self.previous.instances if self.previous else ()
        return tuple(dict.fromkeys((*self.instances, *before)))

    def is_only_server(self, instance: RedisServerConfig) -> bool:
        """Return whether a server is a majority on its own, in the current list or in the previous one."""
        return (instance,) in (self.instances, self.previous.instances if self.previous else ())

    @property
    def held_lease_ms(self) -> int:
        """The lease duration that a leader may rely on.

        While this setting is being changed, it is the shorter of the old and the new duration.
        """
        return min(self.lease_ms, self.previous.lease_ms if self.previous else self.lease_ms)

    @property
    def changes(self) -> str:
        """A summary of the ongoing change to the Redis servers or lease; empty if there is no change.

        For example, `with redis4, lease 10s to 20s` means that a server is added and the lease is doubled.
        """
        if self.previous is None:
            return ""
        before = {instance.name for instance in self.previous.instances}
        now = {instance.name for instance in self.instances}
        parts = [f"without {name}" for name in sorted(before - now)]
        parts += [f"with {name}" for name in sorted(now - before)]
        if self.previous.lease_ms != self.lease_ms:
            parts.append(
                f"lease {format_duration(self.previous.lease_ms)} to {format_duration(self.lease_ms)}"
            )
        return ", ".join(parts)


def fingerprint_of(instances: Iterable[RedisServerConfig]) -> str:
    """Hash a server list to 16 hexadecimal digits, ignoring order and names."""
    servers = sorted(instance.canonical for instance in instances)
    text = "\n".join(f"{host} {port} {db}" for host, port, db in servers)
    return sha256(text.encode()).hexdigest()[:16]


@immutable
class NodeConfig:
    """The [node] section: this machine's identity and role."""

    name: str
    observer: bool = False


@immutable
class ElectionConfig:
    """Settings for one election. With priority 0 this node only observes."""

    name: str
    priority: int = 100
    preempt: bool = False
    preempt_delay_ms: int = 30_000
    on_gained: tuple[str, ...] = ()
    on_lost: tuple[str, ...] = ()
    hook_timeout_ms: int = 10_000
    follow_cron: bool = True


@immutable
class HealthCheckConfig:
    """Settings for the health checks that a node must pass to be the leader.

    A check is disabled if its setting is None or empty. Percentages range from 0 to 100.
    """

    command: tuple[str, ...] = ()
    interval_ms: int = 10_000
    timeout_ms: int = 5_000
    rise: int = 2
    fall: int = 3
    max_load_per_cpu: float | None = None
    max_memory_percent: float | None = None
    min_free_disk_percent: Mapping[str, float] = field(default_factory=dict)
    required_mounts: tuple[str, ...] = ()
    required_processes: tuple[str, ...] = ()

    @property
    def has_checks(self) -> bool:
        """Whether any health check is configured."""
        limits = (self.max_load_per_cpu, self.max_memory_percent)
        needs = (self.command, self.min_free_disk_percent, self.required_mounts, self.required_processes)
        return any(limit is not None for limit in limits) or any(needs)


class WatchdogMode(StrEnum):
    """Whether a leader uses a watchdog device: never, if available, or always."""

    OFF = "off"
    AUTOMATIC = "automatic"
    REQUIRED = "required"


@immutable
class WatchdogConfig:
    """Settings for the watchdog device, which reboots this machine if its agent hangs while leading.

    `timeout_s` is the device's timeout. A leader that cannot renew its lease steps down `margin_ms`
    before the reboot would happen.
    """

    mode: WatchdogMode = WatchdogMode.OFF
    device: str = "/dev/watchdog"
    margin_ms: int = 1_000
    timeout_s: int = 0

    def reserve_ms(self, lease_ms: int) -> int:
        """Return how many milliseconds earlier a leader must stop when the watchdog is enabled.

        Normally a leader stops after 90% of an unrenewed lease (rule R3 in DESIGN.md). Stopping earlier
        leaves the watchdog time to reboot a hung leader before the lease expires.
        """
        if self.mode is WatchdogMode.OFF:
            return 0
        return lease_ms * 9 // 10 - (self.timeout_s * 1_000 - self.margin_ms)


@immutable
class ApiConfig:
    """The listen address and access control of the agent's API."""

    listen: str = ""
    group: str = "leader"
    socket_mode: int = 0o666


@immutable
class JobsConfig:
    """The settings of the [jobs] configuration section.

    `users` lists additional users who may run `leader once`. `on_trouble` lists the commands that send
    alerts. `keep_output` enables storing the output of failed runs.
    """

    users: tuple[str, ...] = ()
    on_trouble: tuple[str, ...] = ()
    keep_output: bool = False
    log_output: bool = False

    @property
    def is_output_logged(self) -> bool:
        """Whether this node logs the output of all its runs, which needs both keys."""
        return self.keep_output and self.log_output


@immutable
class Config:
    """A node's complete configuration. `source` names the file or other origin.

    `warnings` are messages about exposed secrets, and `notes` about valid but unwise settings. `origins`
    maps each dotted key to where it was set; keys with default values are absent.
    """

    cluster: str
    node: NodeConfig
    quorum: QuorumConfig
    elections: Mapping[str, ElectionConfig]
    fitness: HealthCheckConfig
    api: ApiConfig
    source: str
    warnings: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    origins: Mapping[str, str] = field(default_factory=dict)
    watchdog: WatchdogConfig = field(default_factory=WatchdogConfig)
    jobs: JobsConfig = field(default_factory=JobsConfig)


@immutable
class CrontabCheckConfig:
    """The part of a `Config` that decides whether a crontab's jobs can run."""

    elections: tuple[str, ...]
    api: ApiConfig
    jobs: JobsConfig
