"""The crontab and the job histories of a cluster at its limits: `MAX_LINES` lines and `MAX_JOBS` jobs.

Run as a program, this module is an agent whose jobs have all failed.
"""

import runpy
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from leader.agent import service
from leader.agent.agent import Agent
from leader.base.capacity import MAX_JOBS, MAX_LINES
from leader.base.clock import wall_ms
from leader.base.durations import DAY_MS, MINUTE_MS
from leader.guards.crontab_shell import current_user
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import MAX_STORED_RUNS, RunState

PROGRAMS = Path(sys.executable).parent


def job_name(number: int) -> str:
    """Return a job's name. Those below `MAX_LINES` have a crontab line."""
    return f"billing-export-{number}"


def last_due_ms(number: int, now_ms: int) -> int:
    """Return a job's last scheduled time. Each job is daily, and was due within the last four hours."""
    return (now_ms // MINUTE_MS - 10 - number % 200) * MINUTE_MS


def full_crontab(socket: Path, now_ms: int) -> str:
    """Return a system crontab whose lines may all start late."""
    lines = [f"LEADER_SOCKET={socket}", f"SHELL={PROGRAMS}/leader-once", "LEADER_CATCH_UP=6h"]
    for number in range(MAX_LINES):
        due = time.localtime(last_due_ms(number, now_ms) // 1000)
        lines.append(f"{due.tm_min} {due.tm_hour} * * * {current_user()} LEADER_JOB={job_name(number)}; true")
    return "\n".join([*lines, ""])


def full_histories(node: str, last_state: RunState, now_ms: int) -> Iterator[JobHistory]:
    """Yield full histories. The last run of each has `last_state`, and the earlier ones succeeded."""
    for number in range(MAX_JOBS):
        runs = []
        for age_days in range(MAX_STORED_RUNS):
            tick_ms = last_due_ms(number, now_ms) - age_days * DAY_MS
            state = RunState.DONE if age_days else last_state
            run = JobHistoryEntry(f"{number:016x}{age_days:016x}", state, node, 1, tick_ms, tick_ms, 500)
            code = int(state == RunState.FAILED)
            runs.append(run._replace(code=code, gap_ms=DEFAULT_GAP_MS, in_crontab=number < MAX_LINES))
        yield JobHistory((job_name(number), "default"), tuple(runs), longest_success_ms=500)


def _run_agent() -> None:
    make_agent = service.make_agent

    def make_full_agent(*arguments: Any) -> Agent:
        agent = make_agent(*arguments)
        for history in full_histories(agent.config.node.name, RunState.FAILED, wall_ms()):
            agent.job_service.history.update(history)
        agent.job_service.history.write_due()
        return agent

    service.make_agent = make_full_agent
    runpy.run_module("leader", run_name="__main__")


if __name__ == "__main__":
    _run_agent()
