"""Shared test configuration: requirements, ordering, and failing CI on skipped tests."""

import gc
import importlib.util
import os
import shutil
import signal
from collections.abc import Callable, Generator, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

POSTGRES = ":".join(sorted(map(str, Path("/usr/lib/postgresql").glob("*/bin")), reverse=True))
SYSTEM_PROGRAMS = f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin:{POSTGRES}"
"""Where to look for daemons: an ordinary user's PATH leaves them out."""

IN_CI = bool(os.environ.get("CI"))
SKIPPED = pytest.StashKey[dict[str, str]]()
FIGURES = "figures"
"""The report property that holds a test's statistics for the final summary."""
DEFAULT_SEEDS = 100 if IN_CI else 20
"""With 100 seeds, each simulation also checks that every kind of fault occurred."""
HANGS_S = 300
COMPUTING = {"simulation", "scenarios", "rules", "fuzz"}
"""Directories of CPU-bound tests."""

# No deadlines: in a fresh clone, Hypothesis first builds its character tables.
settings.register_profile(
    "leader", derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow]
)
settings.load_profile("leader")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Let a run choose how many seeds the simulation tries."""
    parser.addoption("--seeds", type=int, default=DEFAULT_SEEDS, help="seeds per simulation test")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plugins that report skips and statistics."""
    os.environ["LEADER_CRON_ROOT"] = "none"  # also for agents that wider fixtures start
    config.stash[SKIPPED] = {}
    config.pluginmanager.register(SkipAccount(config), "skip-account")
    config.pluginmanager.register(Figures(), "figures")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector from scanning the collected tests and their modules again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run cron tests first, then those with the longest timeouts, so that workers finish together.

    CPU-bound tests run at low priority, so their timeout is long and only catches hangs.
    """
    items.sort(key=lambda item: (item.get_closest_marker("cron") is None, -allowed_s(item)))
    for item in items:
        if item.path.parent.name in COMPUTING and item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(HANGS_S))


def allowed_s(item: pytest.Item) -> float:
    """The test's explicit timeout, or 0."""
    marker = item.get_closest_marker("timeout")
    return float(marker.args[0]) if marker and marker.args else 0


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Skip a test marked `needs(...)` if something that it names is not here."""
    for marker in item.iter_markers("needs"):
        absent = [thing for thing in marker.args if not is_here(thing)]
        if absent:
            pytest.skip(f"needs {', '.join(absent)}")


def is_here(thing: str) -> bool:
    """Whether this machine has it: `root`, `import:module`, `pidfd` in Python, or the name of a program."""
    if thing == "root":
        return os.geteuid() == 0
    if thing == "pidfd":
        return hasattr(os, "pidfd_open")
    if thing.startswith("import:"):
        return importlib.util.find_spec(thing.removeprefix("import:")) is not None
    return shutil.which(thing, path=SYSTEM_PROGRAMS) is not None


@pytest.fixture
def figures(record_property: Callable[[str, object], None]) -> Callable[[str], None]:
    """Records statistics for the final summary, from any worker."""
    return partial(record_property, FIGURES)


@pytest.fixture
def seeds(pytestconfig: pytest.Config) -> int:
    """How many seeds a simulation test tries: `--seeds`."""
    return int(pytestconfig.getoption("--seeds"))


@pytest.fixture(scope="session", autouse=True)
def usual_signals_for_children() -> None:
    """Let subprocesses receive SIGINT and similar signals, even under nohup or `&` in a script.

    Children inherit ignored signals, but handlers are reset for them. Each ignored signal therefore
    gets a no-op handler.
    """
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, lambda *_: None)


@pytest.fixture(autouse=True)
def computing_gives_way(request: pytest.FixtureRequest) -> Iterator[None]:
    """Lower the priority of CPU-bound tests, so that agents in other tests meet their deadlines."""
    if request.path.parent.name not in COMPUTING:
        yield
        return
    before = os.getpriority(os.PRIO_PROCESS, 0)
    os.setpriority(os.PRIO_PROCESS, 0, before + 10)
    yield
    with suppress(PermissionError):  # only root can go back
        os.setpriority(os.PRIO_PROCESS, 0, before)


@pytest.fixture(autouse=True)
def no_settings_of_the_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove inherited `LEADER_*` variables, except `LEADER_TEST_*`, and disable crontab scans."""
    for variable in os.environ:
        if variable.startswith("LEADER_") and not variable.startswith("LEADER_TEST_"):
            monkeypatch.delenv(variable)
    monkeypatch.setenv("LEADER_CRON_ROOT", "none")


class Figures:
    """Collects and prints test statistics."""

    def __init__(self) -> None:
        self._told: list[tuple[str, str]] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record one test's statistics."""
        if report.when == "call":
            told = [str(text) for name, text in report.user_properties if name == FIGURES]
            self._told += [(report.nodeid, text) for text in told]

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print all of it."""
        if self._told:
            terminalreporter.section("what was counted")
        for nodeid, text in self._told:
            terminalreporter.line(f"{nodeid}:")
            for line in text.splitlines():
                terminalreporter.line(f"    {line}")


class SkipAccount:
    """Remembers each skipped test; in CI, where everything is installed, one is a failure of the run."""

    def __init__(self, config: pytest.Config) -> None:
        self._skipped = config.stash[SKIPPED]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record a skipped test, ignoring expected failures."""
        if report.skipped and not hasattr(report, "wasxfail"):
            self._skipped[report.nodeid] = reason(report)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Take note of a skipped file."""
        if report.skipped:
            self._skipped[report.nodeid] = reason(report)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Fail a run in CI that skipped something and was good otherwise."""
        if IN_CI and self._skipped and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """List the skips that failed the run."""
        if not IN_CI or not self._skipped:
            return
        terminalreporter.section("skipped, which fails a run in CI", red=True)
        for nodeid, why in sorted(self._skipped.items()):
            terminalreporter.line(f"{nodeid}: {why}")


def reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    """The skip reason."""
    return str(report.longrepr[2]) if isinstance(report.longrepr, tuple) else str(report.longrepr)
