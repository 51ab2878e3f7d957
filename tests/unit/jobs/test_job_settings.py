"""Job settings: the crontab variable and the option of `leader once` accept and refuse the same values."""

import shlex

import pytest

from leader.api.job_settings import (
    ALERT_AFTER,
    CATCH_UP,
    GAP,
    MAX_RUN,
    OVERLAP,
    RETRIES,
    RETRY_DELAY,
    JobSetting,
    JobSettings,
)
from leader.cron.resolve import resolve_call, resolve_line
from leader.model.runs import MAX_STORED_RUNS


@pytest.fixture(autouse=True)
def restore_shell_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    """Resolving a line sets SHELL."""
    monkeypatch.setenv("SHELL", "/usr/bin/leader-once")


@pytest.mark.parametrize(
    ("setting", "text", "expected"),
    [
        (OVERLAP, "Skip", "skip"),
        (OVERLAP, "ALLOW", "allow"),
        (OVERLAP, "", "allow"),
        (MAX_RUN, "4 min", 240_000),
        (MAX_RUN, "1w", 604_800_000),
        (MAX_RUN, "", 0),
        (RETRIES, "0", 0),
        (RETRIES, "03", 3),
        (RETRIES, "100", 100),
        (RETRY_DELAY, "", 30_000),
        (RETRY_DELAY, "0", 0),
        (RETRY_DELAY, "1H", 3_600_000),
        (CATCH_UP, "6h", 21_600_000),
        (ALERT_AFTER, "", 1),
        (ALERT_AFTER, "1", 1),
        (ALERT_AFTER, "10", MAX_STORED_RUNS),
        (GAP, "12s", 12_000),
        (GAP, "", 45_000),
    ],
)
def test_variable_and_option_accept_same_value(setting: JobSetting, text: str, expected: int) -> None:
    """An empty value selects the default."""
    line = resolve_line(f"{setting.variable}={shlex.quote(text)} true", {}, "root")
    call = resolve_call("once", ["job", setting.option, text, "-c", "true"])
    assert line is not None
    assert (line.error, call.error) == ("", "")
    assert setting.from_options(line.values) == setting.from_options(call.values) == expected


@pytest.mark.parametrize(
    ("setting", "text"),
    [
        (OVERLAP, "never"),
        (MAX_RUN, "0s"),
        (MAX_RUN, "4M"),
        (MAX_RUN, "30"),
        (RETRIES, "-1"),
        (RETRIES, "101"),
        (RETRIES, "three"),
        (RETRY_DELAY, "2h"),
        (CATCH_UP, "yes"),
        (CATCH_UP, "5w"),
        (ALERT_AFTER, "0"),
        (ALERT_AFTER, "11"),
        (ALERT_AFTER, "5m"),
        (GAP, "8d"),
        (GAP, "10"),
    ],
)
def test_variable_and_option_refuse_same_value(setting: JobSetting, text: str) -> None:
    """The two messages differ only in the name of the setting."""
    line = resolve_line("true", {setting.variable: text}, "root")
    call = resolve_call("once", ["job", setting.option, text, "-c", "true"])
    assert line is not None
    assert line.error.startswith(f"{setting.variable}: ")
    assert call.error == line.error.replace(setting.variable, setting.option)


def test_retry_delay_doubles_up_to_one_hour() -> None:
    """There is one delay for each retry."""
    assert JobSettings.from_options({}).retry_delays_ms == []
    assert JobSettings.from_options({"--retries": "3"}).retry_delays_ms == [30_000, 60_000, 120_000]
    assert JobSettings.from_options({"--retries": "3", "--retry-delay": "20m"}).retry_delays_ms == [
        1_200_000,
        2_400_000,
        3_600_000,
    ]


def test_retries_option_needs_shell_line() -> None:
    """A redirection after `--` belongs to the calling shell, which would open it only once."""
    assert "--retries needs -c" in resolve_call("once", ["job", "--retries", "1", "--", "pg_dump"]).error
