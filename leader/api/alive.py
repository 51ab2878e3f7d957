"""The container health check, run as `python -m leader.api.alive`.

An agent that cannot reach its Redis servers counts as alive: replacing the container would not help.
"""

import os
import sys

from leader.api.claims import LIVENESS_REQUEST, OK, exchange, read_head
from leader.base.clock import now_ns
from leader.base.paths import client_socket
from leader.errors import AgentUnreachable

TIMEOUT_NS = 5_000_000_000


def is_alive(path: str) -> bool:
    """Return whether the agent listening on the socket `path` passes its liveness check."""
    try:
        return read_head(path, exchange(path, LIVENESS_REQUEST, now_ns() + TIMEOUT_NS))[0] == OK
    except AgentUnreachable:
        return False


if __name__ == "__main__":
    sys.exit(not is_alive(client_socket(os.environ)))
