"""The alert command of the lab's agents, and the reader of the messages that it records."""

import json
import shlex
from pathlib import Path

from leader.base.clock import now_ns
from tests.chaos.history import AlertMessage

FILE = "alerts"
COMMAND = r"""printf '%s\t%s\n' "$LEADER_JOBS" "$(printf %s "$LEADER_TEXT" | tr '\n' '|')" >> {file}"""
"""Appends one line for each message. It has no timestamp, because each node has its own clocks."""


def jobs_section(directory: Path) -> str:
    """Return the configuration that records every message in the run's `directory`."""
    command = COMMAND.format(file=shlex.quote(str(directory / FILE)))
    return f"[jobs]\non_trouble = {json.dumps([command])}\n"


class AlertReader:
    """Reads the recorded messages, and dates each by the poll that first finds it."""

    def __init__(self, directory: Path) -> None:
        self.messages: list[AlertMessage] = []
        self.polled_at = 0
        self._file = directory / FILE
        self._file.touch()

    def poll(self) -> None:
        """Add the new messages, except for a last line that is still being written."""
        lines = self._file.read_text().split("\n")[:-1]
        self.polled_at = now_ns()
        for line in lines[len(self.messages) :]:
            jobs, _, text = line.partition("\t")
            self.messages.append(AlertMessage(self.polled_at, tuple(jobs.split()), text))
