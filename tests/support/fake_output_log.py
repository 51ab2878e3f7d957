"""A fake agent that grants every claim, and records the chunks of output that guards post."""

import base64
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer

from tests.support.polling import until


class FakeLogAgent(ThreadingUnixStreamServer):
    """The server. A test may change its attributes at any time."""

    daemon_threads = True
    request_queue_size = 1024

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), _Handler)
        self.path = path
        self.logs_output = True
        self.retry_status = 200
        self.status_for_chunk = lambda _chunk: 200
        self.chunks = []
        """The stored chunks, with decoded data."""
        self.results = []

    def output(self, attempt: int = 1) -> bytes:
        """Return the stored data of an attempt."""
        data = {chunk["position"]: chunk["data"] for chunk in self.chunks if chunk["attempt"] == attempt}
        return b"".join(data.values())

    def ends(self) -> list[str]:
        """Return the `end` of each attempt, in order of arrival."""
        return [chunk["end"] for chunk in self.chunks if "end" in chunk]

    def wait_for_end(self) -> None:
        """Wait for the last chunk of a run."""
        until(lambda: "run" in self.ends(), "the run's log ends")


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        agent, status, headers = self.server, 200, {}
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        match self.path.rpartition("/")[2]:
            case "claim" | "start" | "late":
                headers = {"Claim": "yours", "Term": 7, "Node": "a", "Cluster": "test", "Tick": "now"}
                headers["Keep-Output"] = 1
                if agent.logs_output and body["sends_output"]:
                    headers["Log-Output"] = 1
            case "retry":
                status, headers = agent.retry_status, {"Error": "the job is disabled"}
            case "end":
                agent.results.append(body | {"output": base64.b64decode(body.get("output", ""))})
            case "output":
                body["data"] = base64.b64decode(body["data"])
                if (status := agent.status_for_chunk(body)) == 200:
                    agent.chunks.append(body)
        lines = "".join(f"Leader-{name}: {value}\r\n" for name, value in headers.items())
        with suppress(ConnectionError):
            self.wfile.write(f"HTTP/1.0 {status} Status\r\n{lines}\r\n".encode())

    def log_message(self, *_) -> None:
        pass


@contextmanager
def fake_log_agent(path: Path) -> Iterator[FakeLogAgent]:
    """Serve at `path` during the block."""
    with FakeLogAgent(path) as agent:
        threading.Thread(target=agent.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield agent
        finally:
            agent.shutdown()
