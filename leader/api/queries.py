"""Read-only queries to the local agent, each with a deadline.

`leader status` loads this module at startup, so it imports little.
"""

import os
from typing import Any

from leader.api.transport import (
    check_query_response,
    election_path,
    parse_json_object,
    send_request,
    unreachable_error,
)
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.base.paths import client_socket

DEFAULT_TIMEOUT_S = 1.0


class AgentClientBase:
    """Base class of the agent's clients, with the socket path and request timeout but no connection."""

    def __init__(
        self, socket_path: str | os.PathLike[str] | None = None, timeout: float = DEFAULT_TIMEOUT_S
    ) -> None:
        """Store the path of the agent's socket and the timeout per request, in seconds.

        Without a `socket_path`, the client uses the same socket as the `leader` command.

        Raises:
            ConfigurationError: the path is too long for a socket.
        """
        self.socket_path = client_socket(os.environ, os.fspath(socket_path) if socket_path else None)
        self.timeout = timeout

    def _deadline_ns(self) -> int:
        """Return the deadline for a request sent now."""
        return now_ns() + int(self.timeout * SECOND_NS)


class ReadOnlyAgentClient(AgentClientBase):
    """The read-only part of the blocking client."""

    def status(self) -> dict[str, object]:
        """Return the agent's full view of the cluster.

        Raises:
            AgentUnreachable: the agent did not respond in time.
        """
        return self._get_json("/v1/status")

    def election(self, election: str = "default") -> dict[str, object]:
        """Return the details of one election.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the agent did not respond in time.
        """
        return self._get_json(election_path(election))

    def history(self) -> dict[str, object]:
        """Return the history of leaders and of this node's incidents, such as freezes and clock jumps.

        The result is a dictionary with one list for each, sorted newest first.

        Raises:
            AgentUnreachable: the agent did not respond in time.
        """
        return self._get_json("/v1/history")

    def jobs(self, job: str = "") -> list[dict[str, object]]:
        """Return the jobs that run through `leader once`, each with its recent runs.

        If `job` is given, return only the jobs of that name. An unknown name gives an empty list.

        Raises:
            AgentUnreachable: the agent did not respond in time.
        """
        found = self._get_json("/v1/jobs")["jobs"]
        return [entry for entry in found if job in ("", entry["job"])]

    def work(self, election: str = "default") -> str:
        """Describe the work running on this node under an election; return an empty string if there is none.

        Raises:
            UnknownElection: the election does not exist.
            AgentUnreachable: the agent did not respond in time.
        """
        return str(self._get_json(election_path(election, "/work"))["running"])

    def _get_json(self, path: str) -> dict[str, Any]:
        """Fetch the JSON object at an API path."""
        try:
            status, body = send_request(self.socket_path, path, self._deadline_ns())
            content = parse_json_object(body)
        except (OSError, ValueError) as error:
            raise unreachable_error(self.socket_path, error) from error
        return check_query_response(status, content, self.socket_path)


def fetch_document(client: ReadOnlyAgentClient, path: str) -> dict[str, Any]:
    """Fetch a JSON object from the agent's API endpoint at `path`.

    The CLI uses this for endpoints that have no method in the public client.

    Raises:
        AgentUnreachable: the agent did not respond in time.
        RouteUnavailableError: it lacks the route, or the route's feature is down.
    """
    return client._get_json(path)  # noqa: SLF001 - defined in this module
