"""Find the jobs whose command differs between nodes. That may be intended, so it is only displayed."""

from collections.abc import Iterable

from leader.base.steps import Steps, collect
from leader.model.inventory import CrontabInventory
from leader.model.job_status import CommandDifference
from leader.model.node_cron import NodeCronSnapshot
from leader.model.runs import JobKey


def find_command_differences(
    nodes: Iterable[NodeCronSnapshot], only: str = ""
) -> Steps[list[CommandDifference]]:
    """Compare the command digests of all jobs, or of those named `only`. The result is sorted by job."""
    by_inventory: dict[int, tuple[CrontabInventory, list[str]]] = {}
    for node in nodes:
        if node.inventory is not None:
            by_inventory.setdefault(id(node.inventory), (node.inventory, []))[1].append(node.node)
    if len(by_inventory) <= 1:
        return []
    keys: set[JobKey] = set()
    for inventory, _ in by_inventory.values():
        keys.update(key for key in inventory.command_digests if only in ("", key[0]))
        yield

    def compare(key: JobKey) -> CommandDifference | None:
        by_digests: dict[frozenset[int], list[str]] = {}
        unknown: list[str] = []
        for inventory, names in by_inventory.values():
            if digests := inventory.command_digests.get(key):
                by_digests.setdefault(digests, []).extend(names)
            elif key in inventory.lines_by_job:  # such as a personal line, which has no digest
                unknown += names
        if len(by_digests) <= 1:
            return None
        groups = sorted(tuple(sorted(names)) for names in by_digests.values())
        return CommandDifference(*key, tuple(groups), tuple(sorted(unknown)))

    return (yield from collect(compare, sorted(keys)))
