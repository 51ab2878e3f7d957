"""TOML output for `leader config init` and `leader config show`.

Once filled in, the example passes `leader config check`. The effective configuration shows each value's
origin and can be loaded again, except that logins in URLs are redacted.
"""

import json
import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import asdict

from leader.base.durations import format_duration
from leader.base.sanitize import NAME_CHARACTERS
from leader.config.keys import SECTIONS, VARIABLES, ConfigKeyDoc, ConfigSectionDoc
from leader.config.model import (
    Config,
    ElectionConfig,
    HealthCheckConfig,
    JobsConfig,
    RedisServerConfig,
    TlsConfig,
    WatchdogConfig,
)
from leader.config.redaction import redact_logins, redact_value

_WIDTH = 108
HEAD = f"""\
# The configuration of this node's leader agent. To set a key, remove the # in front of it.
# Check it with `leader config check`, see what is in effect with `leader config show`.
{textwrap.fill(f"# Environment overrides: {', '.join(VARIABLES)}.", _WIDTH, subsequent_indent="# ")}
"""


def example() -> str:
    """Render an example file with a comment above each key."""
    return HEAD + "".join(_section(section) for section in SECTIONS if section.is_shown)


def _section(section: ConfigSectionDoc) -> str:
    lines = ["", *_comment(section.text)]
    if section.name:
        lines.append(_comment_unless(f"[{section.name}]", is_on=section.is_on))
    return "\n".join([*lines, *(line for key in section.keys for line in _example_of(key))]) + "\n"


def _example_of(key: ConfigKeyDoc) -> Iterator[str]:
    default = f"; default: {key.default}" if key.default else ""
    yield from _comment(f"{key.text.removesuffix('.')} ({key.takes}{default}).")
    yield _comment_unless(f"{key.name} = {key.example or key.default}", is_on=key.is_on)


def _comment(text: str) -> list[str]:
    return [f"# {line}" for line in textwrap.wrap(text, _WIDTH, break_on_hyphens=False)]


def _comment_unless(line: str, *, is_on: bool) -> str:
    return line if is_on else f"# {line}"


_COLUMN = 48
_BARE = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-")


def render(config: Config) -> str:
    """Render the configuration as TOML, with passwords redacted."""
    return "\n".join(_lines(config)) + "\n"


def _lines(config: Config) -> Iterator[str]:
    quorum, api = config.quorum, config.api
    yield from _entries(config, "", {"cluster": config.cluster})
    yield from _table(config, "node", {"name": config.node.name, "observer": config.node.observer or None})
    yield from ("", "[quorum]", f"# fingerprint {quorum.fingerprint}, majority {quorum.majority}")
    settings = {"lease": format_duration(quorum.lease_ms), "generation": quorum.generation}
    names = {"username": redact_value(quorum.username) or None, "password_file": quorum.password_file or None}
    yield from _entries(config, "quorum", {**settings, **names})
    yield from _instances(config, "quorum", quorum.instances)
    if quorum.tls != TlsConfig():
        yield from _table(
            config, "quorum.tls", {key: path or None for key, path in asdict(quorum.tls).items()}
        )
    if quorum.previous is not None:
        yield from _table(config, "quorum.previous", {"lease": format_duration(quorum.previous.lease_ms)})
        yield from _instances(config, "quorum.previous", quorum.previous.instances)
    for name, election in config.elections.items():
        yield from ("", f"[elections.{_key(name)}]")
        yield from _entries(config, f"elections.{name}", _election(election))
    if config.fitness != HealthCheckConfig():
        yield from _table(config, "fitness", _fitness(config.fitness))
    if config.watchdog != WatchdogConfig():
        yield from _table(config, "watchdog", _watchdog(config.watchdog))
    if config.jobs != JobsConfig():
        commands = _redacted_commands(config.jobs.on_trouble)
        yield from _table(config, "jobs", {**asdict(config.jobs), "on_trouble": commands})
    settings = {"listen": api.listen or None, "group": api.group, "socket_mode": f"{api.socket_mode:04o}"}
    yield from _table(config, "api", settings)


def _instances(config: Config, table: str, instances: tuple[RedisServerConfig, ...]) -> Iterator[str]:
    """Render the servers as a table if they have custom names, else as a list of URLs."""
    named = all(set(instance.name) <= NAME_CHARACTERS for instance in instances)
    first = f"[{table}.instances]" if named else "instances = ["
    if named:
        yield ""
    yield first + _origin(config, f"{table}.instances", len(first))
    for instance in instances:
        url = _toml(_redacted_url(instance))
        yield f"{_key(instance.name)} = {url}" if named else f"    {url},"
    if not named:
        yield "]"


def _election(election: ElectionConfig) -> Mapping[str, object]:
    delay = format_duration(election.preempt_delay_ms) if election.preempt else None
    values = {"priority": election.priority, "preempt": election.preempt, "preempt_delay": delay}
    values["follow_cron"] = election.follow_cron
    if not (election.on_gained or election.on_lost):
        return values
    hooks = {
        "on_gained": _redacted_commands(election.on_gained),
        "on_lost": _redacted_commands(election.on_lost),
    }
    return {**values, **hooks, "hook_timeout": format_duration(election.hook_timeout_ms)}


def _fitness(fitness: HealthCheckConfig) -> Mapping[str, object]:
    memory = fitness.max_memory_percent
    return {
        "command": _redacted_commands(fitness.command) or None,
        "interval": format_duration(fitness.interval_ms),
        "timeout": format_duration(fitness.timeout_ms),
        "rise": fitness.rise,
        "fall": fitness.fall,
        "max_load_per_cpu": fitness.max_load_per_cpu,
        "max_memory": None if memory is None else f"{memory:g}%",
        "min_free_disk": {path: f"{n:g}%" for path, n in fitness.min_free_disk_percent.items()} or None,
        "required_mounts": fitness.required_mounts or None,
        "required_processes": fitness.required_processes or None,
    }


def _watchdog(watchdog: WatchdogConfig) -> Mapping[str, object]:
    margin = format_duration(watchdog.margin_ms)
    return {"mode": watchdog.mode, "device": watchdog.device, "safety_margin": margin}


def _table(config: Config, table: str, values: Mapping[str, object]) -> Iterator[str]:
    yield from ("", f"[{table}]", *_entries(config, table, values))


def _entries(config: Config, table: str, values: Mapping[str, object]) -> Iterator[str]:
    """Yield a TOML `key = value` line for each item of `values` that is not None."""
    for key, value in values.items():
        if value is not None:
            line = f"{key} = {_toml(value)}"
            yield line + _origin(config, f"{table}.{key}" if table else key, len(line))


def _origin(config: Config, key: str, width: int) -> str:
    return " " * max(2, _COLUMN - width) + "# " + config.origins.get(key, "default")


def _redacted_url(instance: RedisServerConfig) -> str:
    """Return the URL with asterisks in place of its login. A password without its colon is a user name."""
    return instance.url.replace("://", "://***@", 1) if instance.has_own_login else instance.url


def _redacted_commands(commands: tuple[str, ...]) -> list[str]:
    # All else stays, since this output is for comparing nodes, and only for those who can read the file.
    return [redact_logins(command) for command in commands]


def _toml(value: object) -> str:
    """Format a TOML value. The syntax equals JSON except for tables."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{_toml(key)} = {_toml(inner)}" for key, inner in value.items()) + " }"
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def _key(name: str) -> str:
    return name if name and set(name) <= _BARE else _toml(name)
