"""The doctor's notes on `is-leader` lines that only ask."""

from dataclasses import replace

import pytest

from leader.doctor import FindingSeverity
from leader.jobs.crontab.dialects import BUSYBOX
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST, PROGRAM

G = "leader is-leader"


def notes(text, host=HOST):
    """Return the findings about lines that only ask."""
    return [each for each in check_text("stdin", text, (), host) if each.code == "crontab-only-asks"]


@pytest.mark.parametrize(
    ("command", "corrected"),
    [
        (f"sleep 9; {G} && job", f"{G} && {{ sleep 9; job; }}"),
        (f"mountpoint /x && {G} db && job >x 2>&1", f"{G} db && mountpoint /x && job >x 2>&1"),
        (f"sleep 9; {G} && job +\\%F # why", f"{G} && {{ sleep 9; job +\\%F; }} # why"),
        (f"sleep 9 && {G} && job %input", f"{G} && sleep 9 && job %input"),
        (f"sleep 9; {G} && job \\;", f"{G} && {{ sleep 9; job \\;; }}"),
        (f"{G} --timeout 5s && job", f"{G} && job"),
        (f"{G} && job &", f"{G} && job"),
        (f"flock -n /x -c '{G} && job'", f"{G} && flock -n /x -c 'job'"),
        (f"bash -lc '{G} && job'", f"{PROGRAM} is-leader && bash -lc 'job'"),
    ],
)
def test_asking_line_gets_a_note_with_a_line_that_claims(command, corrected):
    """A note does not make health warn."""
    (note,) = notes(f"{EVERY}{command}\n")
    assert (note.severity, note.remedy) == (FindingSeverity.INFO, f"write line 1 as: {EVERY}{corrected}")
    assert "every node" not in note.what + note.why
    assert notes(f"{EVERY}{corrected}\n") == []


def test_corrected_line_keeps_busybox_comment():
    """BusyBox cuts the comment off before the shell sees it."""
    (note,) = notes(f"{EVERY}{G} && job & # why\n", replace(HOST, cron=BUSYBOX))
    assert note.remedy.endswith(f"{EVERY}{G} && job # why")


@pytest.mark.parametrize(
    "command",
    [
        f"timeout 5 {G} && job",
        f"{G} --for 5s && job",
        f"export LEADER_SOCKET=/x; sleep 9; {G} && job",
        f"sleep 9; {G} || exit; job",
        f"{G} && a && {G} && b",
        f"while :; do {G} && job; done",
    ],
)
def test_line_that_cannot_be_rewritten_safely_gets_an_example(command):
    """Moving the guard could change the job or the answer."""
    (note,) = notes(f"{EVERY}{command}\n")
    assert G in note.remedy
    assert " as: " not in note.remedy


@pytest.mark.parametrize(
    "line",
    [
        f"{EVERY}{G} && job",
        f"{EVERY}! {G} && job",
        f"{EVERY}{G} || job",
        f"{EVERY}{G} && a; b",
        f"{EVERY}sh -c '{G} && a; b'",
        f"{EVERY}leader once a -c '{G} && job'",
        f"SHELL=/usr/bin/leader-once\n{EVERY}sleep 9; {G} && job",
        f"@reboot {G} && job",
    ],
)
def test_line_that_claims_or_needs_no_claim_gets_no_note(line):
    """A half-guarded line has a finding of its own."""
    assert notes(f"{line}\n") == []


def test_lines_with_same_text_are_told_to_use_names():
    """Each of them gets the note."""
    assert ["LEADER_JOB=NAME" in note.remedy for note in notes(f"{EVERY}{G} && job\n" * 2)] == [True, True]


def test_line_with_wrapper_is_told_to_call_own_command():
    """The corrected line has its full path."""
    host = replace(HOST, is_other_command=lambda paths, _user: paths != (PROGRAM,))
    (note,) = notes(f"{EVERY}{G} && job\n", host)
    assert note.remedy == f"write line 1 as: {EVERY}{PROGRAM} is-leader && job"


@pytest.mark.parametrize("prefix", ["", "nice ", "bash -e "])
@pytest.mark.parametrize(
    ("text", "guard"),
    [(f"{G} || exit 0", "is-leader"), ('if ! "$LEADER" is-leader db; then exit; fi', "is-leader db")],
)
def test_guard_inside_script_is_not_said_to_run_on_every_node(tmp_path, prefix, text, guard):
    """The remedy is the same guard on the line."""
    (tmp_path / "job").write_text(f"#!/bin/sh\n{text}\nwork\n")
    command = f"{prefix}{tmp_path}/job >/dev/null"
    (note,) = check_text("stdin", f"{EVERY}{command}\n", (), HOST)
    assert note.code == "crontab-only-asks"
    assert note.remedy.endswith(f"{EVERY}{PROGRAM} {guard} && {command}")
    assert notes(f"{EVERY}{PROGRAM} {guard} && {command}\n") == []


def test_guard_in_comment_of_script_does_not_count(tmp_path):
    """The line is unguarded."""
    (tmp_path / "job").write_text(f"#!/bin/sh\n# {G} || exit 0\nwork\n")
    (finding,) = check_text("stdin", f"{EVERY}{tmp_path}/job\n", (), HOST)
    assert finding.code == "crontab-unguarded"
