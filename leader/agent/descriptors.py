"""The division of the open-file limit between API clients and the agent.

The limit is divided at startup, so that clients can never use up the descriptors needed for Redis, files
and hooks.
"""

from dataclasses import replace

from leader.http_server.limits import TCP_LIMITS, HttpServerLimits

RESERVED_FILES = 128
"""Descriptors reserved for the agent and its child processes."""
FILES_PER_INSTANCE = 8
"""Per Redis server: three connections, their replacements, and DNS lookups."""


def connection_limits(files: int, instances: int) -> tuple[HttpServerLimits, HttpServerLimits]:
    """Return the API's connection limits: one set for the Unix socket and one for TCP.

    `files` is the process's open-file limit. Part of it is reserved for the agent itself and for its
    connections to the Redis servers, whose number is `instances`.
    """
    available = max(files // 4, files - RESERVED_FILES - FILES_PER_INSTANCE * instances)
    local, remote = HttpServerLimits(), TCP_LIMITS
    if available >= local.descriptors + remote.descriptors:
        return local, remote
    remote = _scale_limits(remote, min(remote.connections, available // 8))
    available -= remote.connections
    # Jobs get at least half, and the rest keeps the agent reachable while they use all of it.
    local = _scale_limits(local, min(local.connections, available // 2))
    job_slots = max(1, (available - local.connections) // 2)
    return replace(local, job_streams=job_slots, job_waiting=job_slots), remote


def _scale_limits(limits: HttpServerLimits, connections: int) -> HttpServerLimits:
    """Return HTTP server limits for at most `connections` connections.

    The limits on streams and on pending requests are scaled by the same factor as the connection limit.
    """
    share = connections / limits.connections
    return replace(
        limits,
        connections=max(1, connections),
        streams=max(1, int(limits.streams * share)),
        waiting=max(1, int(limits.waiting * share)),
    )
