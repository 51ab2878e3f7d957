"""Agents in which a test can make chosen functions raise. Run as a program, this module is such an agent.

A function raises while a marker file with its name exists. The supervisor's and the alerts' delays are short.
"""

import asyncio
import functools
import inspect
import os
import pkgutil
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

MARKER_DIRECTORY = "PLANTED_FAULT_DIRECTORY"
MARKER_POLL_S = 0.1

FAULTS = {
    "alerts.start": "leader.alerts.engine:AlertEngine.__init__",
    "alerts.task": "leader.alerts.engine:AlertEngine.update",
    "alerts.route": "leader.alerts.service:AlertService.problems",
    "inventory.start": "leader.inventory.cluster_inventory:ClusterCrontabInventory.__init__",
    "inventory.task": "leader.inventory.cluster_inventory:ClusterCrontabInventory.run",
    "inventory.callback": "leader.inventory.cluster_inventory:ClusterCrontabInventory.on_registry_read",
    "cron_failover.start": "leader.cron_failover.readiness_monitor:CronReadinessMonitor.__init__",
    "cron_failover.task": "leader.missed_runs.service:PossiblyMissedRunRecorder.run",
    "cron_failover.callback": "leader.cron_failover.detector:CronReadinessDetector.on_call",
    "cron_failover.policy": "leader.cron_failover.policy:CronHandoverPolicy.ranks_last",
    "leadership_history.start": "leader.node.history_file:LeadershipHistoryFile.read",
    "leadership_history.task": "leader.node.history_file:LeadershipHistoryFile.run",
    "leadership_history.callback": "leader.node.history_recorder:LeadershipHistoryRecorder.update",
    "safeguards.route": "leader.alerts.safeguard_service:SafeguardService.report",
    "catch_up.route": "leader.catch_up.service:CatchUpService.missed_runs",
    "job_history.start": "leader.job_history.run_counter:RunOutcomeCounter.__init__",
    "job_history.callback": "leader.job_history.run_counter:RunOutcomeCounter.count",
    "job_history.route": "leader.job_history.recent_runs:RecentRunDisplay.views",
    "job_trend.callback": "leader.job_history.trend_service:JobTrendService.on_history_change",
    "metrics.start": "leader.agent.counters:AgentEventCounters.__init__",
    "metrics.callback": "leader.agent.counters:AgentEventCounters.on_event",
    "metrics.route": "leader.agent.metrics:agent_metrics",
    "page.route": "leader.agent.page_route:write_page",
    "cluster_name_check.start": "leader.node.cluster_name:ClusterNameTypoDetector.__init__",
    "cluster_name_check.task": "leader.node.cluster_name:ClusterNameTypoDetector.run",
    "core.task": "leader.job_history.maintenance:JobHistoryMaintainer.maintain",
}
"""The function in which each fault is planted. A name consists of the feature and the kind of function."""


def start_with_faults(node: Any) -> None:
    """Start a node's agent through this module. Its other commands stay as they are."""
    node.environment[MARKER_DIRECTORY] = str(node.directory)
    node.program, usual = (sys.executable, "-P", __file__), node.program
    try:
        node.start()
    finally:
        node.program = usual


@contextmanager
def planted(fault: str, *nodes: Any) -> Iterator[None]:
    """Make the fault's function raise on these nodes during the block."""
    markers = [node.directory / fault for node in nodes]
    for marker in markers:
        marker.touch()
    try:
        yield
    finally:
        for marker in markers:
            marker.unlink()


def _wrap(fault: str, function: Callable[..., Any]) -> Callable[..., Any]:
    marker = Path(os.environ[MARKER_DIRECTORY], fault)
    # The supervisor logs once per exception type and source line, and all planted faults share that line.
    error_type = type("PlantedError", (RuntimeError,), {})

    def raise_if_planted() -> None:
        if marker.exists():
            raise error_type(f"planted fault {fault}")

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        raise_if_planted()
        return function(*args, **kwargs)

    async def run_task(*args: Any, **kwargs: Any) -> None:
        task = asyncio.create_task(function(*args, **kwargs))
        try:
            while not task.done():
                raise_if_planted()
                await asyncio.wait([task], timeout=MARKER_POLL_S)
            task.result()
        finally:
            task.cancel()

    return run_task if inspect.iscoroutinefunction(function) else call


def _run_agent() -> None:
    for fault, path in FAULTS.items():
        module, _, qualified_name = path.partition(":")
        class_name, _, name = qualified_name.rpartition(".")
        owner = pkgutil.resolve_name(f"{module}:{class_name}")
        setattr(owner, name, _wrap(fault, getattr(owner, name)))
    supervisor = pkgutil.resolve_name("leader.agent.supervisor")
    supervisor.MIN_RESTART_DELAY_S, supervisor.MAX_RESTART_DELAY_S, supervisor.MIN_PROBATION_S = 0.2, 0.5, 1
    pkgutil.resolve_name("leader.alerts.notification_policy").MINUTE_MS = 1000
    pkgutil.resolve_name("leader.alerts.engine").BOOT_MINUTES = 10**12  # the first election is no outage
    pkgutil.resolve_name("leader.__main__:main")()


if __name__ == "__main__":
    _run_agent()
