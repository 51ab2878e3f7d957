"""Listing, reading, decoding and loading installed crontabs."""

import codecs
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.jobs.crontab import crontab_file
from leader.jobs.crontab.crontab_file import (
    CrontabFile,
    CrontabTooLargeError,
    decode_crontab,
    has_cr_line_endings,
    is_backup,
    is_privileged,
    list_crontabs,
    load_crontab,
    read_crontab,
)
from leader.jobs.crontab.dialects import CRONIE, DEBIAN
from tests.support.inventories import CrontabTree
from tests.support.scheduler import NAME, scheduler_crontab
from tests.unit.jobs.crontab.parsed_lines import HOST

SYSTEM, SPOOL = "/etc/cron.d/jobs", "/var/spool/cron/crontabs"
OTHER_UID = 54321


@pytest.fixture
def tree(tmp_path):
    """Provide empty crontab directories."""
    return CrontabTree(tmp_path)


@pytest.fixture
def host(tree):
    """Provide a host with the users app and guest, of whom only app may run jobs."""
    return replace(HOST, root=tree.root, is_user={"app", "guest"}.__contains__, may_claim="app".__eq__)


def test_list_has_system_crontabs_and_those_of_existing_users(tree, host):
    """A directory that cannot be listed is reported, and a missing one is not."""
    for name in (SYSTEM, f"{SPOOL}/app", f"{SPOOL}/deleted"):
        tree.write("", name)
    (tree.root / "etc/crontabs").symlink_to("crontabs")
    unreadable = []
    names = list_crontabs(host, [SPOOL, "/etc/crontabs", "/var/spool/cron/tabs"], unreadable.append)
    assert (list(names), unreadable) == (["/etc/crontab", SYSTEM, f"{SPOOL}/app"], ["/etc/crontabs"])


def test_leader_cron_has_only_its_copy_of_one_crontab():
    """The original may have changed since its start."""
    host = HOST.with_scheduler(scheduler_crontab("@daily job"))
    assert list(list_crontabs(host, [SPOOL], pytest.fail)) == [NAME]
    assert read_crontab(NAME, host) == CrontabFile(NAME, b"@daily job")


@pytest.mark.parametrize(("name", "is_accepted"), [(SYSTEM, True), (f"{SYSTEM}.bak", False)])
def test_file_with_unknown_permissions_is_accepted_by_its_name(name, is_accepted):
    """`crontab -l` shows only the content."""
    assert CrontabFile(name, b"").is_accepted(HOST) == is_accepted


@pytest.mark.parametrize(
    ("name", "expected"),
    [(SYSTEM, True), ("/srv/draft", True), (f"{SPOOL}/app", True), (f"{SPOOL}/guest", False)],
)
def test_every_crontab_is_privileged_but_that_of_a_user_who_may_not_run_jobs(host, name, expected):
    """A draft has no owner yet."""
    assert is_privileged(name, host) == expected


@pytest.mark.parametrize("name", ["/srv/secret", "/etc/cron.d/../../srv/secret", "/etc/cron.d/a\0"])
def test_file_outside_of_crons_directories_is_not_read(tree, host, name):
    """The name may come from Redis, and the reader may be root."""
    tree.write("text", "/srv/secret")
    with pytest.raises(FileNotFoundError, match="none of cron's directories"):
        read_crontab(name, host)


def test_file_outside_of_crons_directories_is_not_loaded():
    """Only its location tells whose its lines are."""
    with pytest.raises(ValueError, match="none of cron's directories"):
        load_crontab("/srv/draft", "", HOST)


def test_pipe_is_not_opened(host, monkeypatch):
    """Opening a special file can have effects."""
    os.mkfifo(host.path(SYSTEM))
    with monkeypatch.context() as patch:
        patch.delattr(os, "open")
        with pytest.raises(FileNotFoundError, match="not a regular file"):
            read_crontab(SYSTEM, host)


def test_file_that_becomes_a_pipe_after_the_first_check_is_not_read(tree, host, monkeypatch):
    """Its owner can replace it at any time."""
    path, open_file = tree.write("text"), os.open

    def replace_and_open(*arguments):
        path.unlink()
        os.mkfifo(path)
        return open_file(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", replace_and_open)
        with pytest.raises(FileNotFoundError, match="not a regular file"):
            read_crontab(SYSTEM, host)


@pytest.mark.parametrize(("user", "max_bytes"), [("app", 2_000_000), ("guest", 65_536)])
def test_size_limit_is_lower_for_a_user_who_may_not_run_jobs(tree, host, user, max_bytes):
    """The error has the line in which the limit is exceeded."""
    name, text = f"{SPOOL}/{user}", "\n\n".ljust(max_bytes, "#")
    tree.write(text, name)
    assert len(read_crontab(name, host).content) == max_bytes
    tree.write(f"{text}#\n\n", name)
    with pytest.raises(CrontabTooLargeError, match=f"more than {max_bytes:,} bytes") as error:
        read_crontab(name, host)
    assert error.value.number == 3


@pytest.fixture
def closed_spool(monkeypatch):
    """Be the user app, who may read no crontab, and whose `crontab -l` prints a line."""

    def deny(*_):
        raise PermissionError("the spool is closed")

    monkeypatch.setattr(crontab_file, "_read_regular_file", deny)
    monkeypatch.setattr(crontab_file, "current_user", lambda: "app")
    monkeypatch.setattr(crontab_file, "CRONTAB_COMMAND", ("/bin/sh", "-c", "echo @daily job"))


@pytest.mark.usefixtures("closed_spool")
def test_own_crontab_in_closed_spool_is_read_with_the_crontab_command(monkeypatch):
    """Its failure must not look like an empty crontab."""
    assert read_crontab(f"{SPOOL}/app", HOST) == CrontabFile(f"{SPOOL}/app", b"@daily job\n")
    monkeypatch.setattr(crontab_file, "CRONTAB_COMMAND", ("/bin/sh", "-c", "exit 1"))
    with pytest.raises(PermissionError, match="`crontab -l` failed"):
        read_crontab(f"{SPOOL}/app", HOST)


@pytest.mark.usefixtures("closed_spool")
@pytest.mark.parametrize(("user", "root"), [("guest", "/"), ("app", "/srv/image")])
def test_other_crontab_in_closed_spool_is_unreadable(user, root):
    """`crontab -l` would show a different file."""
    with pytest.raises(PermissionError, match="the spool is closed"):
        read_crontab(f"{SPOOL}/{user}", replace(HOST, root=Path(root)))


@pytest.mark.parametrize(
    ("suffix", "cron", "expected"), [(".bak", DEBIAN, True), (".bak", CRONIE, False), (".sh", DEBIAN, False)]
)
def test_file_is_a_backup_only_if_cron_ignores_its_name(suffix, cron, expected):
    """Cronie runs the lines of `jobs.bak`."""
    assert is_backup(SYSTEM + suffix, cron) == expected


@pytest.mark.parametrize(
    "content",
    [b"a\nb\n", b"a\r\nb\r\n", b"a\rb\r", codecs.BOM_UTF8 + b"a\nb\n", "a\r\nb\r\n".encode("utf-16")],
)
def test_decoding_removes_byte_order_mark_and_converts_line_endings(content):
    """The doctor can then check the lines that the author meant."""
    assert decode_crontab(content) == "a\nb\n"


@pytest.mark.parametrize(
    ("content", "expected"), [(b"a\rb\r\n", True), (b"a\r\n", False), (b"a\rb\nc\n", False)]
)
def test_carriage_returns_end_lines_only_if_no_newline_does(content, expected):
    """A newline at the very end does not count."""
    assert has_cr_line_endings(content) == expected


@pytest.mark.parametrize(
    ("name", "uid", "is_checked"),
    [
        (SYSTEM, 0, True),
        (SYSTEM, OTHER_UID, False),
        (f"{SPOOL}/app", OTHER_UID, True),
        (f"{SPOOL}/guest", 0, False),
    ],
)
def test_only_text_of_trusted_users_reaches_the_syntax_check(host, name, uid, is_checked):
    """A bug in the shell could run the text as root. A system crontab may be a link to anyone's file."""
    host = replace(host, check_syntax=lambda _shell, _line: "checked", is_trusted="app".__eq__)
    crontab = load_crontab(name, "", host, status=SimpleNamespace(st_uid=uid))
    assert bool(crontab.host.check_syntax("sh", "job")) == is_checked
