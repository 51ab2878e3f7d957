"""The inventory's lines that cron ignores with their file, or runs without their guard."""

import os
from dataclasses import replace

import pytest

from leader.jobs.crontab import scanner
from leader.jobs.crontab.dialects import CRONIE, DEBIAN
from leader.jobs.inventory.wire import encode_inventory
from leader.model.inventory import MAX_ISSUES, CrontabIssue
from tests.support.doctor import check_file
from tests.unit.jobs.crontab.crontab_tree import HOST, JOBS, LINE, SHELL, SPOOL, scan

BASH, NAMED = "SHELL=/bin/bash\n", "@daily root LEADER_JOB=pay pay\n"
MALFORMED = {
    "*/10 * * * root true\n": "crontab-schedule",
    "export A=1\n": "crontab-unreadable",
    "# a comment\0\n\0\n": "crontab-unreadable",
    "@daily root true": "crontab-no-newline",
    "@daily no-such-user true\n": "crontab-user-unknown",
    "@daily /bin/echo hello\n": "crontab-user-missing",
    "@daily\N{NO-BREAK SPACE}root true\n": "crontab-character",
    "@daily root true\r\n": "crontab-encoding",
    f"@daily root {'x' * 1000}\n": "crontab-too-long",
}


def jobs(lines) -> list[str]:
    """Return the job of each line."""
    return [line.job for line in lines]


@pytest.mark.parametrize(("text", "code"), MALFORMED.items(), ids=range(len(MALFORMED)))
def test_malformed_line_makes_only_debians_cron_ignore_the_file(tree, text, code):
    """The cause is also a finding, which is all that an older agent reads."""
    tree.write(LINE + text)
    inventory = scan(tree)
    (cause,) = inventory.ignored_files
    assert (cause.code, cause.file) == (code, JOBS)
    assert cause in inventory.findings
    assert (jobs(inventory.ignored_lines), inventory.lines, inventory.elections) == (["report"], (), set())
    assert not scan(tree, CRONIE).ignored_files


def test_cause_is_the_finding_of_the_malformed_line(tree):
    """Cron accepts a sixth field, whose finding has the code of an invalid schedule."""
    tree.write(f"{SHELL}* * * * * root 5 job\n@daily no-such-user true\n")
    assert scan(tree).ignored_files == (CrontabIssue("crontab-user-unknown", JOBS, 3),)


def test_cause_is_published_however_many_findings_precede_it(tree):
    """Without it, an older sender would resolve the alert."""
    tree.write("@daily root leader once a -- date +%F\n" * MAX_ISSUES + "* * root true\n")
    inventory = scan(tree)
    (cause,) = inventory.ignored_files
    assert cause in inventory.findings
    assert cause.number == MAX_ISSUES + 1


@pytest.mark.parametrize("cron", [DEBIAN, CRONIE], ids=lambda cron: cron.name)
def test_file_with_a_wrong_mode_is_ignored(tree, cron):
    """The scan stays complete, so the leader hands over."""
    tree.write(LINE, mode=0o666)
    inventory = scan(tree, cron)
    assert inventory.ignored_files == (CrontabIssue("crontab-permissions", JOBS),)
    assert (jobs(inventory.ignored_lines), inventory.is_complete) == (["report"], True)


@pytest.mark.needs("root")
def test_spooled_crontab_of_another_owner_is_ignored_and_explained(tree):
    """The alert recommends the doctor, which must then know the cause."""
    path = tree.write(LINE.replace("root ", ""), f"{SPOOL}/root")
    os.chown(path, 12345, 0)
    assert jobs(scan(tree).ignored_lines) == ["report"]
    findings = check_file(str(path), (), replace(HOST, cron=DEBIAN, root=tree.root))
    assert "crontab-permissions" in [finding.code for finding in findings]


@pytest.mark.parametrize("name", [f"{SPOOL}/nobody", f"{JOBS}.disabled", f"{JOBS}.cron"])
@pytest.mark.parametrize("text", [f"{LINE}* * true\n", SHELL + BASH + NAMED], ids=["typo", "second shell"])
def test_unprivileged_or_misnamed_file_lists_no_broken_line(tree, name, text):
    """Any user can write the former, and cron has never run the latter."""
    tree.write(text, name)
    inventory = scan(tree)
    assert (inventory.ignored_files, inventory.ignored_lines, inventory.unguarded_lines) == ((), (), ())


def test_ignored_lines_omit_jobs_that_run_from_another_file_or_could_never_run(tree):
    """Neither has stopped."""
    tree.write(LINE)
    tree.write(f"{LINE}{SHELL}{NAMED}@daily nobody LEADER_JOB=refused true\n", f"{JOBS}-copy", 0o666)
    assert jobs(scan(tree).ignored_lines) == ["pay"]


def test_lines_below_a_second_shell_keep_the_names_that_they_had(tree):
    """A line with a guard of its own is not affected, and the launcher needs none."""
    lines = f"{NAMED}@hourly root unnamed\n"
    tree.write(SHELL + lines)
    names = jobs(scan(tree).lines)
    tree.write(f"{SHELL}{BASH}{lines}{LINE}* * * * * root leader job catch-up\n")
    inventory = scan(tree)
    assert (jobs(inventory.unguarded_lines), jobs(inventory.lines)) == (names, ["report"])


@pytest.mark.parametrize(("line", "expected"), [(NAMED, ["pay"]), ("@daily root rotate\n", [])])
def test_later_section_is_unguarded_by_mistake_only_if_it_has_job_settings(tree, line, expected):
    """Otherwise it may be meant for every node."""
    tree.write(f"{SHELL}@daily root first\n{BASH}{line}")
    assert jobs(scan(tree).unguarded_lines) == expected


def test_line_that_cron_rejects_is_not_listed_as_unguarded(tree):
    """It runs nowhere."""
    tree.write(f"{SHELL}{BASH}{NAMED}@daily no-such-user LEADER_JOB=other true\n")
    assert jobs(scan(tree, CRONIE).unguarded_lines) == ["pay"]
    inventory = scan(tree, DEBIAN)
    assert (jobs(inventory.unguarded_lines), jobs(inventory.ignored_lines)) == ([], ["pay", "other"])


def test_all_kinds_of_lines_share_one_limit(tree, monkeypatch):
    """A reader rejects an inventory with more schedules than that."""
    monkeypatch.setattr(scanner, "MAX_LINES", 3)
    tree.write(LINE)
    tree.write(SHELL + BASH + NAMED, f"{JOBS}-unguarded")
    tree.write(f"{SHELL}@daily root a\n@daily root b\n", f"{JOBS}-ignored", 0o666)
    inventory = scan(tree)
    assert list(map(len, (inventory.lines, inventory.unguarded_lines, inventory.ignored_lines))) == [1, 1, 1]


def test_healthy_inventory_has_no_key_for_broken_lines(tree):
    """So its digest is that of an older agent."""
    tree.write(LINE)
    text = encode_inventory(scan(tree))
    assert "ignored" not in text
    assert "unguarded" not in text
