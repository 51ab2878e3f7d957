"""Recognize a process that systemd runs as a service."""

import os


def is_systemd_service() -> bool:
    """Return whether this is a system service's own process, and not one that inherited its variables."""
    return "INVOCATION_ID" in os.environ and os.getppid() == 1
