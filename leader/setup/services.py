"""Start this machine's systemd services."""

import os
import subprocess
from time import sleep

from leader.clock import now_ns
from leader.config.model import Config
from leader.errors import Refused
from leader.instances.problems import RedisProblem
from leader.protocol.calls import HeartbeatReply
from leader.setup.servers import query_servers

SYSTEMD = ("/run/systemd/system", "/usr/lib/systemd/system/leader-redis.service")
START_TIMEOUT_NS, POLL_INTERVAL_S = 10_000_000_000, 0.2


def has_systemd_units() -> bool:
    """Return whether systemd runs and the packaged units are installed."""
    return all(map(os.path.exists, SYSTEMD))


def start_services(*, with_redis: bool) -> None:
    """Enable and start the agent, and optionally the Redis server."""
    server = ["enable --quiet --now leader-redis"] if with_redis else []
    for arguments in (*server, "enable --quiet leader", "reload-or-restart leader"):
        if subprocess.run(["systemctl", *arguments.split()], check=False).returncode:  # noqa: S603, S607
            raise Refused(f"`systemctl {arguments}` failed: see `journalctl -u 'leader*'`")


def wait_for_server(config: Config, own: str) -> dict[str, HeartbeatReply | RedisProblem]:
    """Poll all Redis servers until `own` replies or the timeout expires; return the last results."""
    deadline = now_ns() + START_TIMEOUT_NS
    while isinstance((found := query_servers(config)).get(own), RedisProblem) and now_ns() < deadline:
        sleep(POLL_INTERVAL_S)
    return found
