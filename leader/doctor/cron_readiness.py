"""Rules for candidates whose cron cannot start an election's jobs, based on their registry entries."""

from collections.abc import Iterable, Iterator

from leader.base.sanitize import name_argument
from leader.doctor import DoctorFinding, FindingSeverity
from leader.membership.entry import NodeRegistryEntry
from leader.model.cron_readiness import CronReadiness, cron_faults

REMEDIES = {
    CronReadiness.NO_LINES: "install the other nodes' crontab on {node}",
    CronReadiness.NO_DAEMON: "start cron on {node}",
    CronReadiness.NO_COMMAND: (
        "on {node}, restore the leader command that cron calls, and let the lines' users read its files; "
        "after a new installation, restart the agent"
    ),
    CronReadiness.SILENT: "on {node}, read cron's log, check for {causes}, and restart cron",
}


def check_cron_readiness(
    entries: Iterable[NodeRegistryEntry], *, is_selinux_enforcing: bool = False
) -> Iterator[DoctorFinding]:
    """Report live nodes that cannot run the cluster's cron jobs, for example because cron is stopped.

    SELinux's state is known only for this machine, but the other nodes are usually set up alike.
    """
    causes = "a denial by SELinux or an expired account" if is_selinux_enforcing else "an expired account"
    for entry in entries:
        for fault in cron_faults(entry.node, entry.readiness or {}):
            if not fault.state.stops_jobs:  # a full disk is among the agent's problems
                continue
            remedy = REMEDIES[fault.state].format(node=fault.node, causes=causes)
            if fault.blocker is not None:
                yield DoctorFinding(
                    FindingSeverity.CRITICAL,
                    "leader-cron-not-ready",
                    fault.message,
                    "only the leader starts jobs, so no cron job of this election runs",
                    f"{remedy}; or run `leader step-down {name_argument(fault.election)}` there",
                )
            else:
                yield DoctorFinding(
                    FindingSeverity.WARNING if fault.state.has_lines else FindingSeverity.INFO,
                    "node-cron-not-ready",
                    fault.message,
                    f"it cannot run the jobs, so other nodes are preferred as leader of {fault.election}",
                    remedy if fault.state.has_lines else f"{remedy}, unless it is not meant to run jobs",
                )
