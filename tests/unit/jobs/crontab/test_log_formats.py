"""The lines that the two log formats of `leader cron` produce."""

import io
import json

import pytest

from leader.jobs.crontab.container.log_formats import (
    MAX_LINE_BYTES,
    JsonErrorStream,
    JsonLogFormat,
    TextLogFormat,
    run_fields,
)

RUN, NO_RUN = {"job": "dump", "scheduled": "1970-01-01T00:01:00Z"}, {}


def test_only_a_job_has_fields_that_name_its_run():
    """The launcher's lines already name their own jobs."""
    assert [run_fields(job, 60_000) for job in ("dump", "")] == [RUN, NO_RUN]
    assert TextLogFormat().format_lines([b"late | text"], NO_RUN) == b"late | text\n"


@pytest.mark.parametrize(
    ("level", "fields", "line"),
    [
        ("info", NO_RUN, b"leader cron | text\n"),
        ("warning", NO_RUN, b"leader cron | warning: text\n"),
        ("warning", RUN, b"dump | leader: text\n"),
    ],
)
def test_text_message_begins_with_its_job_or_the_scheduler(level, fields, line):
    """`leader:` tells it from the job's own output."""
    assert TextLogFormat().format_message("text", level, fields) == line


def test_json_line_limit_of_the_launcher_fits_a_wrapped_line_of_its_job():
    """Each NUL byte becomes an escape of six bytes, and splitting the result would break the object."""
    log_format = JsonLogFormat()
    wrapped = log_format.format_lines([bytes(MAX_LINE_BYTES)], RUN)
    assert log_format.max_line_bytes(RUN) == MAX_LINE_BYTES
    assert log_format.max_line_bytes(NO_RUN) > len(wrapped)


@pytest.mark.parametrize(("line", "is_unchanged"), [(b'{"a": 1}\r', True), (b'{"a":\r1}', False)])
def test_json_object_is_wrapped_if_a_carriage_return_divides_it(line, is_unchanged):
    """Many readers would end the line there."""
    assert (JsonLogFormat().format_lines([line], RUN) == line + b"\n") == is_unchanged


def test_error_stream_writes_each_complete_line_at_once_as_an_error():
    """A traceback arrives in pieces, just before the process ends."""
    written = io.BytesIO()
    stream = JsonErrorStream(io.TextIOWrapper(written))
    assert [stream.write(text) for text in ("Trace", "back\nError\nrest")] == [5, 15]
    objects = map(json.loads, written.getvalue().splitlines())
    assert [(each["level"], each["message"]) for each in objects] == [
        ("error", "Traceback"),
        ("error", "Error"),
    ]
