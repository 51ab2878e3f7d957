"""The files in which cron's shell looks for a line's guard."""

from dataclasses import replace

import pytest

from leader.jobs.crontab.called_commands import called_commands
from leader.jobs.crontab.command_lookup import command_paths
from leader.jobs.crontab.dialects import BUSYBOX
from leader.jobs.crontab.user_lookup import user_credentials
from tests.unit.jobs.crontab.parsed_lines import HOST, parse_command

IN_PATH = [("/a/leader", "/b/leader")]


@pytest.mark.parametrize(
    ("command", "settings", "expected"),
    [
        ("leader is-leader && job", "", IN_PATH),
        ("nice -n 5 leader once dump -- job", "", IN_PATH),
        ("PATH=/c /opt/leader is-leader && job", "", [("/opt/leader",)]),
        ("job", "SHELL=/opt/leader-once", [("/opt/leader-once",)]),
        ("leader is-leader && job", "PATH=/a:bin", []),
        ("leader is-leader && job", "PATH=/a:/b\x01", []),
        ("bin/leader is-leader && job", "", []),
        ("PATH=/c leader is-leader && job", "", []),
        ("nice doas -u app leader is-leader && job", "", []),
        ("sh -c 'leader is-leader && job'", "", []),
        ("echo leader is-leader", "", []),
        ("leader status", "", []),
    ],
)
def test_only_guards_at_a_certain_location_are_listed(command, settings, expected):
    """A missing file there moves the leadership, so any doubt leaves a guard out."""
    crontab, line = parse_command(command, f"PATH=/a:/b\n{settings}")
    assert [each.paths for each in called_commands(crontab, line)] == expected


@pytest.mark.parametrize(("user", "owner"), [("daemon", ""), ("", "daemon")])
def test_guard_is_called_by_the_lines_user_or_the_crontabs_owner(user, owner):
    """Its permissions apply."""
    crontab, line = parse_command("leader is-leader && job")
    line = replace(line, entry=replace(line.entry, user=user))
    (command,) = called_commands(replace(crontab, owner=owner), line)
    assert command.user == user_credentials("daemon")


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("leader is-leader && PATH=/c job", ["/a/leader", "/b/leader"]),
        ("PATH=/c:$PATH leader is-leader", ["/c/leader", "/a/leader", "/b/leader"]),
        ("export PATH; leader is-leader", ["/a/leader", "/b/leader"]),
        ("A=1 cd app && bin/leader is-leader", ["/home/app/bin/leader"]),
        ("cd /srv && ~/bin/leader is-leader", ["/home/bin/leader"]),
        ("cd /srv; . env/activate; leader is-leader", ["/srv/env/leader", "/a/leader", "/b/leader"]),
        (". /srv/settings; leader is-leader", ["/a/leader", "/b/leader"]),
    ],
)
def test_search_follows_the_directory_and_variables_before_the_call(command, expected):
    """What comes after the call does not matter."""
    crontab, line = parse_command(command, "HOME=/home\nPATH=/a:/b")
    assert list(command_paths(crontab, line, line.calls[0][1])) == expected


def test_default_path_follows_a_path_that_busybox_may_ignore():
    """Debian's cron uses only the crontab's."""
    crontab, line = parse_command("job", "PATH=/a")
    assert crontab.path(line.entry) == "/a"
    crontab, line = parse_command("job", "PATH=/a", replace(HOST, cron=BUSYBOX))
    assert crontab.path(line.entry) == f"/a:{BUSYBOX.path}"
