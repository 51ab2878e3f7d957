"""The routes of a real agent, and their responses as text."""

import contextlib

from leader.base.clock import now_ns
from tests.support.agents import Node
from tests.support.polling import NS_PER_S
from tests.support.unix import UnixConnection

ROUTES = (
    "/metrics",
    "/v1/status",
    "/v1/history",
    "/v1/jobs",
    "/v1/elections/default",
    "/readyz",
    "/health",
    "/leader",
    "/",
)


def body(node: Node, route: str) -> str:
    """Return the API's response as text."""
    connection = UnixConnection(str(node.socket), now_ns() + 10 * NS_PER_S)
    with contextlib.closing(connection):
        connection.request("GET", route)
        return connection.getresponse().read().decode()
