"""The cron state of a node whose only lines are personal: those of users outside `[jobs] users`.

Such a user must not harm others. If their lines counted like root's, they could choose the leader by
installing one there, or hide that root's crontab has vanished from the leader. So personal lines count only
if every candidate has one and none has any other. Their owners then decide only whether the leadership
leaves a dead cron or a full disk.
"""

from collections.abc import Sequence

from leader.model.cron_readiness import CronReadiness
from leader.model.node_cron import NodeCronSnapshot


def state_by_personal_lines(
    election: str, own: NodeCronSnapshot, others: Sequence[NodeCronSnapshot]
) -> CronReadiness:
    """Return the state of a node without a protected line. `others` are the other live candidates."""
    inventories = [node.inventory for node in (own, *others)]
    has_personal_line = [
        inventory is not None and any(name == election for _, name in inventory.personal_jobs)
        for inventory in inventories
    ]
    if not any(has_personal_line) or any(each and election in each.elections for each in inventories):
        return CronReadiness.NO_LINES
    # `NO_LINES` would be a fault while another node still reports that it is ready.
    if not all(has_personal_line) or own.status.cron_running is None:
        return CronReadiness.UNKNOWN
    return CronReadiness.READY if own.status.cron_running else CronReadiness.NO_DAEMON
