"""The remedies that both a problem and a finding of the doctor give. `kinds.py` declares the other ones."""

import shlex
from collections.abc import Mapping

from leader.base.capacity import MAX_LINES
from leader.base.sanitize import name_argument
from leader.base.sentence import fill
from leader.model.cron_readiness import CronReadiness, NodeCronReadinessFault
from leader.model.inventory import CrontabIssue, IncompleteScanReason

FITNESS_REMEDY = (
    "fix the cause, or change the [fitness] or [watchdog] setting, "
    "as in `leader config set fitness.max_memory 95%`"
)
INCIDENT_REMEDY = (
    "see what the machine or its hypervisor did then: suspend, migration, snapshots, swapping, "
    "a clock change; `leader history` lists all incidents"
)
JOB_LIMIT_REMEDY = "combine some jobs, or give them a cluster of their own"
TIME_ZONE_REMEDY = "set the same zone on every node (timedatectl set-timezone ZONE), and restart cron"
CRON_REMEDIES = {
    CronReadiness.NO_LINES: "install the other nodes' crontab on {node:node}",
    CronReadiness.NO_DAEMON: "start cron on {node:node}",
    CronReadiness.NO_COMMAND: (
        "on {node:node}, restore the leader command that cron calls, and let the lines' users read its "
        "files; after a new installation, restart the agent"
    ),
    CronReadiness.NO_SPACE: "free up space on {node:node}",
    CronReadiness.SILENT: "on {node:node}, read cron's log, check for {causes}, and restart cron",
}
SCAN_REMEDIES: Mapping[str, str] = {
    IncompleteScanReason.UNREADABLE: (
        "with the package, run systemctl start leader-scan.socket && systemctl reload leader; "
        "otherwise give the agent's user read access, or run the agent as root"
    ),
    IncompleteScanReason.TOO_LARGE: (
        f"keep each crontab below 2 MB, and all together within {MAX_LINES} guarded lines"
    ),
    IncompleteScanReason.MALFORMED: "correct it: leader doctor --crontab {file}",
    IncompleteScanReason.UNRESOLVED: (
        "write the job, election and socket without variables or substitutions, in sh or bash syntax"
    ),
    IncompleteScanReason.UNKNOWN_SCHEDULER: (
        "use Debian's cron, cronie or BusyBox's crond with their default directories, or monitor it yourself"
    ),
    IncompleteScanReason.FAILED: "see the agent's log; a reload scans again",
}


def cron_remedy(fault: NodeCronReadinessFault, *, is_selinux_enforcing: bool = False) -> str:
    """Say how to let a node's cron start jobs again. A leader that is stuck can also hand over."""
    causes = "a denial by SELinux or an expired account" if is_selinux_enforcing else "an expired account"
    remedy = fill(CRON_REMEDIES.get(fault.state, "check cron on {node:node}"), node=fault.node, causes=causes)
    if fault.blocker is None:
        return remedy
    return remedy + f"; or run `leader step-down {name_argument(fault.election)}` there"


def scan_remedy(issue: CrontabIssue) -> str:
    """Say how to make a node's crontab scan complete."""
    remedy = SCAN_REMEDIES.get(issue.code, "run leader doctor there")
    return remedy.format(file=shlex.quote(issue.file))  # anyone with the Redis password can choose this name
