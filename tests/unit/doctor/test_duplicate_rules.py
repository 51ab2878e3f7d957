"""Lines that share a job name."""

from dataclasses import replace

import pytest

from leader.jobs.crontab.dialects import BUSYBOX
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST, ONCE
from tests.unit.doctor.crontab_findings import diagnose

AT_2, AT_3 = "0 2 * * * root ", "0 3 * * * root "
NAMED = f"{ONCE}{AT_2}LEADER_JOB=a "


@pytest.mark.parametrize(
    ("first", "second", "in_one_file", "in_two_files"),
    [
        (NAMED + "job old", NAMED + "job new", "critical", "critical"),
        (NAMED + "job >a", NAMED + "job >b", "critical", "critical"),
        (
            AT_2 + "cd /v1 && leader once a -- job",
            AT_2 + "cd /v2 && leader once a -- job",
            "critical",
            "critical",
        ),
        (NAMED + "job", NAMED + "LEADER_RETRIES=1  job # new", "warning", "warning"),
        (NAMED + "job", NAMED + "job", "warning", ""),
        (NAMED + "job shop", f"{ONCE}{AT_3}LEADER_JOB=a job blog", "", "warning"),
        (NAMED + "job", f"{ONCE}{AT_3}LEADER_JOB=a job", "", ""),
        (AT_2 + "leader once a -- job", AT_3 + "leader once a --gap 2h -- job again", "warning", "warning"),
        (
            AT_2 + "[ -f x ] && leader once a -- job 1",
            AT_2 + "[ ! -f x ] && leader once a -- job 2",
            "warning",
            "warning",
        ),
        (NAMED + "job 1", NAMED + "LEADER_SOCKET=/run/other.sock job 2", "", ""),
        (f"N=a\n{AT_2}leader once $N -- job 1", f"N=b\n{AT_2}leader once $N -- job 2", "", ""),
    ],
)
def test_shared_name_is_critical_if_different_commands_compete(first, second, in_one_file, in_two_files):
    """A critical finding raises an alert, so a pair that may be intended is at most a warning."""
    assert diagnose(f"{first}\n{second}", name="/etc/cron.d/a").removesuffix(" same-job") == in_one_file
    host = replace(HOST, jobs={})
    assert diagnose(first, host, "/etc/cron.d/a") == ""
    assert diagnose(second, host, "/etc/cron.d/b").removesuffix(" same-job") == in_two_files


@pytest.mark.parametrize(("name", "more"), [("a.2026", ""), ("a", "\nnonsense")])
def test_file_that_cron_ignores_conflicts_with_no_other(name, more):
    """Its lines take no run."""
    host = replace(HOST, jobs={})
    assert "critical" in diagnose(NAMED + "job old" + more, host, f"/etc/cron.d/{name}")
    assert diagnose(NAMED + "job new", host, "/etc/cron.d/b") == ""


CALL = "leader once a --gap 20s -- job"


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (CALL, f"sleep 30; {CALL}", ""),
        (CALL, f"(/bin/sleep 0.5m && {CALL})", ""),
        (CALL, f"sleep 15s; sleep 10 5; {CALL}", ""),
        (f"cd /srv && sleep 10 && {CALL}", f"cd /srv && sleep 40 && {CALL}", ""),
        (f"sh -c '{CALL}'", f"sh -c 'sleep 30; {CALL}'", ""),
        (CALL, f"sleep 10; {CALL}", "critical"),
        (CALL, f"sleep 20; {CALL}", "critical"),
        (CALL, f"sleep 50; {CALL}", "critical"),
        (CALL, "sleep 30; leader once a -- job", "critical"),
        ("leader once a -- job", f"sleep 30; {CALL}", "critical"),
        (CALL, "leader once a --gap 20s -c 'sleep 30; job'", "critical"),
        (f"sleep 30; {CALL} old", f"sleep 30; {CALL} new", "critical"),
        (CALL, f"sleep $DELAY; {CALL}", "warning"),
    ],
)
def test_copy_behind_a_sleep_conflicts_only_within_the_gap(first, second, expected):
    """The call of the next minute counts too. Neither the order of the lines nor their files matter."""
    first, second = f"{EVERY}root {first}", f"{EVERY}root {second}"
    assert diagnose(f"{first}\n{second}", name="/etc/cron.d/a").removesuffix(" same-job") == expected
    host = replace(HOST, jobs={})
    assert diagnose(second, host, "/etc/cron.d/a") == ""
    assert diagnose(first, host, "/etc/cron.d/b").removesuffix(" same-job") == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"{AT_2}{CALL}\n{AT_2}sleep 50; {CALL}", ""),
        (f"{AT_2}leader once a -- job\n{AT_2}sleep 30; {CALL}", ""),
        (f"{AT_3}{CALL}\n{AT_2}sleep 1h; {CALL}", "warning same-job"),
        (f"LEADER_GAP=20s\n{NAMED}job\n{NAMED}sleep 30; job", "critical same-job"),
    ],
)
def test_daily_lines_are_compared_by_the_time_of_their_calls(text, expected):
    """Only the later call's gap applies. SHELL=leader-once calls before the sleep."""
    assert diagnose(text, name="/etc/cron.d/a") == expected


@pytest.mark.parametrize("command", ["job", "LEADER_JOB=a job", "leader once a -- job"])
@pytest.mark.parametrize(("before", "between"), [("TENANT=eu\n", "TENANT=us\n"), ("", "TENANT=us\n")])
def test_lines_that_differ_only_in_a_variable_are_critical(command, before, between):
    """The finding names the variable, but not its value, which may be a secret."""
    line = f"{AT_2}{command}\n"
    findings = check_text("/etc/cron.d/a", ONCE + before + line + between + line, (), HOST)
    (finding,) = (each for each in findings if each.code == "crontab-same-job")
    assert (finding.severity, finding.what.split()[-1]) == ("critical", "TENANT")


@pytest.mark.parametrize(
    "setting",
    [
        *("MAILTO=ops", "MAILFROM=ops", "CONTENT_TYPE=text/html", "CONTENT_TRANSFER_ENCODING=8bit"),
        *(
            "PATH=/usr/bin",
            "SHELL=/bin/bash",
            "CRON_TZ=UTC",
            "RANDOM_DELAY=0",
            "LEADER_RETRIES=1",
            "TENANT=eu",
        ),
    ],
)
def test_copy_of_a_line_with_another_setting_of_cron_or_leader_is_a_warning(setting):
    """Both lines do the same work."""
    line = f"{AT_2}leader once a -- job"
    assert "warning same-job" in diagnose(f"TENANT=eu\n{line}\n{setting}\n{line}", name="/etc/cron.d/a")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (AT_2 + "job", AT_3 + "job"),
        (AT_2 + "LEADER_JOB=eu job", AT_2 + "LEADER_JOB=us job"),
        (AT_2 + "job", "0 2 * * * www-data job"),
    ],
)
def test_lines_with_different_variables_that_both_run_are_not_reported(first, second):
    """They differ in their time, name or user."""
    assert diagnose(f"{ONCE}TENANT=eu\n{first}\nTENANT=us\n{second}", name="/etc/cron.d/a") == ""


def test_variable_that_cron_does_not_pass_on_makes_no_difference():
    """BusyBox ignores it."""
    text = f"{ONCE}{EVERY}job\nTENANT=us\n{EVERY}job"
    assert "warning same-job" in diagnose(text, replace(HOST, cron=BUSYBOX))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"{AT_2}{CALL}\nTENANT=us\n{AT_2}[ -f x ] && {CALL}", "warning same-job"),
        (f"{AT_2}{CALL}\nTENANT=us\n{AT_3}{CALL}\n0 3,2 * * * root {CALL}", "critical same-job"),
        (f"T=a\n{AT_2}{CALL}\nT=b\n{AT_3}{CALL}\nT=a\n0 2,3 * * * root {CALL}", "critical same-job"),
    ],
)
def test_different_variable_is_critical_if_any_other_line_surely_competes(text, expected):
    """A test may keep two lines apart. A warning about one line hides no conflict with another."""
    assert expected in diagnose(text, name="/etc/cron.d/a")
