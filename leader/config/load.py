"""Loading of a `Config` from a file and the environment.

Each section has one function that lists its keys, parsers and defaults. The one for [quorum] is in
`leader/config/quorum.py`.
"""

import codecs
import os
import re
import socket
import tomllib
import unicodedata
from collections.abc import Mapping

from leader.clock import SECOND_MS
from leader.config import rules
from leader.config.keys import VARIABLES
from leader.config.model import (
    ApiConfig,
    Config,
    ElectionConfig,
    FitnessConfig,
    JobsConfig,
    NodeConfig,
    WatchdogConfig,
    WatchdogMode,
)
from leader.config.quorum import read_quorum
from leader.config.table import ConfigTable, Findings
from leader.durations import format_duration
from leader.errors import ConfigurationError
from leader.files import read_limited
from leader.paths import is_there

LEAST_MARGIN_MS = 100
LONGEST_MARGIN_MS = 600_000
ROOMY_LEASE = "4s"
"""Every lease of at least this length can fit a watchdog timeout in whole seconds."""


def read_watchdog(table: ConfigTable, findings: Findings, lease_ms: int) -> WatchdogConfig:
    """Parse [watchdog] and derive the device timeout. Disable the watchdog if the lease is too short."""
    mode = table.take("mode", _mode, WatchdogMode.OFF)
    device = table.take("device", rules.absolute_path, WatchdogConfig().device)
    margin_ms = table.take(
        "safety_margin",
        rules.duration(LEAST_MARGIN_MS, LONGEST_MARGIN_MS),
        max(LEAST_MARGIN_MS, lease_ms // 10),
    )
    table.refuse_the_rest()
    timeout_s = lease_ms * 8 // 10 // SECOND_MS
    most_ms = timeout_s * SECOND_MS - lease_ms // 2
    if mode is WatchdogMode.OFF:
        return WatchdogConfig(device=device, margin_ms=margin_ms)
    if most_ms < lease_ms // 10:
        _complain_of_lease(mode, findings, lease_ms)
        return WatchdogConfig(device=device, margin_ms=margin_ms)
    if margin_ms > most_ms:
        rule = f"must be at most {format_duration(most_ms)} with a lease of {format_duration(lease_ms)}"
        findings.refuse_value("watchdog.safety_margin", format_duration(margin_ms), rule)
    return WatchdogConfig(mode, device, margin_ms, timeout_s)


def _complain_of_lease(mode: WatchdogMode, findings: Findings, lease_ms: int) -> None:
    why = f"a device counts whole seconds, and a lease of {format_duration(lease_ms)} leaves no room for that"
    if mode is WatchdogMode.REQUIRED:
        findings.refuse_value(
            "watchdog.mode",
            str(mode),
            f"must be off or automatic here: {why}; give quorum.lease {ROOMY_LEASE} or more",
        )
    else:
        findings.note("watchdog.mode", f"has no effect: {why}; give quorum.lease {ROOMY_LEASE} or more")


def _mode(value: object) -> WatchdogMode:
    if not isinstance(value, str) or value not in list(WatchdogMode):
        raise ValueError('must be "off", "automatic" or "required"')
    return WatchdogMode(value)


DEFAULT_PATH = "/etc/leader/leader.toml"
LARGEST = 1_000_000
"""File size limit, enough for a few thousand fully configured elections."""
HIGHEST_PRIORITY = 10_000
PREEMPT_DELAY_LEASES = 3
"""The default `preempt_delay`, in leases: longer than a restart or a brief network outage."""
_A_WHILE = rules.duration(100, 3_600_000)
_STABLE_FOR = rules.duration(1_000, 86_400_000)
_OFTEN = rules.integer(1, 1_000)


def load(
    path: str | None = None, environ: Mapping[str, str] | None = None, *, node: str | None = None
) -> Config:
    """Load the configuration. `node` overrides the environment, which overrides the file.

    The default file is optional if the environment is sufficient. An explicitly named file must exist.

    Raises:
        ConfigurationError: the configuration is invalid; `problems` has one message per error.
    """
    environ = os.environ if environ is None else environ
    file = configuration_path(path, environ)
    asked_for = bool(path or environ.get("LEADER_CONFIG"))
    if not asked_for and not is_there(file):
        if not any(environ.get(variable) for variable in VARIABLES):
            raise ConfigurationError(
                f"{file} is not there: make it with `leader setup`, "
                "or try `leader agent --dev`, which needs none"
            )
        return from_document({}, "environment", environ, node=node)
    return from_document(_read_file(file), file, environ, node=node)


def from_document(
    document: Mapping[str, object],
    source: str,
    environ: Mapping[str, str] | None = None,
    *,
    node: str | None = None,
) -> Config:
    """Build a configuration from parsed TOML. The environment is used only if it is passed in.

    Raises:
        ConfigurationError: the configuration is invalid; each message begins with `source`.
    """
    findings = Findings(source, {} if environ is None else environ)
    table = ConfigTable(findings, "", document)
    cluster = _cluster(table, findings)
    quorum = read_quorum(table.table("quorum"), findings)
    node_config = _node(table.table("node"), findings, node)
    elections = _elections(table.table("elections"), findings, quorum.lease_ms)
    fitness = _fitness(table.table("fitness"))
    watchdog = read_watchdog(table.table("watchdog"), findings, quorum.held_lease_ms)
    api = _api(table.table("api"))
    jobs = _jobs(table.table("jobs"))
    table.refuse_the_rest()
    if findings.problems:
        raise ConfigurationError(findings.problems)
    return Config(
        cluster=cluster,
        node=node_config,
        quorum=quorum,
        elections=elections,
        fitness=fitness,
        api=api,
        jobs=jobs,
        source=source,
        warnings=tuple(findings.warnings),
        notes=tuple(findings.notes),
        origins=findings.origins,
        watchdog=watchdog,
    )


def configuration_path(path: str | None, environ: Mapping[str, str]) -> str:
    """Return `path`, else `LEADER_CONFIG`, else the default path."""
    return path or environ.get("LEADER_CONFIG") or DEFAULT_PATH


def _read_file(path: str) -> dict[str, object]:
    text = _read_text(path)
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigurationError(f"{path} is not TOML: {_syntax_error(error, text)}") from None
    except RecursionError:
        raise ConfigurationError(f"{path} is nested too deeply: use fewer brackets") from None


def _read_text(path: str) -> str:
    """Read a UTF-8 file, removing any byte-order mark and normalizing line endings."""
    try:
        text = read_limited(path, LARGEST).removeprefix(codecs.BOM_UTF8).decode()
        return text.replace("\r\n", "\n").replace("\r", "\n")
    except FileNotFoundError:
        raise ConfigurationError(
            f"{path} is not there: write it with `leader config init --config {path}`"
        ) from None
    except OSError as error:
        raise ConfigurationError(
            f"{path} cannot be read ({error.strerror}): it must be a file that {rules.reader()} can read"
        ) from None
    except UnicodeDecodeError as error:
        raise ConfigurationError(
            f"{path} is not text in UTF-8, from byte {error.start} on: save it in that encoding"
        ) from None


def _syntax_error(error: tomllib.TOMLDecodeError, text: str) -> str:
    """Format a TOML error with its position first, naming any Unicode lookalike of a space or quote."""
    what, _, where = str(error).removesuffix(")").rpartition(" (at ")
    told = f"{where}: {what[:1].lower()}{what[1:]}"
    if place := re.fullmatch(r"line (\d+), column (\d+)", where):
        line, column = map(int, place.groups())
        sign = text.split("\n")[line - 1][column - 1 : column]
        if sign and not sign.isascii() and not sign.isalnum():
            told += f"; write {unicodedata.name(sign, 'a sign')} (U+{ord(sign):04X}) as plain ASCII"
    return told


def _cluster(table: ConfigTable, findings: Findings) -> str:
    if "cluster" not in table and not findings.environ.get("LEADER_CLUSTER"):
        findings.refuse(
            "cluster", 'is missing; name the cluster, as in cluster = "prod", or set LEADER_CLUSTER'
        )
    return table.take("cluster", rules.name, "", "LEADER_CLUSTER")


def _node(table: ConfigTable, findings: Findings, option: str | None) -> NodeConfig:
    """Take the node name from `--node`, the environment, the file or the host name, in that order."""
    given = table.take("name", rules.name, "", "LEADER_NODE")
    table.refuse_the_rest()
    if option is not None:
        findings.origins["node.name"] = "--node"
        return NodeConfig(_checked_name(option, "--node", findings))
    if given or "node.name" in findings.origins:
        return NodeConfig(given)
    findings.origins["node.name"] = "the host name"
    return NodeConfig(_checked_name(socket.gethostname(), "node.name, by default the host name,", findings))


def _checked_name(value: str, key: str, findings: Findings) -> str:
    try:
        return rules.name(value)
    except ValueError as broken:
        findings.refuse_value(key, value, f"{broken}; set node.name, LEADER_NODE or --node")
        return ""


def _elections(table: ConfigTable, findings: Findings, lease_ms: int) -> dict[str, ElectionConfig]:
    """Parse [elections.*], or return a single election named `default` if there is none."""
    elections = {}
    for name in table.names():
        try:
            rules.name(name)
        except ValueError as broken:
            findings.refuse_value("elections", name, f"an election's name {broken}")
        elections[name] = _election(name, table.table(name), PREEMPT_DELAY_LEASES * lease_ms)
    return elections or {"default": ElectionConfig("default")}


def _election(name: str, table: ConfigTable, preempt_delay_ms: int) -> ElectionConfig:
    defaults = ElectionConfig(name)
    election = ElectionConfig(
        name=name,
        priority=table.take("priority", rules.integer(0, HIGHEST_PRIORITY), defaults.priority),
        preempt=table.take("preempt", rules.flag, defaults.preempt),
        preempt_delay_ms=table.take("preempt_delay", _STABLE_FOR, preempt_delay_ms),
        on_gained=table.take("on_gained", rules.texts, defaults.on_gained),
        on_lost=table.take("on_lost", rules.texts, defaults.on_lost),
        hook_timeout_ms=table.take("hook_timeout", _A_WHILE, defaults.hook_timeout_ms),
    )
    table.refuse_the_rest()
    return election


def _fitness(table: ConfigTable) -> FitnessConfig:
    defaults = FitnessConfig()
    fitness = FitnessConfig(
        command=table.take("command", rules.texts, defaults.command),
        interval_ms=table.take("interval", _A_WHILE, defaults.interval_ms),
        timeout_ms=table.take("timeout", _A_WHILE, defaults.timeout_ms),
        rise=table.take("rise", _OFTEN, defaults.rise),
        fall=table.take("fall", _OFTEN, defaults.fall),
        max_load_per_cpu=table.take("max_load_per_cpu", rules.positive, None),
        max_memory_percent=table.take("max_memory", rules.percent, None),
        min_free_disk_percent=table.take("min_free_disk", rules.percent_by_path, {}),
        required_mounts=table.take("required_mounts", rules.texts, defaults.required_mounts),
        required_processes=table.take("required_processes", rules.texts, defaults.required_processes),
    )
    table.refuse_the_rest()
    return fitness


def _api(table: ConfigTable) -> ApiConfig:
    defaults = ApiConfig()
    api = ApiConfig(
        listen=table.take("listen", rules.host_and_port, defaults.listen),
        group=table.take("group", rules.text, defaults.group),
        socket_mode=table.take("socket_mode", rules.file_mode, defaults.socket_mode),
    )
    table.refuse_the_rest()
    return api


def _jobs(table: ConfigTable) -> JobsConfig:
    defaults = JobsConfig()
    jobs = JobsConfig(
        users=table.take("users", rules.texts, defaults.users),
        on_trouble=table.take("on_trouble", rules.texts, defaults.on_trouble),
    )
    table.refuse_the_rest()
    return jobs
