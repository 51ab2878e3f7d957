"""Is this node's agent sound? Asked by the health check of a container, as `python -m leader.api.alive`.

An agent whose instances are away is sound: to replace its container would mend nothing.
"""

import os
import sys

from leader.api.claims import IS_THERE, OK, exchange, read_head
from leader.clock import now_ns
from leader.errors import AgentUnreachable
from leader.paths import client_socket

PATIENCE_NS = 5_000_000_000


def is_alive(path: str) -> bool:
    """Whether an agent answers there, and says that its loops turn."""
    try:
        return read_head(path, exchange(path, IS_THERE, now_ns() + PATIENCE_NS))[0] == OK
    except AgentUnreachable:
        return False


if __name__ == "__main__":
    sys.exit(not is_alive(client_socket(os.environ)))
