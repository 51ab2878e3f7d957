"""A reload that takes as long as it would on a busy machine."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager

import psutil

from tests.support.node import Node
from tests.support.polling import until

SLOW_RELOAD_S = 2.5
"""Longer than the default timeout of `leader is-leader` plus a second, and shorter than half of 10 s."""


@contextmanager
def stalled_reload(node: Node) -> Iterator[None]:
    """Reload the agent, and keep its new process from responding until the block ends."""
    process = psutil.Process(node.pid)
    node.signal(signal.SIGHUP)
    until(lambda: process.num_threads() == 1, f"{node} has re-executed itself")
    with node.paused():
        yield
    until(node.answers, f"{node} answers")
