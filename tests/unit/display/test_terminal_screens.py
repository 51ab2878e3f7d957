"""What all screens on a terminal share: commands, colours and local times. Pipes get none of these."""

import re
from dataclasses import replace

import pytest

from leader.base.snapshot import LeadershipHistoryView
from leader.display.history import history_report
from leader.display.job_list import summarize_jobs, with_commands
from leader.display.jobs import job_details, job_table, run_table
from leader.display.short_names import ShortNames
from leader.display.terminal import print_page, truncate
from leader.jobs.crontab.short_commands import short_commands
from leader.model.annotations import AnnotationReport
from tests.unit.display.examples import PAST
from tests.unit.display.job_examples import FAILED, JOBS, LINE, TASKS, UNNAMED, UNNAMED_COMMANDS
from tests.unit.display.rendering import render

FAILING = summarize_jobs(JOBS)[0]


HOSTS = [f"ip-10-0-{number}-207.eu-west-1.compute.internal" for number in (1, 2, 3)]


def unnamed_jobs(commands):
    """Return three jobs of one program, which have run on different nodes."""
    runs = (replace(FAILED, state="ended", node=host) for host in HOSTS)
    jobs = zip(reversed(UNNAMED.jobs), runs, strict=True)
    statuses = [replace(job, last_result=run, recent=("ended",) * 10) for job, run in jobs]
    report = replace(UNNAMED, jobs=tuple(reversed(statuses)))
    names = AnnotationReport(short_names={job.job: f"php-{job.lines[0].number}" for job in report.jobs})
    return with_commands(summarize_jobs(report, annotations=names), short_commands(report, commands))


@pytest.mark.parametrize("width", [100, 140])
def test_jobs_of_one_program_show_their_task_result_node_and_next_time(width: int) -> None:
    """They are sorted by line, and line 9 comes before line 10."""
    _, *rows = render(job_table(unnamed_jobs(UNNAMED_COMMANDS)), width=width).splitlines()
    for number, (row, task) in enumerate(zip(rows, TASKS, strict=True), 1):
        pattern = rf"php-{8 + number} +console app:{task} .*ended .*ip-10-0-{number}-207 .*in 1h.*"
        assert re.fullmatch(pattern, row)
        assert len(row) <= width


def test_table_has_no_command_column_if_the_crontab_is_unreadable() -> None:
    """The names still tell the jobs apart."""
    header, *rows = render(job_table(unnamed_jobs({})), width=80).splitlines()
    assert header.split() == ["JOB", "RECENT", "RESULT", "AGO", "NODE", "TOOK", "NEXT", "SCHEDULE"]
    assert [row.split()[0] for row in rows] == ["php-9", "php-10", "php-11"]


def test_long_node_names_stay_distinct_in_a_narrow_table() -> None:
    """They have no domain that could be dropped."""
    nodes = [f"production-worker-{number}-with-a-very-long-name" for number in (1, 2, 3)]
    jobs = [
        job._replace(
            status=replace(job.status, last_result=replace(job.status.last_result, node=node)),
            node_names=ShortNames(nodes),
        )
        for job, node in zip(unnamed_jobs(UNNAMED_COMMANDS), nodes, strict=True)
    ]
    assert len(set(re.findall(r"1m1s +(\S+)", render(job_table(jobs), width=80)))) == len(nodes)


def test_each_recent_mark_has_the_colour_of_its_result(capsys, monkeypatch) -> None:
    """The marks share one cell."""
    monkeypatch.delenv("NO_COLOR", raising=False)
    print_page([job_table([FAILING])], 80, colour=True)
    marks = re.findall(r"\x1b\[([\d;]+)m([✔○✘])", capsys.readouterr().out)
    assert marks == [("32", "✔"), ("1;31", "○"), ("1;31", "✘")]


def test_schedule_is_shown_whole_or_not_at_all() -> None:
    """A cut one would look like another time."""
    line = replace(LINE, schedule="0 2,6,10,14,18,22 * * 1-5")
    table = job_table([FAILING._replace(status=replace(FAILING.status, lines=(line,)))])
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
