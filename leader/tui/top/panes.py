"""The headers and rows of each pane, with filtering and sorting, independent of any widget."""

from collections.abc import Callable, Iterable, Sequence

from leader.base.immutable import immutable
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView, NodeView, RedisServerView
from leader.tui.formatting import cell, leader_cell, role_cell, short_duration
from leader.tui.job_list import JobStatusPresenter
from leader.tui.status import is_observer
from leader.tui.table import EMPTY_VALUE, StyledText
from leader.tui.top.past import JOB_FAILING_EVENT, StreamEvent

PLAIN_FIELDS = ("event", "node", "at", "election", "reason", "cause")
EVENT_STYLES = {"lost": "bold red", "gained": "bold green", JOB_FAILING_EVENT: "red"}


@immutable
class DashboardPaneRow:
    """A row of a pane; `key` identifies it across refreshes and `sort` holds a sort key per column."""

    key: str
    cells: tuple[StyledText, ...]
    sort: tuple[str | int | float, ...]

    @property
    def text(self) -> str:
        """The row's text in lower case, for filtering."""
        return " ".join(cell.text for cell in self.cells).lower()


@immutable
class DashboardPaneData:
    """The cluster status, events and jobs from which the dashboard's panes build their tables."""

    view: ClusterStatusView
    events: Sequence[StreamEvent]
    jobs: Sequence[JobStatusPresenter] = ()


@immutable
class DashboardPaneDefinition:
    """The definition of a dashboard pane: its name, column titles and a function that builds its rows.

    Important columns come first, because narrow terminals cut off the right side.
    """

    name: str
    titles: tuple[str, ...]
    rows: Callable[[DashboardPaneData], list[DashboardPaneRow]]


def filter_and_sort(
    rows: Iterable[DashboardPaneRow], query: str, column: int | None, *, reverse: bool
) -> list[DashboardPaneRow]:
    """Return the rows that contain `query`, sorted by `column`, or unsorted if `column` is None."""
    found = [row for row in rows if query.lower() in row.text]
    if column is not None:
        found.sort(key=lambda row: row.sort[column], reverse=reverse)
    return found


def _row(key: str, *columns: tuple[StyledText, str | int | float]) -> DashboardPaneRow:
    cells, values = zip(*columns, strict=True)
    return DashboardPaneRow(key, cells, values)


def _text(text: str, style: str = "") -> tuple[StyledText, str]:
    return cell(text, style), text


def _number(value: int) -> tuple[StyledText, int]:
    return cell(str(value) if value else EMPTY_VALUE), value


def _duration(ms: int | None, text: str = "") -> tuple[StyledText, int]:
    return cell(text or short_duration(ms)), -1 if ms is None else ms


def _election_row(election: ElectionView) -> DashboardPaneRow:
    leads = election.role is ElectionRole.HOLDER
    return _row(
        election.election,
        _text(election.election),
        (leader_cell(election), election.leader),
        (role_cell(election.role), str(election.role)),
        _duration(election.since_ms),
        _duration(election.remaining_ms if leads else None),
        _number(election.term),
        _text(election.reason),
    )


def _node_row(node: NodeView, this_node: str) -> DashboardPaneRow:
    led = sorted(election for election, role in node.roles.items() if role == ElectionRole.HOLDER)
    return _row(
        node.name,
        _text(node.name, "bold" if node.name == this_node else ""),
        (cell(", ".join(led), "bold green" if led else ""), -len(led)),
        _duration(node.seen_ms_ago, f"{short_duration(node.seen_ms_ago)} ago"),
        _text(node.version),
        (cell(f"{node.vitals.load_per_cpu:.2f}" if node.vitals else ""), _load(node)),
        _text(", ".join(_remarks(node, this_node)), "yellow" if node.paused or not node.fit else ""),
    )


def _load(node: NodeView) -> float:
    return node.vitals.load_per_cpu if node.vitals else -1.0


def _remarks(node: NodeView, this_node: str) -> Iterable[str]:
    if node.name == this_node:
        yield "this node"
    if is_observer(node.roles):
        yield "observer"
    state = [word for word, holds in (("paused", node.paused), ("unfit", not node.fit)) if holds]
    if state:
        yield " and ".join(state) + (f": {node.reason}" if node.reason else "")
    elif node.reason:
        yield node.reason
    if not node.sees_majority:
        yield "sees no majority"


def _instance_row(instance: RedisServerView) -> DashboardPaneRow:
    answered = instance.answered_ms_ago
    trips = instance.round_trip_ms, instance.round_trip_p99_ms
    return _row(
        instance.name,
        _text(instance.name, "red" if instance.problem else ""),
        _text("votes" if instance.votes else "no vote", "green" if instance.votes else "bold red"),
        *((cell("" if trip is None else f"{trip:.2f}ms"), -1 if trip is None else trip) for trip in trips),
        _duration(answered, "never" if answered is None else f"{short_duration(answered)} ago"),
        _text(instance.server),
        _text(instance.problem, "red"),
    )


def _event_row(event: StreamEvent) -> DashboardPaneRow:
    at, name = str(event.get("at", "")), str(event.get("event", ""))
    more = [f"{key}={value}" for key, value in event.items() if key not in PLAIN_FIELDS and value != ""]
    details = " ".join(filter(None, (str(event.get("reason", "")), *more)))
    return _row(
        at + name + str(event.get("election", "")) + details,
        (cell(at.partition("T")[2].rstrip("Z")), at),
        _text(name, EVENT_STYLES.get(name, "")),
        _text(str(event.get("election", ""))),
        _text(str(event.get("cause", ""))),
        _text(details),
    )


def job_key(job: JobStatusPresenter) -> str:
    """Return a unique key for a job's table row, in the form "job/election".

    The job name alone is not unique, because several elections can use it.
    """
    return f"{job.status.job}/{job.status.election}"


def _job_row(job: JobStatusPresenter) -> DashboardPaneRow:
    status, run, result = job.status, job.displayed_run, job.result()
    next_run_ms = None if status.disabled else job.next_run_ms
    return _row(
        job_key(job),
        (job.name(), status.job),
        (job.recent(), status.recent.count("done") - len(status.recent)),
        (result, result.text),
        _duration(job.elapsed_ms(run) if run else None),
        (job.next_run(), next_run_ms or float("inf")),
        _text(job.schedule),
        _text(run.node if run and run.state != "missed" else ""),
        _duration(job.duration_ms(run), job.duration(run).text),
        _text(job.short_location),
    )


NO_EVENTS = _row("", *map(_text, ("", "none yet", "", "", "earlier leaderships: leader history")))
PANES = (
    DashboardPaneDefinition("all", (), lambda *_: []),
    DashboardPaneDefinition(
        "elections",
        ("ELECTION", "LEADER", "THIS NODE IS", "FOR", "LEASE LEFT", "TERM", "WHY IT DOES NOT LEAD"),
        lambda data: [_election_row(election) for election in data.view.elections],
    ),
    DashboardPaneDefinition(
        "nodes",
        ("NODE", "LEADS", "SEEN", "VERSION", "LOAD", "REMARK"),
        lambda data: [_node_row(node, data.view.node) for node in data.view.nodes],
    ),
    DashboardPaneDefinition(
        "servers",
        ("REDIS SERVER", "VOTE", "MEDIAN", "P99", "ANSWERED", "VERSION", "PROBLEM"),
        lambda data: [_instance_row(instance) for instance in data.view.instances],
    ),
    DashboardPaneDefinition(
        "events",
        ("UTC", "EVENT", "ELECTION", "CAUSE", "WHY"),
        lambda data: [_event_row(event) for event in data.events] or [NO_EVENTS],
    ),
    DashboardPaneDefinition(
        "jobs",
        ("JOB", "RECENT", "RESULT", "AGO", "NEXT", "SCHEDULE", "NODE", "TOOK", "LINE"),
        lambda data: [_job_row(job) for job in data.jobs],
    ),
)
"""The panes, indexed by their number key. The first is the overview, which has blocks instead of rows."""
