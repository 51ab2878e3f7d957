"""Leases and timeouts for tests whose subject is not timing, so that a loaded machine does not fail them."""

STABLE_LEASE = "5s"
"""A leader keeps its term through a stall of 2.8 s. With the tests' default lease, 1.2 s can end it."""

LONG_TIMEOUT = ("--timeout", "20s")
"""Options for `is-leader`, `status` and `history`, which wait only 1 s for the agent by default."""
