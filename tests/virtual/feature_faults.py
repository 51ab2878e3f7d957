"""Functions of the features that a test can make raise, on the machines of its choice."""

import asyncio
import functools
import inspect
import pkgutil
from contextlib import contextmanager

from tests.virtual.harness.process import current_process

POLL_S = 1

FAULTS = {
    "alerts.start": "leader.alerts.engine:AlertEngine.__init__",
    "alerts.task": "leader.alerts.engine:AlertEngine.update",
    "alerts.route": "leader.alerts.service:AlertService.problems",
    "inventory.start": "leader.jobs.inventory.cluster_inventory:ClusterCrontabInventory.__init__",
    "inventory.task": "leader.jobs.inventory.cluster_inventory:ClusterCrontabInventory.run",
    "inventory.callback": "leader.jobs.inventory.cluster_inventory:ClusterCrontabInventory.on_registry_read",
    "cron_failover.start": "leader.jobs.cron_failover.readiness_monitor:CronReadinessMonitor.__init__",
    "cron_failover.task": "leader.jobs.cron_failover.readiness_monitor:CronReadinessMonitor.run",
    "cron_failover.callback": "leader.jobs.cron_failover.detector:CronReadinessDetector.on_call",
    "cron_failover.policy": "leader.jobs.cron_failover.policy:CronHandoverPolicy.ranks_last",
    "service_failover.start": "leader.jobs.service_failover.monitor:ServiceFailoverMonitor.__init__",
    "service_failover.callback": "leader.jobs.service_failover.monitor:ServiceFailoverMonitor.update",
    "leadership_history.start": "leader.node.history_file:LeadershipHistoryFile.read",
    "leadership_history.task": "leader.node.history_file:LeadershipHistoryFile.run",
    "leadership_history.callback": "leader.node.history_recorder:LeadershipHistoryRecorder.update",
    "safeguards.route": "leader.alerts.safeguard_service:SafeguardService.report",
    "catch_up.route": "leader.jobs.catch_up.service:CatchUpService.missed_runs",
    "job_history.start": "leader.jobs.history.recent_runs:RunOutcomeCounter.__init__",
    "job_history.callback": "leader.jobs.history.recent_runs:RunOutcomeCounter.count",
    "job_history.route": "leader.jobs.history.recent_runs:RecentRunDisplay.views",
    "run_log.start": "leader.jobs.run_log.recorder:RunRecorder.__init__",
    "run_log.task": "leader.jobs.run_log.copier:RunLogCopier.run",
    "run_log.callback": "leader.jobs.run_log.recorder:RunRecorder.on_history_change",
    "metrics.start": "leader.agent.counters:AgentEventCounters.__init__",
    "metrics.callback": "leader.agent.counters:AgentEventCounters.on_event",
    "metrics.route": "leader.agent.metrics:agent_metrics",
    "page.route": "leader.agent.page_route:write_page",
    "cluster_name_check.start": "leader.node.cluster_name:ClusterNameTypoDetector.__init__",
    "cluster_name_check.task": "leader.node.cluster_name:ClusterNameTypoDetector.run",
    "core.task": "leader.jobs.history.maintenance:JobHistoryMaintainer.maintain",
}
"""The function in which each fault is planted. A name consists of the feature and the kind of function."""


class FeatureFaults:
    """Wraps all functions of `FAULTS`. Create it before the agents start."""

    def __init__(self, monkeypatch) -> None:
        self._planted = {}
        """The machines that have each fault."""
        for fault, path in FAULTS.items():
            target = path.replace(":", ".")
            monkeypatch.setattr(target, self._wrap(fault, pkgutil.resolve_name(path)))

    @contextmanager
    def planted(self, faults, *machines):
        """Make the functions of these faults raise on these machines during the block."""
        self._planted |= dict.fromkeys(faults, machines)
        yield
        for fault in faults:
            del self._planted[fault]

    def _wrap(self, fault, function):
        # The supervisor logs once per exception type and source line, and all planted faults share that line.
        error_type = type("PlantedError", (RuntimeError,), {})

        def raise_if_planted() -> None:
            if current_process().machine in self._planted.get(fault, ()):
                raise error_type(f"planted fault {fault}")

        @functools.wraps(function)
        def call(*arguments, **options):
            raise_if_planted()
            return function(*arguments, **options)

        async def run_task(*arguments, **options) -> None:
            task = asyncio.create_task(function(*arguments, **options))
            try:
                while not task.done():
                    raise_if_planted()
                    await asyncio.wait([task], timeout=POLL_S)
                task.result()
            finally:
                task.cancel()

        return run_task if inspect.iscoroutinefunction(function) else call
