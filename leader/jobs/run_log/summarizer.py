"""The summary of the last 24 hours for the web page. It only reads, and only while the page has visitors."""

import asyncio
from array import array
from collections import Counter
from collections.abc import Iterable
from functools import partial

from leader.base import clock
from leader.base.durations import MINUTE_S, SECOND_MS
from leader.base.scheduling import run_in_slices, wait_for_event
from leader.base.steps import collect
from leader.base.validators import require_timestamp_ms
from leader.jobs.history.records import split_record_key
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.run_log.coverage import gaps_before
from leader.jobs.run_log.database import Connection, LogUnavailableError
from leader.jobs.run_log.logged_run import SHOWN_STATE, LoggedRun
from leader.jobs.run_log.recorder import RunRecorder
from leader.jobs.run_log.retention import ANY_JOB
from leader.model.day_summary import SLOTS, DaySummary, SlotMark, first_slot_ms, shortest_slot_ms
from leader.model.run_log import RunLogGap
from leader.model.runs import ENDED, RunState
from leader.model.view import ClusterView

MAX_AGE_S = MINUTE_S
SLOW_FACTOR, MIN_SLOW_EXTRA_MS = 2, 2 * SECOND_MS
"""A slow run exceeds the usual duration by both, since a short job doubles its time on any busy machine."""
MIN_SAMPLES, ENOUGH_SAMPLES = 3, 10
MAX_DURATION_MS = 2**32 - 1


class JobSlots:
    """One job's mark and longest successful run in each slot, in little memory."""

    __slots__ = ("durations_ms", "marks")

    def __init__(self) -> None:
        self.marks = bytearray(SLOTS)
        self.durations_ms = array("I", [0]) * SLOTS

    def add_success(self, slot: int, duration_ms: int) -> None:
        """Include a successful run. It gets its mark once the usual duration is known."""
        if duration_ms >= self.durations_ms[slot]:
            self.durations_ms[slot] = min(duration_ms, MAX_DURATION_MS) or 1

    def add_other(self, slot: int, state: str, *, is_failure: bool) -> None:
        """Include any other run, but not a claim that lost to another one."""
        if state != RunState.TAKEN:
            failure = SlotMark.MISSED if state == RunState.MISSED else SlotMark.FAILED
            other = SlotMark.ENDED if state == ENDED else SlotMark.NO_RESULT
            self.marks[slot] = max(self.marks[slot], failure if is_failure else other)

    def final_marks(self, recent_ms: Iterable[int]) -> bytes:
        """Return all marks. `recent_ms` has the durations of the successful runs in the job's history.

        The usual duration is the median of the day. A nightly job would then only be compared with itself,
        so a job with few runs is also compared with its history. That alone would not do for a frequent job:
        ten slow runs in a row would become the usual ones.
        """
        samples = list(filter(None, self.durations_ms))
        if len(samples) < ENOUGH_SAMPLES:
            samples = list((Counter(samples) | Counter(recent_ms)).elements())  # today's runs are in both
        usual_ms = (
            sorted(samples)[(len(samples) - 1) // 2] if len(samples) >= MIN_SAMPLES else MAX_DURATION_MS
        )
        limit_ms = max(SLOW_FACTOR * usual_ms, usual_ms + MIN_SLOW_EXTRA_MS)
        for slot, duration_ms in enumerate(self.durations_ms):
            if duration_ms:
                mark = SlotMark.SLOW if duration_ms > limit_ms else SlotMark.DONE
                self.marks[slot] = max(self.marks[slot], mark)
        return bytes(self.marks)


class DaySummarizer:
    """Computes the summary on demand, at most once a minute however many visitors ask or disconnect."""

    def __init__(self, recorder: RunRecorder, histories: JobHistoryStore, cluster: ClusterView) -> None:
        self._recorder, self._histories, self._cluster = recorder, histories, cluster
        self._summary: DaySummary | None = None
        self._is_wanted, self._is_current = asyncio.Event(), asyncio.Event()

    async def get(self, timeout_s: float) -> DaySummary | None:
        """Return the summary, or after the timeout the previous one; None if the log cannot be read."""
        self._is_wanted.set()
        await wait_for_event(self._is_current, timeout_s)
        return self._summary

    async def run(self) -> None:
        """Serve `get` until cancelled."""
        while True:
            await self._is_wanted.wait()
            try:
                self._summary = await self._compute()
            except LogUnavailableError:
                self._summary = None
            self._is_current.set()
            await asyncio.sleep(MAX_AGE_S)
            self._is_current.clear()
            self._is_wanted.clear()

    async def _compute(self) -> DaySummary:
        await self._histories.wait_synced()
        recorder, now_ms = self._recorder, clock.wall_ms()
        # Rows may be copied or trimmed meanwhile. So the coverage is read before them, and the trims after.
        coverage, unwritten = await recorder.read_unflushed()
        # The log may have any number of names. The page lists only the jobs that have a history or a line.
        inventories = [node.inventory for node in self._cluster.inventories().values() if node.inventory]
        keys = set(self._histories.jobs())
        for inventory in inventories:
            keys.update((line.job, line.election) for line in inventory.lines)
            await asyncio.sleep(0)
        jobs = {":".join(key): JobSlots() for key in keys}
        # A new log can have runs from before its beginning, which it took from the jobs' histories.
        starts_ms = [period.since_ms for period in coverage] + [run.tick_ms for run in unwritten]
        starts_ms.append(await recorder.read(partial(_read_first_tick, now_ms)))
        slot_ms = shortest_slot_ms(min(starts_ms) if coverage else 0, now_ms)
        since_ms = first_slot_ms(now_ms, slot_ms)
        for slot in range(SLOTS):  # one transaction each, so that no write waits long
            await recorder.read(partial(_read_slot, jobs, since_ms, slot_ms, slot))
        trimmed_ms = await recorder.read(partial(_read_trims, since_ms))

        def add_unwritten(run: LoggedRun) -> None:
            slot = (run.tick_ms - since_ms) // slot_ms
            if run.job not in jobs or slot not in range(SLOTS):
                return
            if run.entry.shown_state == RunState.DONE:
                jobs[run.job].add_success(slot, run.duration_ms)
            else:
                jobs[run.job].add_other(slot, run.entry.shown_state, is_failure=run.entry.is_failure)

        def finish(job: str) -> tuple[str, bytes]:
            recent = self._histories.get(split_record_key(job)).runs
            return job, jobs[job].final_marks(run.duration_ms for run in recent if run.state == RunState.DONE)

        await run_in_slices(collect(add_unwritten, unwritten), owner=self)
        marks = dict(await run_in_slices(collect(finish, jobs), owner=self))
        gaps = (0, trimmed_ms.pop(ANY_JOB, 0)), *gaps_before(coverage, now_ms)
        return DaySummary(
            now_ms, marks, trimmed_ms, tuple(RunLogGap(*gap) for gap in gaps if gap[1] > since_ms), slot_ms
        )


def _read_first_tick(now_ms: int, db: Connection) -> int:
    """Return the time of the first run of the last 24 hours, or `now_ms` if there is none."""
    query = "SELECT coalesce(min(tick_ms), ?) FROM runs WHERE tick_ms BETWEEN ? AND ?"
    return int(db.execute(query, (now_ms, first_slot_ms(now_ms), now_ms)).fetchone()[0])


def _read_slot(jobs: dict[str, JobSlots], since_ms: int, slot_ms: int, slot: int, db: Connection) -> None:
    period = since_ms + slot * slot_ms, since_ms + (slot + 1) * slot_ms
    # Nearly all rows are successes. One query that also groups by the state is slower.
    in_slot = "FROM runs WHERE tick_ms >= ? AND tick_ms < ?"
    successes = f"SELECT job, max(duration_ms) {in_slot} AND {SHOWN_STATE} = 'done' GROUP BY job"
    others = f"SELECT DISTINCT job, {SHOWN_STATE}, is_failure {in_slot} AND {SHOWN_STATE} != 'done'"
    for job, duration_ms in db.execute(successes, period):
        if job in jobs:
            jobs[job].add_success(slot, duration_ms)
    for job, state, is_failure in db.execute(others, period):
        if job in jobs:
            jobs[job].add_other(slot, state, is_failure=is_failure)


def _read_trims(since_ms: int, db: Connection) -> dict[str, int]:
    rows = db.execute(
        "SELECT job, max(trimmed_ms) FROM shares WHERE trimmed_ms > ? GROUP BY job", (since_ms,)
    )
    return {job: require_timestamp_ms(at_ms) for job, at_ms in rows}
