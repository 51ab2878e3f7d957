"""The reservation that a stopping agent leaves on the locks and reruns of its running commands.

A stopping agent deregisters, and its node then loses its locks after a few leases. But its commands may
continue. If node a's agent is stopped at 2:10 during a backup, node b must neither take the backup's lock nor
repeat the run. So the agent writes a reservation until 2:20 into the run's ticket, and the other nodes wait
that long for the agent's return. `HOLD_MS`, `held_until_ms` and the functions below refer to this
reservation.

The agent reserves nothing if its machine seems to be shutting down. In a shutdown, too, the agent stops
first, but the commands are killed soon afterwards. Their locks and reruns would then wait for nothing.
"""

from collections.abc import Collection

from leader.base import clock
from leader.base.durations import MINUTE_MS, format_duration
from leader.base.event_bus import AgentEvent
from leader.base.logs import log
from leader.base.plurals import list_names
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.waiting.machine_shutdown import may_be_shutting_down
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import RunRecord

HOLD_MS = 10 * MINUTE_MS
"""It cannot be longer than `LOST_NODE_TIMEOUT_NS`, after which the other nodes end the tickets."""


async def hold_running_commands(
    history: JobHistoryStore, node: str, lost_nonces: Collection[str], *, uses_cron: bool
) -> bool:
    """Write reservations for this node's runs that still have a guard. Return whether any run needs one."""
    own = (run for run in history.tickets.open_runs() if run.node == node and run.nonce not in lost_nonces)
    runs = [run for run in own if _needs_hold(history, run)]
    if not runs:
        return False
    extra = {"fields": {"jobs": list_names(sorted({run.job for run in runs}))}}
    if await may_be_shutting_down(uses_cron=uses_cron):
        until_ms = 0  # the previous agent's reservation may still stand
        log.info("the machine seems to be shutting down, so no lock or rerun waits for it", extra=extra)
    else:
        until_ms = clock.wall_ms() + HOLD_MS
        message = "jobs are still running: their locks and reruns wait up to %s for this agent's return"
        log.warning(message, format_duration(HOLD_MS), extra=extra)
    for run in runs:
        history.tickets.hold(run, until_ms)
    return True


def _needs_hold(history: JobHistoryStore, run: RunRecord) -> bool:
    ticket = history.tickets.get((run.job, run.election), JobHistoryEntry.from_record(run))
    # A waiting run holds no lock. But its rerun would move it away from the files of its parent.
    return bool(ticket.rerun_ms or (ticket.lock and not ticket.is_waiting))


def end_tickets_of_forgotten_node(history: JobHistoryStore, event: AgentEvent) -> None:
    """Handle an event of this agent. `leader forget` says that a node is gone, with all its commands."""
    if event["event"] == "forgotten":
        for run in history.tickets.open_runs():
            if run.node == event["dropped"]:
                history.tickets.end_for_lost_node(run)
