"""What is said of crontabs: each rule with a text that breaks it and one that does not."""

import io
import sys
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from leader.cli.main import COMMANDS as ALL
from leader.cron.dialects import CRONIE, DEBIAN, CronDialect
from leader.cron.guarded_lines import COMMANDS, OTHER_COMMANDS
from leader.doctor import DoctorFinding, FindingSeverity
from leader.doctor.crontab import check_file, check_text
from leader.errors import UsageError
from tests.unit.doctor.crontab_cases import BARE, CASES, EVERY, HOST, PROGRAM, Case

WITHOUT_LINE = {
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


def found(case: Case, text: str) -> list[DoctorFinding]:
    """What the rule of a case says of a text."""
    all_found = check_text(case.name, text, case.elections, case.host)
    return [finding for finding in all_found if finding.code == f"crontab-{case.code}"]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.code)
def test_what_breaks_a_rule_is_found_where_it_stands(case: Case) -> None:
    """The finding names the file and the line, and says why it matters and what to do."""
    (finding,) = found(case, case.broken)
    place, _, seen = finding.what.partition(": ")
    number = int(place.removeprefix(f"{case.name}:"))
    assert 1 <= number <= case.broken.count("\n") + 1
    assert seen
    assert finding.why
    assert finding.remedy


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.code)
def test_what_keeps_a_rule_is_not_found(case: Case) -> None:
    """A text that comes near, and is right, is left alone by that rule."""
    assert found(case, case.sound) == []


def with_remedy(text: str, finding: DoctorFinding) -> str:
    """The text with the corrected line that a remedy gives."""
    place, _, corrected = finding.remedy.partition(" as: ")
    lines = text.split("\n")
    lines[int(place.split()[-1]) - 1] = corrected
    return "\n".join(lines)


def test_each_remedy_of_a_line_is_right_in_all_that_is_wrong_with_it() -> None:
    """Whoever takes the corrected line of one finding has no other finding of that line left."""
    text = "*/5 * * * * leader is-leader; date +%F && leader once a --gap 1h -- b; c; leader run -- d >x\n"
    found = [each for each in check_text("stdin", text, (), BARE) if " as: " in each.remedy]
    leader = PROGRAM
    right = (
        f"*/5 * * * * {leader} is-leader && {{ date +\\%F && {leader} once a --gap 3m45s -- b;"
        f" c; {leader} run --timeout 10s -- d >x; }}\n"
    )
    assert {with_remedy(text, each) for each in found} == {right}
    assert len(found) == 5


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.code)
def test_the_corrected_line_of_a_remedy_mends_it(case: Case) -> None:
    """A remedy that is a line puts an end to its finding, and brings no other."""
    (finding,) = found(case, case.broken)
    if " as: " not in finding.remedy:
        assert case.code in WITHOUT_LINE
        return
    mended = check_text(case.name, with_remedy(case.broken, finding), case.elections, case.host)
    assert f"crontab-{case.code}" not in {each.code for each in mended}
    before = check_text(case.name, case.broken, case.elections, case.host)
    assert {each.code for each in mended} - {"crontab-mailed"} <= {each.code for each in before}


def test_how_bad_a_finding_is_follows_what_it_does() -> None:
    """What makes a job run nowhere or everywhere is critical; what is only good to know is information."""
    text = EVERY + "leader is-leader; job\n" + EVERY + "leader run -- job >x\n@daily job\n"
    severities = {finding.code: finding.severity for finding in check_text("stdin", text, (), HOST)}
    assert severities == {
        "crontab-guard-not-joined": FindingSeverity.CRITICAL,
        "crontab-run-unbounded": FindingSeverity.WARNING,
        "crontab-unguarded": FindingSeverity.INFO,
        "crontab-mailed": FindingSeverity.INFO,
    }


def test_several_lines_that_need_a_shell_are_given_the_one_that_is_there() -> None:
    """The remedy for more than one job is a SHELL= line, with the path at which this machine has it."""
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


def test_the_command_that_was_mistyped_is_guessed_and_its_line_is_not_called_unguarded() -> None:
    """It runs nowhere; the corrected line has the command that is nearest."""
    text = EVERY + "leader is-leadr && job >x\n" + EVERY + "leader is-leader && job >x\n"
    remedies = {finding.code: finding.remedy for finding in check_text("stdin", text, (), HOST)}
    assert remedies["crontab-unknown-command"] == ("write line 1 as: * * * * * leader is-leader && job >x")
    assert "crontab-unguarded" not in remedies


def test_every_command_of_leader_is_known_to_the_rules() -> None:
    """Else a crontab with a new one would be called wrong."""
    assert {*COMMANDS, *OTHER_COMMANDS} == {*ALL, "help"}


def test_what_only_debian_does_is_found_there_only() -> None:
    """Other crons know CRON_TZ, and have bounds of their own."""
    text = "CRON_TZ=UTC\n" + EVERY + "leader is-leader && job " + "x" * 999 + "\n"
    elsewhere = replace(HOST, cron=CRONIE)
    assert {each.code for each in check_text("stdin", text, (), elsewhere)} == {"crontab-mailed"}


def test_a_crontab_without_leader_is_no_business_of_ours() -> None:
    """Of a file in which nothing calls leader only that is said, whatever is wrong with it."""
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
def test_a_name_that_cron_ignores_is_found(
    tmp_path: Path, cron: CronDialect, name: str, *, is_ignored: bool
) -> None:
    """To Debian's cron a dot in the name makes a file of cron.d ineffective; the remedy's name does not."""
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


def test_one_job_in_two_crontabs_is_found() -> None:
    """As in two lines of one; a copy of the line is no fault, and neither is a job of another election."""
    host = replace(HOST, jobs={})
    line = EVERY + "root leader once a -- job >x\n"
    assert check_text("/etc/cron.d/one", line, (), host) == []
    assert check_text("/etc/cron.d/copy", line, (), host) == []
    assert check_text("/etc/cron.d/apart", line.replace("--", "--election b --"), (), host) == []
    (finding,) = check_text("/etc/cron.d/two", line.replace("job", "job2"), (), host)
    same = "this is the same job as in /etc/cron.d/one, line 1, at the same time"
    assert finding.what == f"/etc/cron.d/two:1: {same}"
    assert finding.remedy.endswith("leader once a-1 -- job2 >x")


def test_a_dash_means_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    """The output of `crontab -l` can be handed over, with bytes that are no text."""
    content = io.BytesIO(b"# \xff\n* * * * * leader is-leader; job\n")
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(content))
    places = {each.code: each.what.split(": ")[0] for each in check_file("-", (), HOST)}
    assert places["crontab-guard-not-joined"] == "stdin:2"


@pytest.mark.parametrize("path", ["nowhere", ".", "a\0b"])
def test_a_file_that_cannot_be_read_is_a_wrong_call(path: str) -> None:
    """One sentence says which file and why."""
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
def test_no_text_is_too_odd(text: str, name: str) -> None:
    """Whatever a file has in it, the rules get through it, and what they say is whole."""
    for finding in check_text(name, text, ("default",), HOST):
        assert all((finding.code.startswith("crontab-"), finding.what, finding.why, finding.remedy))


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
def test_a_very_long_line_is_read(piece: str) -> None:
    """A line of a hundred thousand characters, of any kind, has its findings as a short one has.

    No shell takes some of them, and then that is found.
    """
    long = EVERY + "leader run -- job " + piece * (100_000 // len(piece)) + "\n"
    codes = {each.code for each in check_text("stdin", long, (), HOST)}
    assert {"crontab-run-unbounded", "crontab-syntax"} & codes
