"""A pytest plugin that keeps the workers from all compiling the same modules."""

import fcntl
import os
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@contextmanager
def locked(path: Path) -> Iterator[None]:
    """Hold an exclusive lock on a file or directory."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


class StaggeredCollection:
    """Lets one worker at a time do each step whose result is cached on disk.

    All workers collect the same files in the same order. In a fresh clone, each would find no bytecode yet,
    and compile everything itself, which takes twice as long as the collection.
    """

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Generator[None, object, object]:
        """Import a test file."""
        if not isinstance(collector, pytest.Module):
            return (yield)
        with locked(collector.path):
            return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self, config: pytest.Config) -> Generator[None, object, object]:
        """Let Hypothesis search all imported modules for constants."""
        with locked(config.rootpath):
            return (yield)
