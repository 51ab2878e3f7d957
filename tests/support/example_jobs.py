"""A crontab and job history with one job in each state, for real agents."""

import sys
from pathlib import Path

from leader.api.run_reporting import report_end
from tests.support.inventories import CrontabTree, inventory_of
from tests.support.job_api import claim, operate, run_job
from tests.support.node import Node

CRONTAB = """\
0 3 1 1 * root leader once archive -- /bin/echo archive
0 2 * * * root leader once db-backup -- /bin/echo pg_dump --password hunter2
30 6 * * 1-5 root leader once invoices -- /bin/echo invoices
0 7 * * * root leader once report -- /bin/echo report
15 4 * * * root leader once sync --overlap skip -- /bin/echo sync
@weekly root leader is-leader && /bin/sync
"""
OUTPUT = b"dumping [red]orders\x1b[2J\npg_dump: connection refused\n"


def install_crontab(node: Node, lines: str = CRONTAB) -> None:
    """Give a node its own /etc/cron.d/jobs, with these lines from line 3 on. Call this before it starts."""
    tree = CrontabTree(node.directory / "cron")
    tree.write(f"PATH={Path(sys.executable).parent}:/usr/bin:/bin\nLEADER_SOCKET={node.socket}\n{lines}")
    node.environment["LEADER_CRON_ROOT"] = str(tree.root)


def record_runs(leader: Node) -> None:
    """Leave db-backup failing, invoices disabled, report successful, and sync with a skipped run."""
    inventory_of(leader)
    for job in ("db-backup", "invoices", "report", "sync") * 4:
        run_job(leader, job)
    run_job(leader, "db-backup", 3, OUTPUT)
    operate(leader, "invoices", "disable", reason="tax rates change")
    _, run = claim(leader, "sync")
    claim(leader, "sync", overlap="skip")
    report_end(run, "done", 0)
