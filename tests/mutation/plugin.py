"""The pytest plugin of `make mutate`: it records what each test reaches, or runs a list of tests in order."""

import json
import mmap
import os
import zlib
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.mutation.probes import MAX_PROBES, WORKER_VARIABLE

TEST_ID = pytest.StashKey[str]()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add an option for each of the two tasks."""
    parser.addoption("--record-probes", type=Path, help="write each test's probes to this directory")
    parser.addoption("--test-list", type=Path, help="run the tests in this JSON file, in its order")


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Set up before conftest.py imports `leader`, which looks for the probe file only once."""
    options = early_config.known_args_namespace
    if options.record_probes:
        early_config.pluginmanager.register(ProbeRecorder(options.record_probes))
    if options.test_list:
        early_config.pluginmanager.register(OrderedSelection(options.test_list))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Keep a test's ID, to which xdist later appends its group."""
    item.stash[TEST_ID] = item.nodeid


class ProbeRecorder:
    """Creates this worker's probe file, and saves and clears it after each test."""

    def __init__(self, directory: Path) -> None:
        pid = os.environ[WORKER_VARIABLE] = str(os.getpid())
        self._results = directory / f"{pid}.jsonl"
        self._seconds = 0.0
        with (directory / pid).open("w+b") as file:
            os.fchmod(file.fileno(), 0o666)  # some tests start commands as other users
            file.truncate(MAX_PROBES)
            self._probes = mmap.mmap(file.fileno(), 0)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Add up the durations of a test's setup, call and teardown."""
        self._seconds += report.duration

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Run one test."""
        self._seconds, self._probes[:] = 0.0, bytes(MAX_PROBES)
        result = yield
        with self._results.open("a") as file:
            row = [item.stash[TEST_ID], self._seconds, zlib.compress(self._probes).hex()]
            print(json.dumps(row), file=file)
        return result


class OrderedSelection:
    """Runs the tests that a file lists, and keeps the ID of the current one in a file beside it."""

    def __init__(self, path: Path) -> None:
        self._tests = json.loads(path.read_text())
        self._current = path.with_suffix(".current")

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        """Select and order the tests."""
        by_id = {item.stash[TEST_ID]: item for item in items}
        items[:] = [by_id[test] for test in self._tests if test in by_id]

    @pytest.hookimpl(optionalhook=True)
    def pytest_timeout_set_timer(self) -> bool:
        """Turn off pytest-timeout, which would report a hang as a failure. The caller has a timeout."""
        return True

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        """Name the test beforehand, since a bug may hang or kill this process."""
        self._current.write_text(nodeid)
