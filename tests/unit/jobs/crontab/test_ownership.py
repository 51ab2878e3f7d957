"""A crontab's lines run as the user whom its location names, and no shell gets a stranger's text."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from leader.cli import crontabs
from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab import job_lines
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE
from leader.jobs.crontab.ownership import CRON_SPOOLS, SYSTEM, CrontabOwner, crontab_owner
from leader.jobs.crontab.scanner import CrontabScanner
from leader.model.schedule import UTC
from tests.support.doctor import check_file
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import HOST, JOBS, SHELL, SPOOL, scan

UNPARSED = "leader is-leader; f() { :; }"
"""Our parser knows no functions, so it asks the shell about this line."""
OLD_DASH = """#!/bin/sh
[ "$1 $2" != "-n -c" ] || shift
exec /bin/sh "$@"
"""
"""A shell with the bug of dash 0.5.10: it ignores -n before -c."""


@pytest.mark.parametrize(
    ("path", "owner"),
    [
        ("/etc/crontab", SYSTEM),
        ("/etc/cron.d/root", SYSTEM),
        ("/etc/crontabs/ann", CrontabOwner("ann")),
        ("/var/spool/cron/tabs/ann", CrontabOwner("ann")),
        ("/var/spool/cron/tabs/", None),
        ("/etc/cron.d/..", None),
        ("/etc/cron.d/../shadow", None),
        ("/home/ann/crontabs/root", None),
        ("/home/ann/etc/cron.d/jobs", None),
        ("etc/crontab", None),
    ],
)
def test_owner_follows_from_the_exact_path(path, owner):
    """A similar path elsewhere belongs to nobody."""
    assert crontab_owner(path) == owner


@pytest.mark.parametrize("cron", [CRONIE, BUSYBOX], ids=["cronie", "busybox"])
@pytest.mark.parametrize("spool", CRON_SPOOLS)
def test_line_that_names_another_user_belongs_to_the_crontabs_user(tmp_path, monkeypatch, spool, cron):
    """Cron takes the name for the command, and so do the scanner, the launcher's reader and the doctor."""
    host, tree, name = replace(HOST, cron=cron, root=tmp_path), CrontabTree(tmp_path), f"{spool}/nobody"
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(job_lines, "local_host", lambda: host)
    text = f"0 4 * * * root leader is-leader && id\n{SHELL}0 4 * * * root LEADER_CATCH_UP=1h id\n"
    path = tree.write(text, name)
    assert {line.user for line in scan(tree, cron).lines} == {"nobody"}
    assert {local.guard.user for local in job_lines.read_guarded_lines(name, UTC)} == {"nobody"}
    assert "crontab-user-extra" in {finding.code for finding in check_file(str(path), (), host)}


@pytest.fixture
def public_directory() -> Iterator[Path]:
    """Provide a directory in which any user can write."""
    with TemporaryDirectory() as directory:
        Path(directory).chmod(0o777)
        yield Path(directory)


def use_shell(monkeypatch, path: Path, script: str) -> None:
    """Make the syntax check find this script instead of any shell."""
    path.write_text(script)
    path.chmod(0o755)
    monkeypatch.setattr(shutil, "which", lambda *_, **__: str(path))


def test_syntax_check_runs_nothing_under_old_dash(public_directory, monkeypatch):
    """It still reports an error."""
    shell, marker = public_directory / "sh", public_directory / "ran"
    use_shell(monkeypatch, shell, OLD_DASH)
    assert crontabs.shell_syntax_error("sh", f"set +n; : > {marker}") == ""
    assert "unexpected" in crontabs.shell_syntax_error("sh", f": > {marker}; )")
    assert not marker.exists()
    subprocess.run([shell, "-n", "-c", f": > {marker}"], check=True)
    assert marker.exists()


def test_syntax_check_never_runs_as_root(public_directory, monkeypatch):
    """A user who may run jobs is not root either."""
    use_shell(monkeypatch, public_directory / "sh", "#!/bin/sh\necho $(id -u) $(id -G) >&2; exit 1\n")
    ids = crontabs.shell_syntax_error("sh", ":").split()
    assert ids
    assert "0" not in ids


@pytest.mark.needs("root")
@pytest.mark.parametrize("reader", ["scanner", "doctor"])
def test_no_shell_gets_the_text_of_a_user_who_may_not_run_jobs(tmp_path, reader):
    """That includes a system crontab that such a user owns. This doctor has no configuration."""
    tree, checked = CrontabTree(tmp_path), tmp_path / "checked"
    files = [
        tree.write(f"@daily {UNPARSED} # root\n", f"{SPOOL}/root"),
        tree.write(f"@daily {UNPARSED} # guest\n", f"{SPOOL}/nobody"),
        tree.write(f"@daily root {UNPARSED} # guest\n", JOBS),
    ]
    os.chown(files[-1], crontabs.NOBODY_ID, -1)

    def record(_shell, line):
        with checked.open("a") as file:  # the scanner calls this in a child process
            file.write(line)
        return ""

    host = replace(crontabs.doctor_host(), root=tmp_path, check_syntax=record)
    if reader == "scanner":
        CrontabScanner(tmp_path, host, ("default",), UTC, critical_findings).scan()
    else:
        for file in files:
            check_file(str(file), (), host)
    assert checked.read_text() == f"{UNPARSED} # root"
