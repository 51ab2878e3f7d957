"""Short names of jobs, and the resolution of typed names."""

import shlex
from dataclasses import replace
from itertools import permutations

import pytest

from leader.model.inventory import CronGuardCommand, GuardedCrontabLine
from leader.model.job_names import name_jobs

DUMP, SYNC, MAIL = "pg_dump-aaaaaaaaaa", "python-bbbbbbbbbb", "python-cccccccccc"
GUEST = "/var/spool/cron/crontabs/guest"


def line(job: str, number: int = 3, file: str = "/etc/cron.d/app") -> GuardedCrontabLine:
    """Return an `is-leader` line."""
    guard = CronGuardCommand.IS_LEADER
    return GuardedCrontabLine(job, guard=guard, file=file, number=number, may_claim=file != GUEST)


@pytest.mark.parametrize("guard", [CronGuardCommand.IS_LEADER, CronGuardCommand.LEADER_ONCE])
def test_generated_name_loses_its_hash(guard):
    """Both names then resolve to the job."""
    names = name_jobs([replace(line(DUMP), guard=guard)])
    assert names.shown(DUMP) == "pg_dump"
    assert names.resolve("pg_dump") == names.resolve(DUMP) == DUMP
    assert names.candidates("pg_dump") == []


@pytest.mark.parametrize("change", [{"is_named": True}, {"guard": CronGuardCommand.ONCE}])
def test_chosen_name_that_looks_generated_stays_whole(change):
    """`db-statistics` ends in ten letters of the hash's alphabet."""
    assert name_jobs([replace(line("db-statistics"), **change)]).short_names == {}


def test_job_without_line_is_shortened_only_if_known_as_generated():
    """A script may call `leader once db-statistics` without any crontab line."""
    names = name_jobs([], ["db-statistics", DUMP], [DUMP])
    assert names.short_names == {DUMP: "pg_dump"}


def test_jobs_of_one_program_get_file_and_line():
    """The bare program is then ambiguous."""
    names = name_jobs([line(SYNC), line(MAIL, 1, "/etc/cron.d/deploy")])
    assert names.short_names == {SYNC: "python@app:3", MAIL: "python@deploy:1"}
    assert names.resolve("python@deploy:1") == MAIL
    assert names.resolve("python") == "python"
    assert names.candidates("python") == ["python@app:3", "python@deploy:1"]


def test_command_in_an_alert_has_no_line_number():
    """A deploy may move the lines before anyone reads it. The alert's words keep the short name."""
    names = name_jobs([line(DUMP, 1), line(SYNC, 2), line(MAIL, 3)])
    alerts = names.for_alerts()
    assert (names.argument(SYNC), alerts.shown(SYNC)) == ("python@app:2", "python@app:2")
    assert (alerts.argument(SYNC), alerts.argument(DUMP)) == (SYNC, "pg_dump")


def test_files_with_one_base_name_get_their_directory():
    """A system crontab and a user's can have the same base name."""
    names = name_jobs([line(SYNC), line(MAIL, 3, "/var/spool/cron/crontabs/app")])
    assert names.short_names == {SYNC: "python@cron.d/app:3", MAIL: "python@crontabs/app:3"}
    assert names.candidates("python@app:3") == ["python@cron.d/app:3", "python@crontabs/app:3"]


def test_line_that_differs_between_nodes_keeps_exact_names():
    """During a deploy, two jobs are at one location."""
    names = name_jobs([line(SYNC), line(MAIL)])
    assert names.short_names == {}
    assert names.candidates("python@app:3") == [SYNC, MAIL]


@pytest.mark.parametrize("file", ["/etc/cron.d/my app", "/etc/cron.d/$(id)", "/etc/cron.d/" + "x" * 60, ""])
def test_unusable_file_name_keeps_the_exact_name(file):
    """A short name needs no quotes, and is no longer than an exact name may be."""
    names = name_jobs([line(SYNC, 1, file), line(MAIL)])
    assert names.short_names == {MAIL: "python@app:3"}
    assert shlex.quote(names.shown(MAIL)) == names.shown(MAIL)


def test_exact_name_wins_over_a_program():
    """The other job may have a line, or only a history."""
    for names in (name_jobs([line(DUMP), line("pg_dump", 4)]), name_jobs([line(DUMP)], ["pg_dump"])):
        assert names.short_names == {DUMP: "pg_dump@app:3"}
        assert (names.resolve("pg_dump"), names.candidates("pg_dump")) == ("pg_dump", [])


def test_names_do_not_depend_on_the_order_of_nodes():
    """Each node lists its own lines first."""
    lines = [line(SYNC, 3), line(MAIL, 4), line(SYNC, 4), line(MAIL, 5)]
    for order in permutations(lines):
        assert name_jobs(order).short_names == {SYNC: "python@app:3", MAIL: "python@app:4"}


def test_edited_line_keeps_its_name_beside_its_removed_job():
    """The former job stays in the lists for some time."""
    assert name_jobs([line(MAIL)], [SYNC, MAIL], [SYNC]).short_names == {MAIL: "python"}


def test_personal_line_of_the_same_program_does_not_rename_a_system_job():
    """Any user can write such a line."""
    names = name_jobs([line(SYNC), line(MAIL, 1, GUEST)])
    assert names.short_names == {SYNC: "python", MAIL: "python@guest:1"}
    assert names.candidates("python") == []


def test_refused_line_cannot_capture_the_short_name_of_a_system_job():
    """The name is refused as ambiguous, although it is the exact name of that line."""
    names = name_jobs([line(DUMP), replace(line("pg_dump", 1, GUEST), guard=CronGuardCommand.ONCE)])
    assert names.candidates("pg_dump") == ["pg_dump@app:3"]


def test_refused_line_cannot_mark_a_generated_name_as_chosen():
    """Only the protected lines count."""
    names = name_jobs([line(DUMP), replace(line(DUMP, 1, GUEST), guard=CronGuardCommand.ONCE)])
    assert names.shown(DUMP) == "pg_dump"
