"""Which jobs lack a run only because they have not been due yet.

A job without a history may be new, or it may have been due while no node could start or record it. Only the
date of its line tells these cases apart. A backup at 02:00 whose line arrived at 10:00 is not due yet until
the next night. From then on the screens say that it has never run, even before its miss is confirmed.
"""

from collections.abc import Container, Iterable
from functools import cache

from leader.base.steps import Steps
from leader.model.node_cron import NodeCronSnapshot
from leader.model.runs import JobKey
from leader.model.schedule import YEAR_MS, Schedule, TimeZone


def jobs_not_due_yet(
    nodes: Iterable[NodeCronSnapshot], recorded: Container[JobKey], now_ms: int, only: str = ""
) -> Steps[dict[str, list[str]]]:
    """Return their names by election. `recorded` has the jobs with a history, and `only` selects one name."""

    @cache
    def was_due(schedule: Schedule, zone: TimeZone, since_ms: int) -> bool:
        return any(schedule.due_times(zone, max(since_ms, now_ms - YEAR_MS), now_ms))

    # Of the nodes with equal crontabs, the one that has had them longest stands for all.
    newest_first = sorted(nodes, key=lambda node: -node.status.changed_ms)
    is_waiting: dict[JobKey, bool] = {}
    for node in {node.status.digest or node.node: node for node in newest_first}.values():
        for line in node.inventory.lines if node.inventory else ():
            if only in ("", line.job) and line.job_key not in recorded:
                # Nothing is known about a line that records no runs, or has no fixed times like `@reboot`.
                is_known = line.claims_runs and bool(line.schedule.minutes)
                is_new = is_known and not was_due(line.schedule, line.zone, node.line_installed_ms(line))
                is_waiting[line.job_key] = is_waiting.get(line.job_key, True) and is_new
            yield
    found: dict[str, list[str]] = {}
    for job, election in sorted(key for key, is_new in is_waiting.items() if is_new):
        found.setdefault(election, []).append(job)
    return found
