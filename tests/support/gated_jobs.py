"""Jobs under real guards that run until the test lets them finish, and the tickets of their runs."""

import json

import redis

from tests.support.job_api import status_of
from tests.support.node import CLUSTER, Node
from tests.support.polling import WAIT_TIMEOUT_S, until


class GatedJob:
    """One call of `leader once`. Its shell runs `prelude`, and then waits for `finish`."""

    def __init__(self, node: Node, name: str, *options: str, prelude: str = ":") -> None:
        self.node, self.name = node, name
        self._started, self._gate, self._output = (
            node.directory / f"{name}.{suffix}" for suffix in ("started", "gate", "output")
        )
        script = f"{prelude}; : > {self._started}; until [ -e {self._gate} ]; do sleep 0.1; done"
        self.guard = node.begin("once", name, *options, "-c", script, output=self._output)

    @property
    def has_started(self) -> bool:
        """Whether the command has started."""
        return self._started.exists()

    @property
    def output(self) -> str:
        """What cron would mail."""
        return self._output.read_text()

    def wait_until_started(self) -> None:
        """Wait until the command runs."""
        until(lambda: self.has_started, f"{self.name} starts")

    def wait_until_waiting(self) -> None:
        """Wait until the run is known to wait for its turn."""
        until(lambda: is_waiting(self.node, self.name), f"{self.name} waits")

    def wait(self) -> int:
        """Wait for the guard, and return its exit code."""
        return self.guard.wait(WAIT_TIMEOUT_S)

    def finish(self) -> int:
        """Let the command succeed, and return the guard's exit code."""
        self._gate.touch()
        return self.wait()


def stored_records(node: Node, table: str) -> dict[str, str]:
    """Return a table's records on the node's first Redis server, by key."""
    with redis.Redis.from_url(node.settings.urls[0], decode_responses=True) as server:
        records = server.hscan_iter(f"leader:{CLUSTER}:records", f"{table}/*")
        return {path.partition("/")[2]: text for path, text in records}


def is_waiting(node: Node, job: str) -> bool:
    """Return whether a run of the job in the default election waits on this node."""
    tickets = json.loads(stored_records(node, "run-tickets").get(f"{job}:default:{node}", "[]"))
    return any("stage" in ticket and "has_ended" not in ticket for ticket in tickets)


def final_state(node: Node, job: str) -> str:
    """Wait until the node knows that the job's latest run has ended, and return its state."""
    until(lambda: status_of(node, job)["runs"][0]["state"] != "running", f"{node} knows the end of {job}")
    return status_of(node, job)["runs"][0]["state"]
