"""Which crontab files, and which of their lines, each cron accepts."""

import os
import pwd
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.jobs.crontab.acceptance import (
    has_valid_name,
    has_valid_permissions,
    launcher_users,
    link_problem,
    malformed_lines,
    without_malformed,
)
from leader.jobs.crontab.crontab_file import decode_crontab, load_crontab
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.jobs.crontab.inventory_lines import inventory_lines
from leader.model.schedule import UTC
from tests.support.inventories import CrontabTree
from tests.support.scheduler import NAME, scheduler_crontab
from tests.unit.jobs.crontab.parsed_lines import HOST

SYSTEM, SPOOLED, DRAFT = "/etc/cron.d/jobs", "/var/spool/cron/crontabs/app", "/srv/crontab"
APP_UID, OTHER_UID = 54321, 54322
LAUNCHER = "leader job catch-up"
JOB = "@daily root leader once dump -- job"


def parse(text: str, cron=DEBIAN, name=SYSTEM):
    """Return a parsed crontab and its bytes, on a host with the users root and app."""
    host, content = replace(HOST, cron=cron, is_user={"root", "app"}.__contains__), text.encode()
    return load_crontab(name, decode_crontab(content), host), content


def file_status(mode=0o600, uid=0, links=1):
    """Return the fields of a `stat` result that cron checks."""
    return SimpleNamespace(st_mode=mode, st_uid=uid, st_nlink=links)


@pytest.mark.parametrize(
    ("name", "under_cron", "under_scheduler"),
    [
        (SYSTEM, True, False),
        (f"{SYSTEM}.bak", False, False),
        (SPOOLED, True, False),
        ("/etc/crontabs/app", False, False),
        (NAME, False, True),
    ],
)
def test_name_is_valid_only_where_this_cron_reads(name, under_cron, under_scheduler):
    """Debian's cron does not read Alpine's spool, and `leader cron` reads only its own file."""
    hosts = HOST, HOST.with_scheduler(scheduler_crontab(""))
    assert [has_valid_name(name, host) for host in hosts] == [under_cron, under_scheduler]


@pytest.mark.parametrize(
    ("cron", "name", "status", "is_accepted"),
    [
        (DEBIAN, SYSTEM, file_status(0o644), True),
        (DEBIAN, SYSTEM, file_status(0o664), False),
        (DEBIAN, SYSTEM, file_status(uid=APP_UID), False),
        (DEBIAN, SYSTEM, file_status(links=2), False),
        (DEBIAN, SPOOLED, file_status(uid=APP_UID), True),
        (DEBIAN, SPOOLED, file_status(uid=OTHER_UID), False),
        (DEBIAN, SPOOLED, file_status(0o644), False),
        (CRONIE, SPOOLED, file_status(0o644), True),
        (BUSYBOX, SPOOLED, file_status(), True),
        (BUSYBOX, SPOOLED, file_status(uid=APP_UID), False),
    ],
)
def test_owner_and_mode_decide_whether_file_is_accepted(
    tmp_path, monkeypatch, cron, name, status, is_accepted
):
    """Users may own their crontabs, except under BusyBox."""
    monkeypatch.setattr(pwd, "getpwnam", {"app": SimpleNamespace(pw_uid=APP_UID)}.__getitem__)
    assert has_valid_permissions(name, status, cron, tmp_path) == is_accepted


@pytest.mark.parametrize(
    ("cron", "name", "problem"),
    [
        (DEBIAN, SYSTEM, "it has 2 hard links"),
        (DEBIAN, DRAFT, ""),
        (CRONIE, SYSTEM, ""),
        (CRONIE, SPOOLED, "it has 2 hard links"),
        (BUSYBOX, SPOOLED, ""),
    ],
)
def test_hard_link_is_a_problem_only_where_cron_counts_links(tmp_path, cron, name, problem):
    """The links of a draft say nothing about its installed copy."""
    assert link_problem(name, file_status(links=2), cron, tmp_path) == problem


@pytest.mark.parametrize(
    ("cron", "name", "link_uid", "problem"),
    [
        (DEBIAN, SYSTEM, None, ""),
        (DEBIAN, SPOOLED, None, "it is a symbolic link"),
        (CRONIE, SPOOLED, None, ""),
        pytest.param(
            *(DEBIAN, SYSTEM, APP_UID, "it is a symbolic link that root does not own"),
            marks=pytest.mark.needs("root"),
        ),
        pytest.param(CRONIE, SYSTEM, APP_UID, "", marks=pytest.mark.needs("root")),
    ],
)
def test_symbolic_link_is_a_problem_only_for_debians_cron(tmp_path, cron, name, link_uid, problem):
    """It follows root's links in /etc/cron.d, and none in the spool."""
    link = tmp_path / name.lstrip("/")
    link.symlink_to(CrontabTree(tmp_path).write("", "/target"))
    if link_uid:
        os.lchown(link, link_uid, -1)
    assert link_problem(name, file_status(), cron, tmp_path) == problem


@pytest.mark.parametrize(
    ("cron", "name", "text", "users"),
    [
        (DEBIAN, SYSTEM, f"* * * * * app {LAUNCHER}\n* * * * * root job\n", ["app"]),
        (DEBIAN, SPOOLED, f"0-59 * * * * {LAUNCHER}\n", ["app"]),
        (DEBIAN, SYSTEM, f"*/2 * * * * root {LAUNCHER}\n", []),
        (DEBIAN, SYSTEM, f"* * * * * root {LAUNCHER}\n61 * * * * root job\n", []),
        (CRONIE, SYSTEM, f"* * * * * root {LAUNCHER}\n61 * * * * root job\n", ["root"]),
    ],
)
def test_user_has_a_launcher_if_cron_calls_it_every_minute(cron, name, text, users):
    """After a malformed line, Debian's cron calls nothing in the file."""
    assert list(launcher_users(*parse(text, cron, name))) == users


def test_user_of_leader_cron_has_a_launcher_without_a_line():
    """The scheduler calls the launcher itself."""
    scheduler = scheduler_crontab("")
    crontab = load_crontab(NAME, "", HOST.with_scheduler(scheduler))
    assert list(launcher_users(crontab, b"")) == [scheduler.user]


@pytest.mark.parametrize(
    ("cron", "text", "numbers"),
    [
        (DEBIAN, f"{JOB}\n{JOB}\r\n", {2}),
        (DEBIAN, f"{JOB}\0\n", {1}),
        (DEBIAN, f"# note\r\n#\0\n{JOB}\n", set()),
        (DEBIAN, f"{JOB}\n{JOB}", {2}),
        (DEBIAN, f"{JOB}\n # note", set()),
        (replace(DEBIAN, needs_final_newline=False), JOB, set()),
        (DEBIAN, "@daily app job\n@daily stranger job\n", {2}),
        (replace(DEBIAN, max_command_bytes=3), "@daily root job\n@daily root jobs\n", {2}),
        (replace(DEBIAN, max_lines=3), "\n" * 3, set()),
        (replace(DEBIAN, max_lines=3), "\n" * 4, {4}),
    ],
)
def test_lines_that_cron_rejects_or_misreads_are_malformed(cron, text, numbers):
    """A comment may contain any character, and needs no final newline."""
    assert set(malformed_lines(*parse(text, cron))) == numbers


@pytest.mark.parametrize(
    ("cron", "lines", "is_predictable"),
    [
        (DEBIAN, [JOB, "61 * * * * root job"], {}),
        (CRONIE, ["61 * * * * root job", JOB], {2: True}),
        (CRONIE, [f"{JOB} A=1\r", JOB], {2: True}),
        (CRONIE, [JOB, "A=1\r", JOB, "B=2\r", JOB], {1: True, 3: False, 5: False}),
    ],
)
def test_malformed_line_is_dropped_and_malformed_setting_makes_later_lines_unpredictable(
    cron, lines, is_predictable
):
    """An `=` in a command is no setting."""
    crontab, content = parse("\n".join([*lines, ""]), cron)
    guarded = [each for line in crontab.guarded for _, each in inventory_lines(crontab, line, UTC)]
    kept = without_malformed(guarded, set(malformed_lines(crontab, content)), crontab)
    assert {line.number: line.is_predictable for line in kept} == is_predictable
