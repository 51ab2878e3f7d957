"""What a program may ask this node's agent about the cluster, with a deadline on every question.

Those who type `leader status` wait while this loads, so it needs little of the standard library.
"""

import os
from typing import Any

from leader.api.transport import ask, checked, document, path_of, unreachable
from leader.clock import SECOND_NS, now_ns
from leader.paths import client_socket

DEFAULT_TIMEOUT_S = 1.0


class Asker:
    """Somebody who asks one agent. It holds no connection between two questions."""

    def __init__(
        self, socket_path: str | os.PathLike[str] | None = None, timeout: float = DEFAULT_TIMEOUT_S
    ) -> None:
        """Without a path, it is found as `leader is-leader` finds it; `timeout` is seconds per question.

        Raises:
            ConfigurationError: the path is longer than the kernel takes.
        """
        self.socket_path = client_socket(os.environ, os.fspath(socket_path) if socket_path else None)
        self.timeout = timeout

    def _deadline_ns(self) -> int:
        """When a question that is asked now has taken too long."""
        return now_ns() + int(self.timeout * SECOND_NS)


class Questions(Asker):
    """The part of a client that only asks."""

    def status(self) -> dict[str, object]:
        """All that the agent knows.

        Raises:
            AgentUnreachable: no answer in time.
        """
        return self._ask("/v1/status", self._deadline_ns())

    def election(self, election: str = "default") -> dict[str, object]:
        """One election in detail.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: no answer in time.
        """
        return self._ask(path_of(election), self._deadline_ns())

    def history(self) -> dict[str, object]:
        """Who led when and why no longer, and what befell this node: two lists, the newest first.

        Raises:
            AgentUnreachable: no answer in time.
        """
        return self._ask("/v1/history", self._deadline_ns())

    def jobs(self, job: str = "") -> list[dict[str, object]]:
        """What `once` ran: each job with its last ticks, or one of them; none of an unknown one.

        Raises:
            AgentUnreachable: no answer in time.
        """
        found = self._ask("/v1/jobs", self._deadline_ns())["jobs"]
        return [entry for entry in found if job in ("", entry["job"])]

    def work(self, election: str = "default") -> str:
        """What runs here under the leadership of an election, in words; empty if nothing does.

        Raises:
            UnknownElection: there is none of that name.
            AgentUnreachable: no answer in time.
        """
        return str(self._ask(path_of(election, "/work"), self._deadline_ns())["running"])

    def _ask(self, path: str, deadline_ns: int) -> dict[str, Any]:
        """The document at a path."""
        try:
            status, body = ask(self.socket_path, path, deadline_ns)
            content = document(body)
        except (OSError, ValueError) as error:
            raise unreachable(self.socket_path, error) from error
        return checked(status, content, self.socket_path)
