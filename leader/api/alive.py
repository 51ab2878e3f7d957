"""`python -m leader.api.alive`: a silent `leader health --live`, which existing container images call."""

import os
import sys

from leader.api.probes import LIVE, run_probe
from leader.base.paths import choose_client_socket


def is_alive(path: str) -> bool:
    """Return whether the agent listening on the socket `path` passes its liveness check."""
    return not run_probe(LIVE, path)


if __name__ == "__main__":
    sys.exit(not is_alive(choose_client_socket(os.environ)))
