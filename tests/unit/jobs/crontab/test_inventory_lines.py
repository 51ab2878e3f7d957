"""What the inventory says about a single crontab line, which is parsed in memory."""

from dataclasses import replace

import pytest

from leader.base.durations import HOUR_MS
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.jobs.crontab.inventory_lines import UnresolvableCronLineError, inventory_lines, refused_lines
from leader.model.inventory import AskReason
from leader.model.schedule import UTC, Schedule
from tests.unit.jobs.crontab.parsed_lines import HOST

SYSTEM, PERSONAL = "/etc/cron.d/jobs", "/var/spool/cron/crontabs/app"
ONCE, CSH = "SHELL=/usr/bin/leader-once", "SHELL=/bin/csh"
JOB, PLAIN = "leader once a -- job", "leader is-leader && job"


def parse(command, settings="", schedule="@hourly", name=SYSTEM, **facts):
    """Return a crontab and its line, which belongs to root or to the user app."""
    text = f"{settings}\n{schedule} {'root' if name == SYSTEM else ''} {command}\n"
    crontab = load_crontab(name, text, replace(HOST, **facts))
    return crontab, crontab.lines[0]


def entries(*arguments, **options):
    """Return the inventory's entries for a line; see `parse`."""
    return [entry for _, entry in inventory_lines(*parse(*arguments, **options), UTC)]


def entry(*arguments, **options):
    """Return the entry for a line's first guard."""
    return entries(*arguments, **options)[0]


@pytest.mark.parametrize(("name", "user"), [(SYSTEM, "root"), (PERSONAL, "app")])
def test_user_comes_from_the_line_or_else_from_the_file(name, user):
    """That also holds for a line that its guard refuses."""
    (refused,) = refused_lines(*parse("leader once a --bad -- job", name=name), UTC)
    assert (entry(JOB, name=name).user, refused.user) == (user, user)


@pytest.mark.parametrize(
    ("command", "settings"),
    [
        ("leader once $NAME -- job", ""),
        ("leader is-leader $ELECTION && job", ""),
        ("leader once a --socket relative.sock -- job", ""),
        ("export LEADER_SOCKET=/run/$NAME.sock; leader once a -- job", ""),
        (JOB, "CRON_TZ=/etc/localtime"),
        (JOB, CSH),
    ],
)
def test_line_is_unresolvable_if_its_job_socket_or_zone_is_unknown(command, settings):
    """Only running it would tell."""
    with pytest.raises(UnresolvableCronLineError):
        entries(command, settings, cron=CRONIE)


@pytest.mark.parametrize(
    ("command", "settings", "expected"),
    [
        ("leader status; leader once a --bad -- job; leader once b -- job", "", ["once"]),
        ("job", f"{ONCE}\nLEADER_GAP=soon", []),
        ("leader is-leader && job", ONCE, ["leader-once"]),
        ("leader once a -- x; job", ONCE, ["leader-once", "once"]),
        pytest.param("x" * 1000, ONCE, ["leader-once"], id="too long to parse"),
    ],
)
def test_only_valid_guards_become_entries(command, settings, expected):
    """Under `leader-once`, an `is-leader` only asks again."""
    assert [each.guard for each in entries(command, settings)] == expected


@pytest.mark.parametrize(
    ("command", "options", "is_predictable"),
    [
        (f"A=1 {JOB}", {}, True),
        (f"test -e /x && {JOB}", {}, False),
        (f"A=1 flock /x {JOB}", {}, False),
        ("leader once a --gap 59m -- job", {}, True),
        ("leader once a --gap 1h -- job", {}, False),
        (JOB, {"schedule": "@reboot"}, False),
        (JOB, {"cron": CRONIE}, True),
        (JOB, {"cron": CRONIE, "settings": "RANDOM_DELAY=5"}, False),
        (JOB, {"settings": "RANDOM_DELAY=5"}, True),
        (f"{JOB} +%F", {}, False),
        (f"{JOB} &gt; /log", {}, False),
        (f"{PLAIN} +%F", {}, True),
        (f"sleep 5; {PLAIN}", {}, False),
        (f"test -e /x && {PLAIN}", {}, False),
        (f"{JOB}; job", {"settings": ONCE}, False),
    ],
)
def test_line_is_predictable_only_if_its_guard_is_surely_called_when_due(command, options, is_predictable):
    """Only then does a missing call say something about cron. The last guard of the line counts here."""
    assert entries(command, **options)[-1].is_predictable == is_predictable


@pytest.mark.parametrize(
    ("command", "settings", "can_start_late"),
    [
        ("leader once a --catch-up 1h -- job", "", True),
        (JOB, "", False),
        ("leader once a --catch-up 1h --gap 2h -- job", "", False),
        ("leader once a --catch-up 1h -- job; other", "", False),
        ("leader once a --catch-up 1h -c 'leader once b -- job'", "", False),
        ("leader status; job", f"{ONCE}\nLEADER_CATCH_UP=1h", True),
        (f"job; {JOB}", f"{ONCE}\nLEADER_CATCH_UP=1h", False),
    ],
)
def test_line_can_start_late_only_if_one_guard_covers_all_of_it(command, settings, can_start_late):
    """A late start runs the whole line."""
    assert entry(command, settings).can_start_late == can_start_late


def test_only_a_generated_name_gets_a_label():
    """An `is-leader` line only requests its name, and an invalid one is dropped."""
    lines = [entry("job", ONCE), entry("LEADER_JOB=a job", ONCE), entry(JOB)]
    assert [bool(line.label) for line in lines] == [True, False, False]
    valid, invalid = (entry(f"LEADER_JOB={name} {PLAIN}") for name in ("a", "a/b"))
    assert (valid.requested_name, valid.is_named, invalid.requested_name) == ("a", False, "")


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({}, ""),
        ({"schedule": "@reboot"}, AskReason.SCHEDULE),
        ({"is_other_command": lambda *_: True}, AskReason.OTHER_COMMAND),
    ],
)
def test_is_leader_line_only_asks_without_a_fixed_time_or_with_another_command(options, reason):
    """A wrapper or an older installation would make no claim."""
    line = entry(PLAIN, **options)
    assert (line.is_claiming, line.ask_reason) == (not reason, reason)


@pytest.mark.parametrize(
    ("name", "value", "alert_after"), [(SYSTEM, "3", 3), (SYSTEM, "x", 1), (PERSONAL, "3", 0)]
)
def test_alert_after_applies_only_to_a_protected_line(name, value, alert_after):
    """An invalid value must not silence the job, and an unpermitted user must not reach the pager."""
    line = entry(PLAIN, f"LEADER_ALERT_AFTER={value}", name=name, may_claim=lambda _user: False)
    assert line.result_rules.alert_after == alert_after


@pytest.mark.parametrize(
    ("command", "settings", "expected"),
    [
        ("leader once a --election db --gap soon -- job; leader once b -- job", "", [("a", "db")]),
        ("leader once a/b -- job", "", []),
        ("leader once a --election d/b -- job", "", []),
        ("leader run a --grace soon -- job", "", []),
        ("LEADER_JOB=a job", f"{ONCE}\nLEADER_GAP=soon\nLEADER_ELECTION=db", [("a", "db")]),
        ("job", f"{ONCE}\nLEADER_GAP=soon", [(job_name_for_line("root", "default", b"job"), "default")]),
        ("job (", f"{ONCE}\nLEADER_GAP=soon", []),
        ("job", ONCE, []),
    ],
)
def test_refused_job_is_listed_if_its_name_is_known(command, settings, expected):
    """It is never due."""
    refused = list(refused_lines(*parse(command, settings), UTC))
    assert [line.job_key for line in refused] == expected
    assert not any(line.is_predictable or line.schedule.minutes for line in refused)


@pytest.mark.parametrize(
    ("cron", "schedule"), [(DEBIAN, "@reboot"), (CRONIE, "0~59 * * * *"), (DEBIAN, "0 5-3 * * *")]
)
def test_schedule_without_fixed_times_keeps_only_its_text(cron, schedule):
    """The last one has a reversed range, which matches no hour."""
    assert entry(JOB, schedule=schedule, cron=cron).schedule == Schedule(schedule, minutes=0)


@pytest.mark.parametrize(
    ("cron", "days", "matches_either_day"),
    [
        (DEBIAN, "1-31 * 1", True),
        (DEBIAN, "*/2 * 1", False),
        (BUSYBOX, "1-31 * 1", False),
        (BUSYBOX, "1 * 0-6", False),
        (BUSYBOX, "*/2 * 1", True),
    ],
)
def test_either_day_field_matches_if_cron_takes_both_for_restricted(cron, days, matches_either_day):
    """BusyBox looks at a field's values, and the others at its first character."""
    schedule = entry(JOB, schedule=f"0 2 {days}", cron=cron, name=PERSONAL).schedule
    assert schedule.matches_either_day == matches_either_day


@pytest.mark.parametrize(
    ("cron", "time", "settings", "adjusts"),
    [
        (DEBIAN, "0 2", "", True),
        (DEBIAN, "0 */2", "", False),
        (BUSYBOX, "0 2", "", False),
        (CRONIE, "0 2", "CRON_TZ=EST5", False),
        (replace(CRONIE, adjusts_named_zones=True), "0 2", "CRON_TZ=EST5", True),
    ],
)
def test_only_a_fixed_time_adjusts_for_summer_time(cron, time, settings, adjusts):
    """BusyBox never adjusts, and cronie only in the machine's zone."""
    line = entry(JOB, settings, f"{time} * * *", PERSONAL, cron=cron)
    assert (line.schedule.adjusts_for_dst, line.zone.offset_ms) == (adjusts, -5 * HOUR_MS if settings else 0)


def test_digest_covers_leader_settings_but_not_the_agents_location():
    """Only a permitted user's named line has one."""
    settings = ("", "MAILTO=ops", "LEADER_RUNTIME_DIR=/run/other", "LEADER_RETRIES=2")
    first, *others = (entry(JOB, each).command_digest for each in settings)
    assert [digest == first for digest in others] == [True, True, False]
    lines = entry("LEADER_JOB=a job", ONCE), entry("job", ONCE), entry(JOB, may_claim=lambda _user: False)
    assert [line.command_digest is not None for line in lines] == [True, False, False]
