"""Pytest plugins that keep the output of a run to about one screen."""

from collections.abc import Generator, Sequence

import pytest

from tests.support.requirements import IN_CI, describe_remedies, is_expected_skip

FIGURES_PROPERTY = "figures"
"""The report property that holds a test's statistics."""
PROGRESS_STEPS = 10
TERMINAL_PROGRESS_STEPS = 1000


class ProgressReport:
    """Replaces pytest's character per test with a count, and names each failure as it happens.

    On a terminal the count is updated in place. Elsewhere it gets a line for each tenth of the run.
    """

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._total = 0
        self._finished = 0

    @property
    def _terminal(self) -> pytest.TerminalReporter:
        return self._config.pluginmanager.get_plugin("terminalreporter")

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self) -> Generator[None, tuple[str, str, str], tuple[str, str, str]]:
        """Remove the character that pytest prints for each test."""
        category, _, word = yield
        return category, "", word

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Note the number of tests in a run without xdist, and turn off its line for each file."""
        self._total = len(session.items)
        self._terminal.showfspath = False

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_node_collection_finished(self, ids: Sequence[str]) -> None:
        """Note the number of tests, which only the workers collect."""
        self._total = len(ids)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Name a failed test at once, since its details only come at the end."""
        if report.failed:
            self._write(f"FAILED {report.nodeid}", is_temporary=False)

    def pytest_runtest_logfinish(self) -> None:
        """Count a finished test."""
        self._finished += 1
        steps = TERMINAL_PROGRESS_STEPS if self._terminal.isatty else PROGRESS_STEPS
        step = self._finished * steps // self._total
        previous_step = (self._finished - 1) * steps // self._total
        if step > previous_step:
            self._write(f"{self._finished} of {self._total} tests finished", is_temporary=True)

    def _write(self, line: str, *, is_temporary: bool) -> None:
        if self._terminal.isatty:
            self._terminal.rewrite(line if is_temporary else f"{line}\n", erase=True)
        else:
            self._terminal.write_line(line)
        self._terminal.flush()


class FiguresReport:
    """Prints the statistics that tests recorded with the `figures` fixture."""

    def __init__(self) -> None:
        self._figures: list[tuple[str, str]] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record one test's statistics."""
        if report.when == "call":
            texts = [str(text) for name, text in report.user_properties if name == FIGURES_PROPERTY]
            self._figures += [(report.nodeid, text) for text in texts]

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print all statistics."""
        if self._figures:
            terminalreporter.section("figures")
        for nodeid, text in self._figures:
            terminalreporter.line(f"{nodeid}:")
            for line in text.splitlines():
                terminalreporter.line(f"    {line}")


class SkipReport:
    """Says in one line what the skipped tests need. In CI, which installs everything, they fail the run."""

    def __init__(self) -> None:
        self._reasons: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Record a skipped test, ignoring expected failures and expected skips."""
        if not report.skipped or hasattr(report, "wasxfail"):
            return
        reason = _skip_reason(report)
        if not is_expected_skip(reason):
            self._reasons[report.nodeid] = reason

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        """Record a skipped file."""
        if report.skipped:
            self._reasons[report.nodeid] = _skip_reason(report)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        """Fail a run in CI that skipped a test and passed otherwise."""
        if IN_CI and self._reasons and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """Print the remedies, or in CI each skipped test."""
        if not self._reasons:
            return
        if not IN_CI:
            terminalreporter.line(f"For the skipped tests: {describe_remedies(self._reasons.values())}")
            return
        terminalreporter.section("skipped, which fails a run in CI", red=True)
        for nodeid, reason in sorted(self._reasons.items()):
            terminalreporter.line(f"{nodeid}: {reason}")


def _skip_reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
    return str(reason).removeprefix("Skipped: ")
