"""`leader doctor` without arguments, in namespaces with their own crontabs and processes."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.stage("timing")

MACHINE = """
set -e
mount --bind "$1" /etc/cron.d
mount --bind /dev/null /etc/crontab
mount -t tmpfs tmpfs /var/spool/cron
mount -t tmpfs tmpfs /run
mkdir /var/spool/cron/crontabs
$2
exec "$0" -m leader doctor --json --config /run/missing.toml
"""
GUARDED = f'SHELL="{Path(sys.executable).with_name("leader-once")}"\n0 0 1 1 * root true\n'


@pytest.mark.needs("root", "cron", "unshare", "mount")
@pytest.mark.parametrize(
    ("names", "text", "daemon", "expected"),
    [
        ("jobs", GUARDED, "", {"crontab-no-cron"}),
        ("jobs.cron", GUARDED, "cron", {"crontab-ignored-name"}),
        ("jobs jobs.2026-01-14", GUARDED, "cron", set()),
        ("jobs", "0 0 1 1 * root cd /srv/leader\n", "", {"crontab-unguarded"}),
    ],
    ids=["no-cron", "ignored-file", "dated-copy", "no-guard"],
)
def test_guarded_crontab_that_never_runs_is_reported(
    tmp_path: Path, names: str, text: str, daemon: str, expected: set[str]
) -> None:
    """Cron must be running and must read the file."""
    for name in names.split():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o644)
    unshare = ["unshare", "--mount", "--pid", "--kill-child", "--mount-proc"]
    process = subprocess.run(
        [*unshare, "sh", "-c", MACHINE, sys.executable, tmp_path, daemon],
        env={"PATH": os.environ["PATH"]},
        stdout=subprocess.PIPE,
        check=False,
    )
    codes = {finding["code"] for finding in json.loads(process.stdout)["findings"]}
    assert {code for code in codes if code.startswith("crontab-")} == expected
