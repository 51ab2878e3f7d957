"""Execution of the demo's chapters, once or in a loop, and collection of the results.

Run counts come from the lines that the jobs themselves write.
"""

import itertools
import threading
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from types import TracebackType
from typing import Any, Self

from leader import clock
from leader.demo.chapters import STORY, Chapter, Measure, seconds
from leader.demo.crontab import RECENT_TICKS, Count
from leader.demo.nodes import Node
from leader.demo.stage import INSTANCES, LEASE_MS, UP, DemoCluster, Failed, Stopped, elapsed_ms
from leader.tui.demo import InstanceLine, LiveView, NodeLine, ResultLine


@dataclass(slots=True)
class Outcome:
    """The demo's measurements, and its failures as pairs of chapter title and reason."""

    measures: list[Measure] = field(default_factory=list)
    failures: list[tuple[str, str]] = field(default_factory=list)


def play_one(stage: DemoCluster, chapter: Chapter, outcome: Outcome) -> bool:
    """Run one chapter, record its results and return whether its checks passed."""
    try:
        outcome.measures += chapter.play(stage)
    except Failed as failure:
        outcome.failures.append((chapter.title, str(failure)))
        stage.tell(f"failed: {failure}")
        for node in stage.nodes.values():
            stage.tell(f"the log of {node.name} ends: {node.last_words()}")
        return False
    return True


def result_lines(outcome: Outcome, count: Count) -> list[ResultLine]:
    """Build the rows of the result table: measurements, failures and tick counts."""
    lines = [_measured(what, measures) for what, measures in _by_what(outcome.measures).items()]
    lines += [ResultLine(title, "", "", good=False) for title, _ in outcome.failures]
    return [
        *lines,
        ResultLine("ticks", str(count.ticks), "", good=True),
        ResultLine("ticks run twice", str(count.doubles), "0", good=count.doubles == 0),
        ResultLine("ticks without a run", str(count.idle), "", good=True),
    ]


def _by_what(measures: Iterable[Measure]) -> dict[str, list[Measure]]:
    grouped: dict[str, list[Measure]] = {}
    for measure in measures:
        grouped.setdefault(measure.what, []).append(measure)
    return grouped


def _measured(what: str, measures: list[Measure]) -> ResultLine:
    """Build the row for the slowest of several repeated measurements."""
    worst = max(measures, key=lambda measure: measure.took_ms)
    times = f"{what} (longest of {len(measures)})" if len(measures) > 1 else what
    return ResultLine(
        times, seconds(worst.took_ms), seconds(worst.limit_ms), good=worst.took_ms <= worst.limit_ms
    )


PAUSE_MS = 3000
REMEMBERED_EVENTS = 20
OPENING, CYCLE = STORY[:2], STORY[2:]


class Events:
    """The demo's latest progress messages, stamped with the time since the start."""

    def __init__(self) -> None:
        self._started = clock.now_ns()
        self._last: deque[str] = deque(maxlen=REMEMBERED_EVENTS)

    def tell(self, text: str) -> None:
        """Record a message with the elapsed time."""
        self._last.append(f"{elapsed_ms(self._started) / 1000:6.1f} s  {text}")

    def last(self) -> list[str]:
        """Return the retained messages, oldest first."""
        return list(self._last)


class Director:
    """Run the chapters in a loop on a background thread until the context exits."""

    def __init__(self, stage: DemoCluster, events: Events) -> None:
        self.outcome = Outcome()
        self.chapter = ""
        self.error: BaseException | None = None
        self._stage = stage
        self._events = events
        self._thread = threading.Thread(target=self._direct, name="director")

    @property
    def goes_on(self) -> bool:
        """Whether the background thread is still running."""
        return self._thread.is_alive()

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stage.end()
        self._thread.join()

    def wait(self, seconds: float) -> None:
        """Wait until the thread exits, for at most `seconds`."""
        self._thread.join(seconds)

    def _direct(self) -> None:
        try:
            for chapter in itertools.chain(OPENING, itertools.cycle(CYCLE)):
                self._play(chapter)
        except Stopped:
            return
        except Exception as error:  # noqa: BLE001  # carried to the main thread, which raises it
            self.error = error

    def _play(self, chapter: Chapter) -> None:
        self.chapter = chapter.title
        if not play_one(self._stage, chapter, self.outcome):
            self._stage.heal()
        self.chapter = f"{chapter.title}: done"
        if chapter not in OPENING and chapter.title != "a majority killed":
            self._stage.pass_time(PAUSE_MS)

    def view(self) -> LiveView:
        """Collect the current state of the cluster for one frame of the display."""
        stage = self._stage
        statuses = {name: node.status() for name, node in stage.nodes.items()}
        tally = stage.crontab.tally()
        finished = stage.crontab.finished
        count = tally.count(range(finished))
        return LiveView(
            headline=_headline(statuses),
            lease_ms=LEASE_MS,
            nodes=[
                _node_line(node, statuses[node.name], tally.runs_of(node.name))
                for node in stage.nodes.values()
            ],
            instances=[_instance_line(name, stage.states[name], statuses) for name in INSTANCES],
            recent=[tally.nodes(tick) for tick in range(max(0, finished - RECENT_TICKS), finished)],
            summary=(
                f"         {count.ticks} ticks, {count.runs} runs, {count.doubles} run twice, "
                f"{count.idle} without a run"
            ),
            chapter=self.chapter,
            events=self._events.last(),
        )


Statuses = dict[str, dict[str, Any] | None]


def _headline(statuses: Statuses) -> str:
    servers = {
        instance["server"] for status in statuses.values() if status for instance in status["instances"]
    } - {""}
    kind = f" ({', '.join(sorted(servers))})" if servers else ""
    return f"leader demo: three agents, five servers{kind}, a lease of {LEASE_MS // 1000} s. Ctrl-C ends it."


def _node_line(node: Node, status: dict[str, Any] | None, runs: int) -> NodeLine:
    if status is None:
        return NodeLine(node.name, "", 0, 0, runs)
    election = status["elections"][0]
    return NodeLine(node.name, election["role"], election["term"], election["remaining_ms"], runs)


def _instance_line(name: str, state: str, statuses: Statuses) -> InstanceLine:
    """Describe a server as the leader sees it or, without a leader, as any responding agent does."""
    answering = [status for status in statuses.values() if status]
    answering.sort(key=lambda status: status["elections"][0]["remaining_ms"], reverse=True)
    if not answering or state != UP:
        return InstanceLine(name, state, "")
    votes = answering[0]["elections"][0]["votes"]
    vote = next(vote for vote in votes if vote["instance"] == name)
    return InstanceLine(name, state, vote["holder"] if vote["state"] == "held" else vote["state"])
