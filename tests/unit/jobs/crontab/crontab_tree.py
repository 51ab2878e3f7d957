"""A directory tree with crontabs, and a scan of it."""

import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab import scanner
from leader.jobs.crontab.dialects import DEBIAN, CronDialect
from leader.jobs.crontab.host import local_host
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import CrontabInventory
from leader.model.schedule import UTC
from tests.support.inventories import CrontabTree

JOBS, SPOOL = "/etc/cron.d/jobs", "/var/spool/cron/crontabs"
SHELL = f"SHELL={Path(sys.executable).with_name('leader-once')}\n"
LINE = "* * * * * root leader once report -- true\n"
HOST = replace(local_host(), socket="/run/leader/leader.sock", may_claim=lambda user: user != "nobody")


@pytest.fixture
def tree(tmp_path: Path) -> Iterator[CrontabTree]:
    """Provide empty crontab directories, and restore the time zone that scanning changes."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        yield CrontabTree(tmp_path)
    time.tzset()


def scan(tree: CrontabTree, cron: CronDialect = DEBIAN) -> CrontabInventory:
    """Scan the tree, and check that the result survives encoding."""
    host = replace(HOST, cron=cron)
    inventory = scanner.CrontabScanner(tree.root, host, ("default", "db"), UTC, critical_findings).scan()
    assert decode_inventory(encode_inventory(inventory)) == inventory
    return inventory
