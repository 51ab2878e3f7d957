"""Output files that a follower truncates, compared with what a real shell does."""

import os
import subprocess

import pytest

from leader.doctor import FindingSeverity
from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.dialects import DEBIAN
from leader.jobs.crontab.parser import split_input
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import EVERY, HOST, ONCE

BASH = "SHELL=/bin/bash\n"
PROGRAMS = {
    "leader": """
[ "$1" = is-leader ] && exit "$IS_FOLLOWER"
[ "$IS_FOLLOWER" = 1 ] && exit 0
while [ "$1" != -- ] && [ "$1" != -c ]; do shift; done
[ "$1" = -c ] && exec "$SHELL" "$@"
shift
exec "$@"
""",
    "job": 'printf "[%s]" "$@"; echo error >&2',
}
OLD_CONTENT = "the leader's output"


def findings_of(line, settings="", code="crontab-truncates"):
    """Return a line's findings with this code."""
    return [each for each in check_text("stdin", f"{settings}{EVERY}{line}\n", (), HOST) if each.code == code]


def corrected(finding):
    """Return the command of a finding's corrected line, or ""."""
    return finding.remedy.partition(f" as: {EVERY}")[2]


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a line as cron does, and returns the file `out` and both streams."""
    for name, text in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)

    def run_line(line, settings="", *, is_follower):
        (tmp_path / "out").write_text(OLD_CONTENT)
        shell = "/bin/bash" if settings == BASH else "/bin/sh"
        variables = {"PATH": f"{tmp_path}:{os.defpath}", "SHELL": shell, "IS_FOLLOWER": str(int(is_follower))}
        command = [shell, "-c", split_input(line, DEBIAN)[0]]
        done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, check=False)
        return (tmp_path / "out").read_text(), done.stdout, done.stderr

    return run_line


@pytest.mark.parametrize(
    ("line", "settings"),
    [
        ("leader once dump -- job > out", ""),
        ("leader once dump -- job >out 2>&1 # nightly", ""),
        ("leader once dump -- job 2> out", ""),
        ("leader once dump -- job 1>out 2>/dev/null", ""),
        ("leader once dump -- job >| out", ""),
        ("leader once dump -- job > out 'a b' \"it's\" $PATH </dev/null", ""),
        (r"leader once dump -- job $(echo 5\%) > 'out'", ""),
        ("leader once dump -- sh -c 'job a; job b' > out", ""),
        ("cd . && A=1 nice leader once dump -- job > out || exit 1", ""),
        ("leader once dump -c 'job a' > 'out'", ""),
        ("leader once dump -c 'job a; job b' > out", ""),
        ("leader once dump -c 'job a | cat' 2> out", ""),
        ("leader once dump -c 'job 2>&1' > out", ""),
        ('leader once dump -c "job $PATH && job b" > out', ""),
        ("leader run --timeout 10s -- job > out", ""),
        ("leader once dump -- job &> out", BASH),
        ("leader once dump -- job >& out", BASH),
    ],
)
def test_corrected_line_writes_the_same_output_and_spares_the_file_on_a_follower(run, line, settings):
    """The correction has no such finding itself."""
    (finding,) = findings_of(line, settings)
    correction = corrected(finding)
    assert run(line, settings, is_follower=True)[0] == ""
    assert run(correction, settings, is_follower=True)[0] == OLD_CONTENT
    assert run(correction, settings, is_follower=False) == run(line, settings, is_follower=False)
    assert findings_of(correction, settings) == []


@pytest.mark.parametrize(
    "line",
    [
        "> out leader once dump -- job",
        "leader once dump > out -- job",
        "leader once dump -- job | cat > out",
        "leader once dump -- job | leader is-leader > out",
        "leader once dump -- job 2>&1 | tee out",
        "leader once dump -c 'job;' > out",
        "leader once dump -c job > out",
        'leader once dump -c "job a" > "out"',
        "name=out; leader once dump -- job > $name",
        "{ cd . && leader once dump -- job; } > out",
        "sh -c 'leader once dump -- job' > out",
        "sh -c 'leader once dump -- job > out'",
        "( leader is-leader && job ) > out",
        "if leader is-leader; then job; fi > out",
    ],
)
def test_line_without_a_safe_correction_gets_advice(run, line):
    """A follower empties the file in each of them."""
    (finding,) = findings_of(line)
    assert (corrected(finding), "> FILE" in finding.remedy) == ("", True)
    assert run(line, is_follower=True)[0] == ""


def test_redirection_is_not_moved_to_another_user():
    """That user may be unable to write the file."""
    (finding,) = findings_of("sudo -u www-data leader once dump -- job > out")
    assert corrected(finding) == ""


@pytest.mark.parametrize(
    "line",
    [
        "leader once dump -c 'job > out'",
        "leader once dump -- sh -c 'job > out'",
        "leader once dump -- job >> out 2>&1",
        "leader once dump -- job 2>>out >&2",
        "leader once dump -- job <> out",
        "leader once dump -- job > /dev/null 2>/dev/stderr",
        "leader once dump -- job > /proc/self/fd/1",
        "leader once dump -- job | tee -a out",
        "leader is-leader && job > out",
        "leader is-leader && leader once dump -- job > out",
        "leader is-leader && ( leader once dump -- job ) > out",
    ],
)
@pytest.mark.parametrize("settings", ["", BASH], ids=["sh", "bash"])
def test_line_that_spares_the_file_is_not_reported(run, line, settings):
    """The real shell agrees."""
    assert findings_of(line, settings) == []
    assert run(line, settings, is_follower=True)[0] == OLD_CONTENT


@pytest.mark.parametrize(
    "line",
    [
        "leader is-leader 2> errors && job",
        "date > stamp; leader once dump -- job",
        "leader run --service -- job > log",
    ],
)
def test_file_that_each_node_writes_for_itself_is_not_reported(line):
    """It does not get the output of a job that only one node starts."""
    assert findings_of(line) == []


def test_line_under_leader_once_is_reported_only_if_it_has_its_own_guard():
    """Such a line runs under a plain shell on every node."""
    assert findings_of("job > out", ONCE) == findings_of("cd / && leader once a -- job > out", ONCE) == []
    assert len(findings_of("leader once dump -- job > out", ONCE)) == 1


@pytest.mark.parametrize(
    ("redirects", "severity"),
    [
        ("> /srv/catalog.sql", FindingSeverity.CRITICAL),
        ("> /srv/logins.csv", FindingSeverity.CRITICAL),
        ("2> dump.log > dump.sql", FindingSeverity.CRITICAL),
        ("> /var/log/dump", FindingSeverity.WARNING),
        ("> dump.log 2> dump.err", FindingSeverity.WARNING),
    ],
)
def test_truncated_file_is_critical_and_published_unless_it_is_a_log(redirects, severity):
    """The run succeeds, so nothing else would report the loss."""
    line = f"leader once dump -- job {redirects}"
    (finding,) = findings_of(line)
    assert finding.severity is severity
    assert corrected(finding) == f"leader once dump -c 'job {redirects}'"
    published = critical_findings(load_crontab("/etc/cron.d/jobs", f"{EVERY}root {line}\n", HOST, ()))
    assert published == ([(1, "crontab-truncates")] if severity is FindingSeverity.CRITICAL else [])


@pytest.mark.parametrize(
    "line", ["leader once dump -- job > out && job b", "leader once dump -c 'job a; job b' | wc -c > out"]
)
def test_correction_of_an_incomplete_guard_also_spares_the_file(run, line):
    """Two corrections of one command would both add a quote."""
    (finding,) = findings_of(line, code="crontab-guard-ends")
    assert findings_of(line) == []
    assert run(corrected(finding), is_follower=True)[0] == OLD_CONTENT
    assert run(corrected(finding), is_follower=False) == run(line, is_follower=False)
