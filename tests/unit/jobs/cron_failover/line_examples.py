"""Guarded crontab lines, and a node that has them."""

from dataclasses import replace

from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus

START_MS = 1_800_000_000_000
LINE = GuardedCrontabLine("job")
IS_LEADER = replace(LINE, guard=CronGuardCommand.IS_LEADER)


def node(*lines: GuardedCrontabLine, running: bool | None = True, **inventory: object) -> NodeCronSnapshot:
    """Return a node with these lines."""
    return NodeCronSnapshot("a", NodeCronStatus(cron_running=running), CrontabInventory(lines, **inventory))


SYSTEM = replace(IS_LEADER, is_claiming=True)
PERSONAL = replace(SYSTEM, job="own", may_claim=False, file="/var/spool/cron/crontabs/www-data")
