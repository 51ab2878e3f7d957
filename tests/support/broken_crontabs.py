"""Crontab faults for the machines of an `AlertCluster`."""

from dataclasses import replace

from leader.model.inventory import SHELL_OVERRIDDEN, CrontabInventory, CrontabIssue
from leader.model.node_cron import NodeCronSnapshot
from tests.simulation.alert_cluster import AlertCluster

FILE = "/etc/cron.d/app"
TYPO, SECOND_SHELL = CrontabIssue("crontab-schedule", FILE, 9), CrontabIssue(SHELL_OVERRIDDEN, FILE, 2)
WRONG_MODE = CrontabIssue("crontab-permissions", FILE)


def cluster_with_file(crontab, names: str = "ab") -> AlertCluster:
    """Return a cluster whose lines are all in `FILE`. Node a leads."""
    cluster = AlertCluster(crontab, names)
    for machine in cluster.machines.values():
        inventory = machine.inventory.inventory
        lines = tuple(replace(line, file=FILE) for line in inventory.lines)
        machine.inventory = replace(machine.inventory, inventory=replace(inventory, lines=lines))
    return cluster


def break_file(cluster: AlertCluster, names: str, cause: CrontabIssue, unreadable: str = "") -> None:
    """Give these machines' file a fault, late in the current minute. `unreadable` is a job that it hides."""
    for machine in map(cluster.machines.__getitem__, names):
        lines = tuple(line for line in machine.inventory.inventory.lines if line.job != unreadable)
        if cause is SECOND_SHELL:
            inventory = CrontabInventory(findings=(cause,), unguarded_lines=lines)
        else:
            errors = (replace(cause, code="malformed"),) if cause.number else ()
            inventory = CrontabInventory(
                scan_errors=errors, findings=(cause,), ignored_files=(cause,), ignored_lines=lines
            )
        status = replace(machine.inventory.status, digest="broken", changed_ms=cluster.now_ms + 50_000)
        machine.crontab, machine.inventory = (), machine.inventory.updated(status, inventory)


def forget_earlier_scans(cluster: AlertCluster) -> None:
    """Leave each machine only its current scan, as after a restart of all agents."""
    for name, machine in cluster.machines.items():
        machine.inventory = NodeCronSnapshot(name).updated(
            machine.inventory.status, machine.inventory.inventory
        )
