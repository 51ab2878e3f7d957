"""Execution of the demo's chapters, once or in a loop, and collection of the results.

Run counts come from the lines that the jobs themselves write.
"""

import itertools
import threading
from collections import deque
from dataclasses import dataclass, field
from typing import Any, Self

from leader.admin.demo.chapters import STORY, DemoChapter, DemoMeasurement, format_elapsed, kill_majority
from leader.admin.demo.nodes import DemoNode
from leader.admin.demo.stage import (
    INSTANCES,
    LEASE_MS,
    UP,
    DemoCheckError,
    DemoCluster,
    DemoStoppedError,
    elapsed_ms,
)
from leader.base import clock
from leader.display.demo import (
    DemoDisplayFrame,
    DemoNodeRow,
    DemoRedisServerState,
    DemoResultRow,
    DemoRunTotals,
)


@dataclass(slots=True)
class DemoResults:
    """The demo's measurements, and its failures as pairs of chapter title and reason."""

    measurements: list[DemoMeasurement] = field(default_factory=list)
    failures: list[tuple[str, str]] = field(default_factory=list)


def run_chapter(cluster: DemoCluster, chapter: DemoChapter, outcome: DemoResults) -> bool:
    """Run one step of the demo, record its results in `outcome` and return whether its checks passed."""
    try:
        outcome.measurements += chapter.run(cluster)
    except DemoCheckError as failure:
        outcome.failures.append((chapter.title, str(failure)))
        cluster.log(f"failed: {failure}")
        for node in cluster.nodes.values():
            cluster.log(f"the log of {node.name} ends: {node.last_log_line()}")
        return False
    return True


def result_rows(outcome: DemoResults, totals: DemoRunTotals) -> list[DemoResultRow]:
    """Build the rows of the demo's result table: measured times, failures and repeated runs."""
    rows = [
        _slowest_row(label, outcome) for label in dict.fromkeys(each.label for each in outcome.measurements)
    ]
    rows += [DemoResultRow(title, "", "", passed=False) for title, _ in outcome.failures]
    rows.append(DemoResultRow("runs started twice", str(totals.ran_twice), "0", passed=not totals.ran_twice))
    return rows


def _slowest_row(label: str, outcome: DemoResults) -> DemoResultRow:
    """Build the row for the slowest of several repeated measurements."""
    measurements = [each for each in outcome.measurements if each.label == label]
    worst = max(measurements, key=lambda measurement: measurement.took_ms)
    times = f"{label} (longest of {len(measurements)})" if len(measurements) > 1 else label
    return DemoResultRow(
        times,
        format_elapsed(worst.took_ms),
        format_elapsed(worst.limit_ms),
        passed=worst.took_ms <= worst.limit_ms,
    )


HEADLINE = f"leader demo: three nodes, five Redis servers, a {LEASE_MS // 1000} s lease. Ctrl-C ends it."
PAUSE_MS = 3000
RECENT_TICKS = 25
MAX_EVENTS = 20
OPENING, CYCLE = STORY[:2], STORY[2:]


class DemoEventLog:
    """The demo's latest progress messages, stamped with the time since the start."""

    def __init__(self) -> None:
        self._started = clock.now_ns()
        self._messages: deque[str] = deque(maxlen=MAX_EVENTS)

    def log(self, text: str) -> None:
        """Record a message with the elapsed time."""
        self._messages.append(f"{elapsed_ms(self._started) / 1000:6.1f} s  {text}")

    def recent(self) -> list[str]:
        """Return the retained messages, oldest first."""
        return list(self._messages)


class DemoChapterRunner:
    """A context manager that repeatedly runs the demo's steps (chapters) on a background thread."""

    def __init__(self, cluster: DemoCluster, events: DemoEventLog) -> None:
        self.outcome = DemoResults()
        self.chapter = ""
        self.error: BaseException | None = None
        self._cluster = cluster
        self._events = events
        self._thread = threading.Thread(target=self._run, name="director")

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._cluster.cancel_waits()
        self._thread.join()

    def _run(self) -> None:
        try:
            for chapter in itertools.chain(OPENING, itertools.cycle(CYCLE)):
                self._run_chapter(chapter)
        except DemoStoppedError:
            return
        except Exception as error:  # noqa: BLE001  # carried to the main thread, which raises it
            self.error = error

    def _run_chapter(self, chapter: DemoChapter) -> None:
        self.chapter = chapter.title
        if not run_chapter(self._cluster, chapter, self.outcome):
            self._cluster.heal()
        self.chapter = f"{chapter.title}: done"
        if chapter not in OPENING and chapter.run is not kill_majority:
            self._cluster.pass_time(PAUSE_MS)

    def frame(self) -> DemoDisplayFrame:
        """Collect the current state of the cluster for one frame of the display."""
        cluster = self._cluster
        statuses = {name: node.status() for name, node in cluster.nodes.items()}
        due = cluster.crontab.started
        return DemoDisplayFrame(
            headline=HEADLINE,
            lease_ms=LEASE_MS,
            nodes=[_node_line(node, statuses[node.name]) for node in cluster.nodes.values()],
            instances=[_instance_line(name, cluster.states[name], statuses) for name in INSTANCES],
            totals=cluster.crontab.totals(),
            recent=cluster.crontab.ticks(range(max(0, due - RECENT_TICKS), due)),
            chapter=self.chapter,
            events=self._events.recent(),
        )


type StatusByNode = dict[str, dict[str, Any] | None]


def _node_line(node: DemoNode, status: dict[str, Any] | None) -> DemoNodeRow:
    if status is None:
        return DemoNodeRow(node.name, "", 0, 0)
    election = status["elections"][0]
    return DemoNodeRow(node.name, election["role"], election["term"], election["remaining_ms"])


def _instance_line(name: str, state: str, statuses: StatusByNode) -> DemoRedisServerState:
    """Describe a Redis server's state for the demo display.

    Use the status reported by the leader or, if there is no leader, by any responding node.
    """
    responding = [status for status in statuses.values() if status]
    responding.sort(key=lambda status: status["elections"][0]["remaining_ms"], reverse=True)
    if not responding or state != UP:
        return DemoRedisServerState(name, state, "")
    votes = responding[0]["elections"][0]["votes"]
    vote = next(vote for vote in votes if vote["instance"] == name)
    return DemoRedisServerState(name, state, vote["holder"] if vote["state"] == "held" else vote["state"])
