"""How each cron splits a crontab into settings, entries and invalid lines."""

from dataclasses import replace

import pytest

from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, LEADER_CRON
from leader.jobs.crontab.syntax import parse_crontab

MISSING = "the command is missing"
STRICT = replace(DEBIAN, allows_empty_values=False, allows_empty_commands=False)
LENIENT = replace(DEBIAN, allows_empty_values=True, allows_empty_commands=True)


@pytest.mark.parametrize(
    ("cron", "line", "expected"),
    [
        (STRICT, "  A = b c \t", ("A", "b c")),
        (STRICT, "\"A B\"=' c '", ("A B", " c ")),
        (STRICT, "'A B'=\" c \"", ("A B", " c ")),
        (STRICT, "''=a", ("", "a")),
        (STRICT, 'A=""', ("A", "")),
        (STRICT, "A=", None),
        (LENIENT, "A=", ("A", "")),
        (STRICT, 'A="b', None),
        (BUSYBOX, 'A="b" c', ("A", '"b"')),
        (BUSYBOX, "A = b", None),
        (STRICT, "SHELL=/bin/bash", ("SHELL", "/bin/bash")),
        (LEADER_CRON, "SHELL=/bin/bash", ("LEADER_SHELL", "/bin/bash")),
        (LEADER_CRON, "SHELL=/opt/leader-once", None),
        (LEADER_CRON, "A=/opt/leader-once", ("A", "/opt/leader-once")),
    ],
)
def test_setting_follows_the_quoting_rules_of_its_cron(cron, line, expected):
    """Under `leader cron`, the SHELL stays the guard, which starts the chosen one."""
    crontab = parse_crontab(f"{line}\n@daily job\n", cron, has_users=False)
    assert [(each.name, each.value) for each in crontab.settings] == ([expected] if expected else [])
    assert not (expected and crontab.invalid)
    assert list(crontab.entries[0].settings.items()) == ([expected] if expected else [])


def read(cron, line, *, has_users=True):
    """Return the user and command of a crontab's only line, or why that is invalid."""
    crontab = parse_crontab(f" # comment\n \t\n{line}\n", cron, has_users=has_users)
    (found,) = (*crontab.entries, *crontab.invalid)
    return found.reason if crontab.invalid else (found.user, found.line[found.start : found.end])


@pytest.mark.parametrize(
    ("cron", "line", "expected"),
    [
        (DEBIAN, " 0\t2 * * *  app\tjob # note", ("app", "job # note")),
        (BUSYBOX, "0 2 * * * app job # note", ("app", "job ")),
        (CRONIE, "-@daily app job", ("app", "job")),
        (CRONIE, "@daily app -n job", ("app", "job")),
        (CRONIE, "@daily app -n -n job", "an unknown or repeated option precedes the command"),
        (DEBIAN, "@daily app -n job", ("app", "-n job")),
        (DEBIAN, "0 2 * * * * job", "a sixth * follows the schedule"),
        (STRICT, "@daily app ", MISSING),
        (LENIENT, "@daily app ", ("app", "")),
        (LENIENT, "@daily app", MISSING),
        (LENIENT, "@daily ", MISSING),
    ],
)
def test_entry_is_split_into_its_user_and_command(cron, line, expected):
    """Only cronie has options, and only BusyBox cuts a comment."""
    assert read(cron, line) == expected


def test_personal_entry_has_no_user():
    """A cron that allows an empty command needs no space before it there."""
    assert read(DEBIAN, "@daily app job", has_users=False) == ("", "app job")
    assert read(LENIENT, "@daily", has_users=False) == ("", "")


def test_invalid_line_is_a_schedule_only_if_it_begins_like_one():
    """The doctor's advice differs. The dash is cronie's mark, which Debian's cron rejects."""
    invalid = parse_crontab("61 * * * * job\n-@daily job\nexport A=1\n", DEBIAN, has_users=False).invalid
    assert [(line.number, line.is_schedule) for line in invalid] == [(1, True), (2, False), (3, False)]


def test_only_busybox_continues_a_line_after_a_backslash():
    """The joined line has the number of its first part."""
    text = "@daily a \\\n#b \\\nc\n@daily d\n"
    busybox, debian = (parse_crontab(text, cron, has_users=False).entries for cron in (BUSYBOX, DEBIAN))
    assert [(entry.number, entry.line) for entry in busybox] == [(1, "@daily a #b c"), (4, "@daily d")]
    assert [(entry.number, entry.line) for entry in debian] == [(1, "@daily a \\"), (4, "@daily d")]


@pytest.mark.parametrize(
    ("cron", "variables", "zone"),
    [(CRONIE, {"CRON_TZ": "UTC"}, "UTC"), (DEBIAN, {"CRON_TZ": "UTC"}, ""), (BUSYBOX, {}, "")],
)
def test_entry_has_only_the_settings_that_its_cron_applies(cron, variables, zone):
    """Debian's cron passes CRON_TZ to the job, but does not schedule by it."""
    (entry,) = parse_crontab("CRON_TZ=UTC\n@daily job\n", cron, has_users=False).entries
    assert (entry.variables(cron), entry.zone_name(cron), entry.mails_only_failures) == (
        variables,
        zone,
        False,
    )
