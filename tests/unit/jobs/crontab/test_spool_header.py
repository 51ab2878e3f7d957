"""Line numbers of a user's crontab are those of `crontab -l`, wherever they appear."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from leader.jobs.crontab import job_lines
from leader.jobs.crontab.detection import detect_cron
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, CronDialect
from leader.jobs.crontab.spool_header import strip_spool_header
from leader.model.schedule import UTC
from tests.support.doctor import check_file
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import HOST, SPOOL, scan

CRONTAB = f"{SPOOL}/root"
HEADER = "# DO NOT EDIT\n# (installed)\n# (version)\n"
LIST_IN_NAMESPACE = f"""
mount -t tmpfs tmpfs /var/spool/cron && mkdir {SPOOL} && cat > {CRONTAB} && crontab -l
"""


@pytest.mark.parametrize(
    ("cron", "number"), [(DEBIAN, 2), (CRONIE, 5), (BUSYBOX, 5)], ids=["debian", "cronie", "busybox"]
)
def test_scanner_doctor_and_manual_run_agree_on_line_number(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cron: CronDialect, number: int
) -> None:
    """Only Debian's crontab(1) hides a header. The others show one that it has left."""
    host, tree = replace(HOST, cron=cron, root=tmp_path), CrontabTree(tmp_path)
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(job_lines, "local_host", lambda: host)
    line = "@daily leader once a -- true; job"
    path = tree.write(f"{HEADER}# nightly\n{line}\n", CRONTAB)
    inventory = scan(tree, cron)
    assert {entry.number for entry in (*inventory.lines, *inventory.findings)} == {number}
    assert [local.guard.number for local in job_lines.read_guarded_lines(CRONTAB, UTC)] == [number]
    remedies = {finding.code: finding.remedy for finding in check_file(str(path), (), host)}
    assert remedies["crontab-guard-ends"].startswith(f"write line {number} as: @daily ")


@pytest.mark.parametrize("path", ["/etc/cron.d/jobs", "deploy/crontabs/root", "-"])
def test_comments_of_other_files_are_counted(path: str) -> None:
    """An editor shows all their lines."""
    assert strip_spool_header(path, HEADER.encode(), DEBIAN) == HEADER.encode()


@pytest.mark.needs("root", "cron", "unshare", "mount")
@pytest.mark.parametrize("text", [f"{HEADER}# own\nA=1\n", "# own\nA=1\n# own\n", "\n# own\nA=1\n"])
def test_stripped_content_equals_output_of_real_crontab(text: str) -> None:
    """Configuration management may write the file without a header."""
    listed = subprocess.check_output(
        ["unshare", "--mount", "sh", "-c", LIST_IN_NAMESPACE], input=text.encode()
    )
    assert strip_spool_header(CRONTAB, text.encode(), detect_cron()) == listed
