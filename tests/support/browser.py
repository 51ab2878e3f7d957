"""A headless browser that opens the project's pages and reports their requests and errors.

Two pipes control it (`--remote-debugging-pipe`), so it opens no port. Background networking is off.
"""

import fcntl
import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

FLAGS = (
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    *(("--no-sandbox",) if os.geteuid() == 0 else ()),  # Chromium's sandbox does not start as root
)
MIN_SPARE_FD = 100
"""A file descriptor number above those of the control pipes, 3 and 4."""


class Page:
    """One browser page. `events` holds the DevTools events received."""

    def __init__(self, orders: int, answers: int) -> None:
        self.events: list[dict[str, Any]] = []
        self._orders, self._answers = orders, os.fdopen(answers, "rb", closefd=False)
        self._session, self._number, self._left = "", 0, b""
        target = self.ask("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.ask("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Network", "Log", "Runtime", "Audits"):
            self.ask(f"{domain}.enable")

    def ask(self, method: str, **parameters: object) -> dict[str, Any]:
        """Send a DevTools command, and return its result."""
        self._number += 1
        session = {"sessionId": self._session} if self._session else {}
        order = {"id": self._number, "method": method, "params": parameters, **session}
        os.write(self._orders, json.dumps(order).encode() + b"\0")
        while True:
            told = self._next()
            if told.get("id") == self._number:
                assert "error" not in told, told
                return dict(told["result"])

    def open(self, url: str, width: int, scheme: str) -> None:
        """Load a page at this window width, in the `light` or `dark` color scheme."""
        self.events.clear()
        self.ask(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=800,
            deviceScaleFactor=1,
            mobile=width < 500,
        )
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.ask("Emulation.setEmulatedMedia", features=features)
        self.ask("Page.navigate", url=url)
        self.wait_for("Page.loadEventFired")

    def wait_for(self, event: str, times: int = 1) -> None:
        """Wait until the event has occurred `times` times."""
        while len(self.told(event)) < times:
            self._next()

    def told(self, event: str) -> list[dict[str, Any]]:
        """Return the parameters of each received event of this type."""
        return [told["params"] for told in self.events if told["method"] == event]

    def value(self, expression: str) -> Any:
        """Evaluate a JavaScript expression in the page."""
        answer = self.ask("Runtime.evaluate", expression=expression, returnByValue=True)
        assert "exceptionDetails" not in answer, answer
        return answer["result"].get("value")

    def _next(self) -> dict[str, Any]:
        while b"\0" not in self._left:
            more = self._answers.read1()
            assert more, "the browser has ended"
            self._left += more
        message, _, self._left = self._left.partition(b"\0")
        told = dict(json.loads(message))
        if "method" in told:
            self.events.append(told)
        return told


@contextmanager
def browser() -> Iterator[Page]:
    """Run `chromium` from PATH with an empty profile, and yield a page."""
    program = shutil.which("chromium")
    assert program is not None
    (orders_read, orders), (answers, answers_written) = os.pipe(), os.pipe()
    high = [
        fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, MIN_SPARE_FD)
        for descriptor in (orders_read, answers_written)
    ]
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        actions = [(os.POSIX_SPAWN_DUP2, high[0], 3), (os.POSIX_SPAWN_DUP2, high[1], 4)]
        words = [program, *FLAGS, f"--user-data-dir={profile}", "about:blank"]
        process = os.posix_spawn(program, words, {**os.environ, "HOME": profile}, file_actions=actions)
        for descriptor in (orders_read, answers_written, *high):
            os.close(descriptor)
        try:
            yield Page(orders, answers)
        finally:
            os.close(orders)  # the browser exits when the pipe closes
            os.waitpid(process, 0)
            os.close(answers)
