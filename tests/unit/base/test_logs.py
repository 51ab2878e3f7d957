"""The agent's log escapes untrusted text and is rate-limited, so that it cannot fill the disk."""

import json
import logging
import os
import re
import subprocess
import sys

import pytest

from leader.base import clock as leader_clock
from leader.base import logs
from leader.base.logs import (
    MAX_BUCKETS,
    RATE_LIMIT_BURST,
    RATE_LIMIT_INTERVAL_NS,
    JsonLogFormatter,
    LogRateLimiter,
    TextLogFormatter,
)

FORMATTERS = [TextLogFormatter(with_time=False), JsonLogFormatter()]
CONTROL_CHARACTERS = "web\x1b[2J\n\x9b31m\u202e\r1"


def record(message: str = "it happened", event: str = "x", **fields: object) -> logging.LogRecord:
    """Build the record of one logging call."""
    log_record = logging.LogRecord("leader", logging.WARNING, __file__, 1, message, None, None)
    log_record.event, log_record.fields = event, fields
    return log_record


class FakeClock:
    """A clock that advances only when a test sets it."""

    def __init__(self) -> None:
        self.now = 0

    def now_ns(self) -> int:
        """Return the current fake time."""
        return self.now


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    """Replace the clock that the log uses."""
    clock = FakeClock()
    monkeypatch.setattr(leader_clock, "now_ns", clock.now_ns)
    return clock


@pytest.mark.parametrize("style", FORMATTERS, ids=["text", "json"])
def test_log_line_contains_no_control_characters(style: logging.Formatter) -> None:
    """This holds for any node, server or user name, in the message and in the fields."""
    line = style.format(record(CONTROL_CHARACTERS, instance=CONTROL_CHARACTERS, reason=CONTROL_CHARACTERS))
    assert line.isprintable()
    assert "31m" in line


def test_json_log_line_is_valid_json_despite_control_characters() -> None:
    """Control characters are replaced or escaped, but the surrounding quotes are not."""
    assert json.loads(JsonLogFormatter().format(record(CONTROL_CHARACTERS, instance=CONTROL_CHARACTERS)))[
        "instance"
    ]


def test_repeated_log_lines_are_rate_limited_and_counted(clock: FakeClock) -> None:
    """A server that flaps all day causes one line per interval, with the number of suppressed lines."""
    limiter = LogRateLimiter()
    assert sum(limiter.filter(record(instance="i1")) for _ in range(1000)) == RATE_LIMIT_BURST
    clock.now += RATE_LIMIT_INTERVAL_NS
    one = record(instance="i1")
    assert limiter.filter(one)
    assert logs.fields_of(one)["left_out"] == 1000 - RATE_LIMIT_BURST
    assert not limiter.filter(record(instance="i1"))


def test_log_rate_limit_is_separate_per_server_event_and_user(clock: FakeClock) -> None:
    """One noisy source does not suppress the lines of another."""
    limiter = LogRateLimiter()
    for _ in range(1000):
        limiter.filter(record(instance="i1", uid=1))
    clock.now += 1
    assert limiter.filter(record(instance="i2", uid=1))
    assert limiter.filter(record(instance="i1", uid=2))
    assert limiter.filter(record(event="gained", instance="i1", uid=1))


def test_log_rate_limiter_memory_is_bounded(clock: FakeClock) -> None:
    """The buckets that have been idle longest are dropped."""
    limiter = LogRateLimiter()
    for uid in range(10 * MAX_BUCKETS):
        clock.now += 1
        limiter.filter(record(uid=uid))
    assert len(limiter._buckets) == MAX_BUCKETS


@pytest.mark.parametrize("formatter", FORMATTERS)
def test_traceback_is_logged_on_the_same_line(formatter: logging.Formatter) -> None:
    """It names the exception and the file that raised it."""
    with pytest.raises(ValueError, match="not a number") as raised:
        int("not a number")
    log_record = record()
    log_record.exc_info = raised.type, raised.value, raised.tb
    (line,) = formatter.format(log_record).splitlines()
    assert "ValueError: invalid literal" in line
    assert "test_logs.py" in line


@pytest.mark.parametrize("is_journal", [True, False], ids=["the journal", "an inherited variable"])
def test_warning_has_a_priority_only_if_stderr_is_the_journal(tmp_path, is_journal):
    """A job of cron inherits the variable with another stream. Its lines need the time instead."""
    code = "from leader.base import logs; logs.set_up('text'); logs.log.warning('low')"
    with (tmp_path / "log").open("w") as stream:
        status = os.fstat(stream.fileno()) if is_journal else tmp_path.stat()
        variables = {"JOURNAL_STREAM": f"{status.st_dev}:{status.st_ino}"}
        subprocess.run([sys.executable, "-c", code], env=variables, stderr=stream, check=True)
    prefix = "<4>" if is_journal else r"\d{4}-\S+Z "
    assert re.fullmatch(f"{prefix}warning low\n", (tmp_path / "log").read_text())
