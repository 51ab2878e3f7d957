"""Crontabs in a directory of their own, and the inventories that agents report."""

import json
from pathlib import Path
from typing import Any

from leader.api.transport import send_request
from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS
from tests.support.node import Node
from tests.support.polling import until


class CrontabTree:
    """A directory for `LEADER_CRON_ROOT`."""

    def __init__(self, root: Path) -> None:
        self.root = root
        for directory in ("etc/cron.d", "var/spool/cron/crontabs"):
            (root / directory).mkdir(parents=True)

    def write(self, text: str, name: str = "/etc/cron.d/jobs", mode: int = 0o600) -> Path:
        """Replace a crontab atomically, and return its real path."""
        staged = self.root / "staged"
        staged.write_bytes(text.encode(errors="surrogateescape"))
        staged.chmod(mode)
        path = self.root / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        return staged.replace(path)


def inventory_document(node: Node) -> dict[str, Any]:
    """Return a node's response to `GET /v1/inventory`."""
    return json.loads(send_request(str(node.socket), "/v1/inventory", now_ns() + MINUTE_NS)[1])


def inventory_of(node: Node, seen_by: Node | None = None) -> dict[str, Any]:
    """Wait for a node's current inventory, and return it merged with the node's cron status."""

    def find() -> dict[str, Any] | None:
        document = inventory_document(seen_by or node)
        for status in document["nodes"]:
            if status["name"] == node.name and status["inventory"] and not status["stale"]:
                return status | document["inventories"][status["inventory"]]
        return None

    return until(find, f"the inventory of {node} is known", 60)
