"""Crontab rules, each tested with a crontab that violates it and one that does not."""

import io
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from leader.cli.main import COMMANDS as ALL
from leader.doctor import DoctorFinding, FindingSeverity
from leader.errors import UsageError
from leader.jobs.crontab.dialects import CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.guarded_lines import COMMANDS, OTHER_COMMANDS
from tests.support.doctor import check_file, check_text
from tests.unit.doctor.crontab_cases import BARE, CASES, EVERY, HOST, PROGRAM, Case

RULES_WITHOUT_CORRECTED_LINE = {
    *("unknown-command", "schedule", "election", "zone-ignored"),
    *(
        "no-newline",
        "unguarded",
        "mailed",
        "too-long",
        "refused",
        "guard-ends",
        "syntax",
        "never",
        "unreadable",
    ),
    *(
        "reboot",
        "minutes",
        "same-job",
        "shell",
        "shell-unfit",
        "every-node",
        "setting-ignored",
        "user-refused",
    ),
    "socket",
}


def findings_for(case: Case, text: str) -> list[DoctorFinding]:
    """Return the findings of the case's rule for this crontab text."""
    all_found = check_text(case.name, text, case.elections, case.host)
    return [finding for finding in all_found if finding.code == f"crontab-{case.code}"]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.code)
def test_rule_violation_is_reported_with_file_and_line(case: Case) -> None:
    """The finding also gives a reason and a remedy."""
    (finding,) = findings_for(case, case.broken)
    place, _, seen = finding.what.partition(": ")
    number = int(place.removeprefix(f"{case.name}:"))
    assert 1 <= number <= case.broken.count("\n") + 1
    assert seen
    assert finding.why
    assert finding.remedy


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.code)
def test_similar_valid_crontab_does_not_trigger_rule(case: Case) -> None:
    """The crontab differs only slightly from the violation."""
    assert findings_for(case, case.valid) == []


def with_remedy(text: str, finding: DoctorFinding) -> str:
    """Return the text with the remedy's corrected line applied."""
    place, _, corrected = finding.remedy.partition(" as: ")
    lines = text.split("\n")
    lines[int(place.split()[-1]) - 1] = corrected
    return "\n".join(lines)


def test_each_corrected_line_fixes_all_findings_of_that_line() -> None:
    """Applying any one of the remedies is enough."""
    text = "*/5 * * * * leader is-leader; date +%F && leader once a --gap 1h -- b; c; leader run -- d >x\n"
    findings_for = [each for each in check_text("stdin", text, (), BARE) if " as: " in each.remedy]
    leader = PROGRAM
    right = (
        f"*/5 * * * * {leader} is-leader && {{ date +\\%F && {leader} once a --gap 3m45s -- b;"
        f" c; {leader} run --timeout 10s -- d >x; }}\n"
    )
    assert {with_remedy(text, each) for each in findings_for} == {right}
    assert len(findings_for) == 5


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.code)
def test_corrected_line_resolves_finding_without_adding_others(case: Case) -> None:
    """Only some rules have a remedy that is not a corrected line."""
    (finding,) = findings_for(case, case.broken)
    if " as: " not in finding.remedy:
        assert case.code in RULES_WITHOUT_CORRECTED_LINE
        return
    mended = check_text(case.name, with_remedy(case.broken, finding), case.elections, case.host)
    assert f"crontab-{case.code}" not in {each.code for each in mended}
    before = check_text(case.name, case.broken, case.elections, case.host)
    # A half-guarded line gets no note that it only asks, but may still do so after its correction.
    assert {each.code for each in mended} - {"crontab-mailed", "crontab-only-asks"} <= {
        each.code for each in before
    }


def test_crontab_finding_severity_matches_impact() -> None:
    """A job that runs nowhere or everywhere is critical; a mere hint is informational."""
    text = EVERY + "leader is-leader; job\n" + EVERY + "flock -n x leader run -- job\n@daily job\n"
    severities = {finding.code: finding.severity for finding in check_text("stdin", text, (), HOST)}
    assert severities == {
        "crontab-guard-not-joined": FindingSeverity.CRITICAL,
        "crontab-run-unbounded": FindingSeverity.WARNING,
        "crontab-unguarded": FindingSeverity.INFO,
        "crontab-mailed": FindingSeverity.INFO,
    }


def test_remedy_for_several_shell_lines_suggests_installed_leader_once() -> None:
    """The suggested SHELL= line has the path of `leader-once` on this machine."""
    line = EVERY + "leader once a -- cd /srv && job\n"
    text = line + EVERY + "leader once b -- job; job\n"
    beside = PROGRAM + "-once"
    elsewhere = replace(HOST, has_program=lambda program, path: program == beside or path != "")
    for host, shell in ((HOST, "/usr/bin/leader-once"), (elsewhere, beside)):
        remedies = [each.remedy for each in check_text("stdin", text, (), host) if " as: " in each.remedy]
        assert len(remedies) == 2
        assert all(f"below SHELL={shell}, without" in remedy for remedy in remedies)
        (single,) = (each.remedy for each in check_text("stdin", line, (), host) if " as: " in each.remedy)
        assert "SHELL=" not in single


def test_mistyped_command_is_corrected_and_not_reported_as_unguarded() -> None:
    """The job runs nowhere. The corrected line uses the closest command."""
    text = EVERY + "leader is-leadr && job >x\n" + EVERY + "leader is-leader && job >x\n"
    remedies = {finding.code: finding.remedy for finding in check_text("stdin", text, (), HOST)}
    assert remedies["crontab-unknown-command"] == ("write line 1 as: * * * * * leader is-leader && job >x")
    assert "crontab-unguarded" not in remedies


def test_crontab_rules_know_every_leader_command() -> None:
    """Otherwise a crontab with a new command would be reported as wrong."""
    assert {*COMMANDS, *OTHER_COMMANDS} == {*ALL, "help"}


def test_debian_specific_rules_do_not_apply_to_cronie() -> None:
    """Other crons support CRON_TZ and have their own limits."""
    text = "CRON_TZ=UTC\n" + EVERY + "leader is-leader && job " + "x" * 999 + "\n"
    elsewhere = replace(HOST, cron=CRONIE)
    assert {each.code for each in check_text("stdin", text, (), elsewhere)} == {"crontab-mailed"}


def test_crontab_without_leader_is_only_reported_as_unguarded() -> None:
    """Its other mistakes are ignored."""
    text = "PATH=$PATH\nCRON_TZ=x\n* * * * * root job %"
    (finding,) = check_text("/etc/cron.d/a.b", text, ("a",), HOST)
    assert (finding.code, finding.severity) == ("crontab-unguarded", FindingSeverity.INFO)


@pytest.mark.parametrize(
    ("cron", "name", "is_ignored"),
    [
        (DEBIAN, "jobs.cron", True),
        (DEBIAN, "jobs~", True),
        (DEBIAN, "jobs_1-A", False),
        (CRONIE, "jobs.cron", False),
        (CRONIE, "jobs.rpmsave", True),
    ],
)
def test_file_name_ignored_by_cron_is_reported(
    tmp_path: Path, cron: CronDialect, name: str, *, is_ignored: bool
) -> None:
    """Debian's cron ignores a file in cron.d with a dot in its name. The suggested name is valid."""
    host = replace(HOST, cron=cron)
    path = tmp_path / "cron.d" / name
    path.parent.mkdir()
    path.write_text(EVERY + "root leader is-leader && job\n")
    remedies = [
        each.remedy for each in check_file(str(path), (), host) if each.code == "crontab-ignored-name"
    ]
    assert len(remedies) == is_ignored
    for remedy in remedies:
        better = path.rename(remedy.removeprefix("rename it: "))
        assert "crontab-ignored-name" not in {each.code for each in check_file(str(better), (), host)}


def test_job_name_conflict_across_crontabs_is_reported() -> None:
    """An identical line is no conflict, and neither is a job in another election."""
    host = replace(HOST, jobs={})
    line = EVERY + "root leader once a -- job >>x\n"
    assert check_text("/etc/cron.d/one", line, (), host) == []
    assert check_text("/etc/cron.d/copy", line, (), host) == []
    assert check_text("/etc/cron.d/apart", line.replace("--", "--election b --"), (), host) == []
    (finding,) = check_text("/etc/cron.d/two", line.replace("job", "job2"), (), host)
    assert finding.what.startswith("/etc/cron.d/two:1: ")
    assert "/etc/cron.d/one, line 1" in finding.what
    assert finding.remedy.endswith("leader once a-1 -- job2 >>x")


def test_dash_reads_crontab_from_stdin(monkeypatch: pytest.MonkeyPatch) -> None:
    """The output of `crontab -l` can be piped in, even with invalid UTF-8."""
    content = io.BytesIO(b"# \xff\n* * * * * leader is-leader; job\n")
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(content))
    places = {each.code: each.what.split(": ")[0] for each in check_file("-", (), HOST)}
    assert places["crontab-guard-not-joined"] == "stdin:2"


@pytest.mark.parametrize("path", ["nowhere", ".", "a\0b"])
def test_unreadable_crontab_raises_usage_error(path: str) -> None:
    """The message names the file and the reason."""
    with pytest.raises(UsageError, match=r"the crontab .* cannot be read \(.+\)"):
        check_file(path, (), HOST)


VOCABULARY = """
    * */5 1-3 @daily @reboot leader /x/leader is-leader run once job root --gap 1m --gap= -- --election
    --timeout PATH= MAILTO CRON_TZ=x $PATH % && || ; | & ( ) { } > 2>&1 ' " \\ # =
"""
PIECES = st.sampled_from([*VOCABULARY.split(), "\0", "\n", "\t"])
LIKELY = st.lists(PIECES, max_size=30).map(lambda pieces: "* * * * * leader " + " ".join(pieces))


@settings(max_examples=150, deadline=None)
@given(text=st.text() | LIKELY, name=st.sampled_from(["stdin", "/etc/crontab", "/etc/cron.d/a.b", "x"]))
def test_any_crontab_text_gives_complete_findings_without_crash(text: str, name: str) -> None:
    """Each finding has a code, description, reason and remedy."""
    for finding in check_text(name, text, ("default",), HOST):
        assert all((finding.code.startswith("crontab-"), finding.what, finding.why, finding.remedy))


@pytest.mark.stage("virtual")  # needs several seconds of CPU
@pytest.mark.parametrize(
    "piece",
    [
        "'",
        '"',
        "\\",
        "a",
        "a ",
        ";",
        "(",
        "{ ",
        "%",
        "1>",
        "leader is-leader && ",
        "; leader is-leader; a",
        "=",
        "\0",
        '"\\" ',
    ],
)
def test_crontab_line_of_100000_characters_is_checked(piece: str) -> None:
    """It gets the same findings as a short line, or a syntax finding if no shell accepts it."""
    long = EVERY + "leader run -- job " + piece * (100_000 // len(piece)) + "\n"
    codes = {each.code for each in check_text("stdin", long, (), replace(HOST, cron=CRONIE))}
    assert {"crontab-run-unbounded", "crontab-syntax"} & codes


def test_service_belongs_at_reboot_and_not_on_a_schedule() -> None:
    """The usual advice, `--timeout`, would be refused."""
    command = "leader run --service worker -- worker >x 2>&1\n"
    (finding,) = check_text("stdin", EVERY + command, (), HOST)
    assert (finding.code, "@reboot" in finding.remedy) == ("crontab-run-unbounded", True)
    assert list(check_text("stdin", f"@reboot {command}", (), HOST)) == []
