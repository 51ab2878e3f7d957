"""A real HAProxy in front of Redis servers."""

import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil

from tests.support.polling import WAIT_TIMEOUT_S, until
from tests.support.processes import running


@contextmanager
def balancer(file: Path, text: str) -> Iterator[Callable[[], None]]:
    """Run HAProxy with this configuration. Yield a function that reloads it, as `systemctl reload` does."""
    file.write_text(text)
    with running(["haproxy", "-q", "-W", "-db", "-f", str(file)]) as master:

        def reload() -> None:
            workers = set(psutil.Process(master.pid).children())
            master.send_signal(signal.SIGUSR2)
            until(lambda: set(psutil.Process(master.pid).children()) - workers, "a new worker has started")

        try:
            yield reload
        finally:
            master.terminate()  # it ends its workers
            master.wait(WAIT_TIMEOUT_S)


def replaced(text: str, *pairs: tuple[str, str]) -> str:
    """Apply these replacements, each of which must match."""
    for old, new in pairs:
        assert old in text, old
        text = text.replace(old, new)
    return text
