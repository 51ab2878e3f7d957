"""`leader job catch-up`: ask the agent for the missed runs, and pass them to the launcher."""

import os

from leader.api.client import Client
from leader.api.job_control import fetch_missed_runs
from leader.base.clock import utc_iso
from leader.base.sentence import Sentence
from leader.cli.job_argument import fetch_names
from leader.cli.output import print_note
from leader.errors import AgentUnreachable
from leader.guards.claimed_run import UNDECIDED
from leader.jobs.catch_up.launcher import Launcher
from leader.model.job_status import MissedRunStatus


def catch_up_missed_runs(agent: Client) -> int:
    """Start the missed runs that this node may start now, and return the exit code."""
    is_terminal = os.isatty(1)

    def fetch_runs() -> tuple[MissedRunStatus, ...]:
        return fetch_missed_runs(agent).missed_runs

    def print_progress(message: str) -> None:
        if is_terminal:  # cron would mail it
            print_note(message)

    try:
        runs = fetch_runs()
    except AgentUnreachable:
        if is_terminal:
            raise
        return UNDECIDED  # cron would mail the error every minute
    if is_terminal:
        names = fetch_names(agent)
        for run in runs:
            if run.obstacle:
                name, due = names.shown_name(run.job), utc_iso(run.tick_ms)
                print_note(Sentence(t"the run of {name} that was due at {due:time} waits: {run.obstacle}"))
        if not runs:
            print_note("there is no missed run to catch up")
    return Launcher(fetch_runs, agent.socket_path, print_note, print_progress).launch(runs)
