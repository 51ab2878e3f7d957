"""What all screens on a terminal share: labels, colours and local times. Pipes get none of these."""

import re
from dataclasses import replace

import pytest

from leader.base.snapshot import LeadershipHistoryView
from leader.display.history import history_report
from leader.display.job_list import summarize_jobs, with_labels
from leader.display.jobs import job_details, job_table, run_table
from leader.display.terminal import MAX_LAYOUT_ROWS, print_page, truncate
from leader.jobs.crontab.command_labels import job_labels
from tests.unit.display.examples import PAST
from tests.unit.display.job_examples import JOBS, LINE, TASKS, UNNAMED, UNNAMED_COMMANDS
from tests.unit.display.rendering import render

FAILING = summarize_jobs(JOBS)[0]


@pytest.mark.parametrize("width", [60, 80, 120])
def test_unnamed_jobs_show_their_task_and_are_sorted_by_line(width: int) -> None:
    """The whole name stays, because commands need it. Line 9 comes before line 10."""
    jobs = with_labels(summarize_jobs(UNNAMED), job_labels(UNNAMED, UNNAMED_COMMANDS))
    text = render(job_table(jobs, UNNAMED_COMMANDS), width=width)
    assert re.findall(r"php-\w{10}  console app:(\w+)", text) == list(TASKS)
    assert max(map(len, text.splitlines())) <= width


def test_unnamed_job_shows_its_line_if_the_crontab_is_unreadable() -> None:
    """That still tells the jobs apart."""
    jobs = with_labels(summarize_jobs(UNNAMED), job_labels(UNNAMED, {}))
    assert re.findall(r"cron.d/jobs:(\d+)", render(job_table(jobs, {}), width=60)) == ["9", "10", "11"]


@pytest.mark.parametrize("rows", [1, MAX_LAYOUT_ROWS + 1])
def test_each_recent_mark_has_the_colour_of_its_result(rows: int, capsys, monkeypatch) -> None:
    """Long tables have a renderer of their own."""
    monkeypatch.delenv("NO_COLOR", raising=False)
    print_page([job_table([FAILING] * rows, {})], 80, colour=True)
    marks = re.findall(r"\x1b\[([\d;]+)m([✔○✘])", capsys.readouterr().out)
    assert marks == [("32", "✔"), ("1;31", "○"), ("1;31", "✘")] * rows


def test_schedule_is_shown_whole_or_not_at_all() -> None:
    """A cut one would look like another time."""
    line = replace(LINE, schedule="0 2,6,10,14,18,22 * * 1-5")
    table = job_table([FAILING._replace(status=replace(FAILING.status, lines=(line,)))], {})
    texts = [render(table, width=width) for width in range(40, 120)]
    assert {("SCHEDULE" in text, line.schedule in text) for text in texts} == {(True, True), (False, False)}
    assert truncate("purge --days 2200", 16) == "purge --days …"


def test_terminal_has_local_times_and_neither_terms_nor_the_default_election(set_time_zone) -> None:
    """A pipe keeps UTC and all columns, and a time in a command stays as it is."""
    set_time_zone("IST-5:30")
    runs = run_table(FAILING)
    assert render(runs, width=200).split() == [
        *("STARTED", "RESULT", "NODE", "AGO", "TOOK", "CODE"),
        *("2026-11-25", "13:21:09", "IST", "failed", "web-1", "1m1s", "900ms", "75"),
    ]
    assert re.search(r"2026-11-25T07:51:09Z .* 75 +7 ", render(runs, width=None))
    details = render(*job_details(FAILING, {LINE: "export --since 2026-01-01T00:00:00Z"}), width=200)
    assert ("14:22:10 IST" in details, "T00:00:00Z" in details, "default" in details) == (True, True, False)
    history = history_report(LeadershipHistoryView(PAST[:1], ()))
    assert re.search(r"^web-1 +2026-11-25 12:30:00 IST", render(*history, width=200), re.MULTILINE)
    assert re.search(r"^default +web-1 +2026-11-25T07:00:00Z", render(*history, width=None), re.MULTILINE)
    assert "default" in render(*history_report(LeadershipHistoryView(PAST, ())), width=200)
