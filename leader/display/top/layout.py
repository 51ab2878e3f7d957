"""Whether the first screen has panels, and how they share its rows.

    80x24                                       140x40
    header                  1 to 6 rows         header                  1 to 10 rows
    Election                4                   Election                4
    Nodes | Redis servers   up to 5             Nodes | Redis servers   up to 9
    Events                  at least 3          Jobs                    the rest
    Jobs                    the rest            Events | selected job   at least 8
    key hints               1                   key hints               1

If few of the jobs would fit, they get the room of the panels that have nothing to tell. Healthy nodes and
servers then take two lines of the header, and Events is left out. A fault brings its panel back. A smaller
terminal gets the header and the jobs alone.
"""

from typing import NamedTuple, Self

from leader.base.snapshot import ClusterStatusView
from leader.display.nodes import describe_nodes
from leader.display.servers import describe_server_states
from leader.display.top.frames import FRAME_ROWS

MIN_WIDTH, MIN_WIDTH_FOR_DETAILS = 80, 120
USUAL_HEIGHT, MIN_HEIGHT_FOR_JOB_PANEL = 24, 30
MIN_NAME_WIDTH = 14
"""Enough for a host name such as ip-10-0-12-134."""
MAX_NAME_WIDTH = 24
"""For a name in a sentence or in a column of little importance."""
MIN_CLUSTER_LINES, MAX_CLUSTER_LINES, HEIGHT_PER_CLUSTER_LINE = 3, 7, 4
"""Nodes and Redis servers may have three lines at 24 rows, and seven at 40."""
MIN_JOB_LINES, USUAL_JOB_LINES, AMPLE_JOB_LINES = 2, 6, 12
"""Problems leave the first number to Jobs, the rest of the header the second, and Events the third."""
ELECTION_ROWS, TABLE_ROWS, KEY_HINT_ROWS = FRAME_ROWS + 2, FRAME_ROWS + 1, 1
MIN_EVENT_ROWS, USUAL_EVENT_ROWS = FRAME_ROWS + 1, FRAME_ROWS + 3
MIN_JOB_PANEL_ROWS = FRAME_ROWS + 6
"""The command, the crontab line, the column titles and three runs."""
MIN_HEADER_ROWS = 4
"""The headline, the worst problem, its remedy and a second problem."""
RECENT_EVENT_MS = 600_000
QUIET_HEADER_ROWS = 2
"""The headline and the safeguards."""
HEIGHT_SHARE = 4
"""The header, Events and the selected job each take rows from Jobs up to a quarter of the screen."""


class PanelRows(NamedTuple):
    """The heights of the panels around Jobs. A panel with 0 is not shown."""

    events_above: int = 0
    events_below: int = 0
    """Beside the selected job."""
    job: int = 0


class Layout(NamedTuple):
    """The terminal's size, the lines of Nodes and of Redis servers, and the number of jobs."""

    width: int = 0
    height: int = 0
    cluster_lines: int = 0
    job_count: int = 0
    is_cluster_folded: bool = False
    """Whether the header stands in for Nodes and Redis servers."""

    def updated(self, size: tuple[int, int], view: ClusterStatusView, job_count: int) -> Self:
        """Return the layout for new data. The numbers only grow, since a fault can remove a node or a job."""
        extra_lines = max(0, size[1] - USUAL_HEIGHT) // HEIGHT_PER_CLUSTER_LINE
        needed_lines = max(self.cluster_lines, len(view.nodes), len(view.instances))
        cluster_lines = min(needed_lines, MIN_CLUSTER_LINES + extra_lines, MAX_CLUSTER_LINES)
        layout = type(self)(*size, cluster_lines, max(self.job_count, job_count))
        job_lines = layout._shared_rows - QUIET_HEADER_ROWS - MIN_JOB_PANEL_ROWS * layout._has_events_below  # noqa: SLF001
        if not layout.has_panels or job_lines >= min(layout.job_count, AMPLE_JOB_LINES):
            return layout
        server_faults = (server.fault for server in describe_server_states(view))
        has_fault = any(server_faults) or any(node.has_fault for node in describe_nodes(view))
        return layout._replace(is_cluster_folded=not has_fault)

    @property
    def has_panels(self) -> bool:
        """Whether the panels fit, also during a problem. With three nodes, that needs 22 rows."""
        return self.width >= MIN_WIDTH and self.max_header_rows >= MIN_HEADER_ROWS

    @property
    def has_details(self) -> bool:
        """Whether Nodes and Redis servers are wide enough for load, memory and the slowest round trips."""
        return self.width >= MIN_WIDTH_FOR_DETAILS

    @property
    def cluster_rows(self) -> int:
        """The height of Nodes and of Redis servers."""
        return 0 if self.is_cluster_folded else FRAME_ROWS + self.cluster_lines

    @property
    def _shared_rows(self) -> int:
        """The rows for the header, Events, the selected job and the lines of Jobs."""
        return self.height - ELECTION_ROWS - self.cluster_rows - TABLE_ROWS - KEY_HINT_ROWS

    @property
    def _has_room_for_job_panel(self) -> bool:
        return self.width >= MIN_WIDTH and self.height >= MIN_HEIGHT_FOR_JOB_PANEL and self.job_count > 0

    @property
    def _has_events_below(self) -> bool:
        return self._has_room_for_job_panel and self.has_details

    def _header_rows(self, job_lines: int) -> int:
        """Return the rows that remain for the header if Jobs has this many lines."""
        return (
            self._shared_rows - job_lines - (MIN_JOB_PANEL_ROWS if self._has_events_below else MIN_EVENT_ROWS)
        )

    @property
    def free_header_rows(self) -> int:
        """The rows that the header may take for anything."""
        return self._header_rows(min(self.job_count, USUAL_JOB_LINES))

    @property
    def max_header_rows(self) -> int:
        """The rows that it may take for problems and notes."""
        return self._header_rows(MIN_JOB_LINES)

    def overview_rows(self, other_rows: int, table_lines: int, event_age_ms: int) -> PanelRows:
        """Share out the rows of the first screen. `other_rows` are those of the header and a notification."""
        left = self._shared_rows - other_rows
        if self._has_events_below:
            rows = self._job_panel_rows(left)
            return PanelRows(events_below=rows, job=rows)
        minimum = USUAL_EVENT_ROWS if left - USUAL_EVENT_ROWS >= AMPLE_JOB_LINES else MIN_EVENT_ROWS
        spare = left - table_lines - USUAL_EVENT_ROWS
        if self._has_room_for_job_panel and spare >= MIN_JOB_PANEL_ROWS:  # a high and narrow terminal
            return PanelRows(events_above=USUAL_EVENT_ROWS, job=spare)
        rows = max(minimum, min(left - table_lines, self.height // HEIGHT_SHARE))
        job_lines = min(table_lines, USUAL_JOB_LINES if event_age_ms < RECENT_EVENT_MS else AMPLE_JOB_LINES)
        return PanelRows(events_above=rows if left - rows >= job_lines else 0)

    def enlarged_jobs_rows(self, other_rows: int) -> PanelRows:
        """Share out the rows of the enlarged pane Jobs."""
        left = self.height - TABLE_ROWS - KEY_HINT_ROWS - other_rows
        return PanelRows(job=self._job_panel_rows(left) if self._has_room_for_job_panel else 0)

    def _job_panel_rows(self, left: int) -> int:
        """Return the selected job's share of `left` rows, which includes all that Jobs does not need."""
        from_jobs = min(self.height // HEIGHT_SHARE, left - USUAL_JOB_LINES)
        return max(left - self.job_count, from_jobs, min(MIN_JOB_PANEL_ROWS, left - 1))
