"""Whether the first screen has panels, and how they share its rows.

    header                  1 row, and more if there is a problem
    Election                4
    Nodes | Redis servers   2 + N, where N counts the nodes or the servers, whichever are more, up to 5
    Events                  at least 3
    Jobs                    3 + J, where J counts the jobs, up to 15
    key hints               1

A smaller terminal gets the header and the jobs alone, so that panels never cost a job its row. A problem
takes its rows from the jobs instead of switching screens: at that moment people look for what they know.
"""

from typing import NamedTuple, Self

from leader.base.snapshot import ClusterStatusView
from leader.display.top.frames import FRAME_ROWS

MIN_WIDTH, MIN_WIDTH_FOR_DETAILS, MIN_WIDTH_FOR_RUNS = 80, 120, 130
RUNS_WIDTH = 46
MIN_NAME_WIDTH = 14
"""Enough for a host name such as ip-10-0-12-134."""
MAX_CLUSTER_LINES, MAX_JOB_LINES, MIN_JOB_LINES = 5, 15, 2
ELECTION_ROWS, TABLE_ROWS, KEY_HINT_ROWS = FRAME_ROWS + 2, FRAME_ROWS + 1, 1
MIN_EVENT_ROWS, USUAL_EVENT_ROWS = FRAME_ROWS + 1, FRAME_ROWS + 3
PROBLEM_HEADER_ROWS = 5
"""The headline, three lines for the worst problem, and the line `do`."""


class Layout(NamedTuple):
    """The terminal's size, with N and J."""

    width: int = 0
    height: int = 0
    cluster_lines: int = 0
    job_lines: int = 0

    def updated(self, size: tuple[int, int], view: ClusterStatusView, job_count: int) -> Self:
        """Return the layout for new data. N and J only grow, since a fault can remove a node or a crontab."""
        cluster_lines = min(MAX_CLUSTER_LINES, max(self.cluster_lines, len(view.nodes), len(view.instances)))
        return type(self)(*size, cluster_lines, min(MAX_JOB_LINES, max(self.job_lines, job_count)))

    @property
    def has_panels(self) -> bool:
        """Whether the panels fit."""
        return self.width >= MIN_WIDTH and self.free_header_rows >= 1

    @property
    def cluster_rows(self) -> int:
        """The height of Nodes and of Redis servers."""
        return FRAME_ROWS + self.cluster_lines

    @property
    def _shared_rows(self) -> int:
        """The rows for the header, Events and Jobs."""
        return self.height - ELECTION_ROWS - self.cluster_rows - KEY_HINT_ROWS

    @property
    def free_header_rows(self) -> int:
        """The rows that the header can take above the panels without hiding a job."""
        return self._shared_rows - MIN_EVENT_ROWS - TABLE_ROWS - self.job_lines

    @property
    def max_header_rows(self) -> int:
        """The rows that it may take for problems and notes. Jobs keeps at least one line."""
        return min(max(self.free_header_rows, PROBLEM_HEADER_ROWS), self._shared_rows - TABLE_ROWS - 1)

    def event_rows(self, other_rows: int, table_lines: int) -> int:
        """Return the height of Events, or 0 if Jobs would be left with too few rows.

        `other_rows` are those of the header and of a notification.
        """
        left = self._shared_rows - other_rows - TABLE_ROWS
        minimum = USUAL_EVENT_ROWS if left - USUAL_EVENT_ROWS >= MAX_JOB_LINES else MIN_EVENT_ROWS
        rows = max(minimum, min(left - table_lines, self.height // 4))
        return rows if left - rows >= min(table_lines, MIN_JOB_LINES) else 0
