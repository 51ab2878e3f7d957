"""The check of the schedules for personal lines, whose users are outside `[jobs] users`.

Any user can write such a line, so it is kept apart from the check of the other lines: its changes must excuse
no miss of root's, and it gets no room in their shared records. Each agent dates these lines in its memory.
Only a job with a history is checked, so no user can add jobs this way.
"""

from collections.abc import Callable, Iterator, Sequence

from leader.base.durations import MINUTE_MS
from leader.base.steps import Steps
from leader.jobs.missed_runs.schedule_check import (
    CALL_TIMEOUT_MS,
    DueRun,
    MissHistory,
    is_accounted_for,
    is_checker,
    search_start_ms,
)
from leader.model.cluster_state import ClusterState
from leader.model.inventory import GuardedCrontabLine, LineKey
from leader.model.node_cron import NodeCronSnapshot, group_by_inventory
from leader.model.runs import JobKey


class PersonalRunChecker:
    """Records the runs of personal lines that no node has started."""

    def __init__(self, history: MissHistory, on_missed: Callable[[JobKey, int], None]) -> None:
        self._history = history
        self._on_missed = on_missed
        self._checked_minute = 0
        self._checked_ms: dict[tuple[LineKey, str], int] = {}
        """By line and time zone, the time after which its runs are still to be checked."""

    def check(self, state: ClusterState) -> Steps[None]:
        """Check the lines, once a minute. Every node follows them, so that any can take over the check."""
        if self._checked_minute == state.now_ms // MINUTE_MS:
            return
        self._checked_minute, until_ms = state.now_ms // MINUTE_MS, state.now_ms - CALL_TIMEOUT_MS
        known, self._checked_ms = self._checked_ms, {}
        for election in (entry.election for entry in state.view.elections):
            should_record = is_checker(state, election)
            for node, line in _undisputed_lines(state.candidates(election), election):
                after_ms = known.get((line.key, line.zone.name), state.now_ms)
                self._checked_ms[line.key, line.zone.name] = max(after_ms, until_ms)
                if should_record and line.job_key in state.jobs:
                    with state.isolate_job(line.job_key):
                        self._check_line(state, node, line, after_ms, until_ms)
                yield

    def _check_line(
        self,
        state: ClusterState,
        node: NodeCronSnapshot,
        line: GuardedCrontabLine,
        after_ms: int,
        until_ms: int,
    ) -> None:
        start_ms = search_start_ms(line.schedule, line.zone, after_ms, until_ms)
        for due_ms in node.undisturbed_due_times(line, start_ms or until_ms, until_ms):
            if not is_accounted_for(state, DueRun(line.job, due_ms), {node.node: line}):
                self._history.record_missed(line.job_key, due_ms, state.view.node)
                self._on_missed(line.job_key, due_ms)


def _undisputed_lines(
    nodes: Sequence[NodeCronSnapshot], election: str
) -> Iterator[tuple[NodeCronSnapshot, GuardedCrontabLine]]:
    """Yield each personal line that is surely due, with a node that has it.

    A user edits a line on node a, and two minutes later on node b. Meanwhile the leader runs its own version,
    perhaps under another name, or on a mere yes. So a line counts only if its node has all lines that its
    user has anywhere, in the same form. A node that merely lacks some of them has run nothing in their place.
    """
    if any(node.inventory is None for node in nodes):
        return
    versions = [(node, node.personal_lines(election)) for node, *_ in group_by_inventory(nodes)]
    forms: dict[str, set[object]] = {}
    for line in (*lines for _, lines in versions):
        forms.setdefault(line.user, set()).add(_form(line))
    for node, lines in versions:
        own = set(map(_form, lines))
        users = {user for user, needed in forms.items() if needed <= own}
        forms = {user: needed for user, needed in forms.items() if user not in users}
        claiming = (line for line in lines if line.is_claiming and line.is_predictable)
        yield from ((node, line) for line in claiming if line.user in users)


def _form(line: GuardedCrontabLine) -> object:
    return line.key, line.zone.name, line.is_claiming
