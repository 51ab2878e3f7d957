"""The policy for notifications about failing jobs: batching, rate limit and retry.

It is computed from the recent runs that the instances store, newest first; time is passed in. Events within a
minute are batched. A job's failures are reported at most once an hour, and its recovery once. A new leader
repeats recent notifications, since a duplicate is better than none.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.runs import FOREVER, LONGEST_LEDGER, Job, KnownRun, Run, RunState

MINUTE_NS = 60_000_000_000
HOUR, DAY = 60, 24 * 60
"""In minutes."""
FORGOTTEN_NS = 8 * DAY * MINUTE_NS
"""A job not called for this long is assumed removed from the crontab and no longer failing."""
WRONG = (RunState.FAILED, RunState.STOPPED, RunState.INTERRUPTED, RunState.MISSED)


def is_in_trouble(runs: Sequence[KnownRun], now: Instant) -> bool:
    """Return whether the job is still scheduled and its latest finished run was unsuccessful."""
    last = _last(runs)
    return last is not None and last.run.state in WRONG and now - runs[0].since < FORGOTTEN_NS


def _last(runs: Iterable[KnownRun]) -> KnownRun | None:
    return next((known for known in runs if known.run.state is not RunState.RUNNING), None)


@dataclass(frozen=True, slots=True)
class News:
    """A notification that a job has failed or recovered.

    `run` is the failed run, or the successful one if only a recovery is reported. `failures` of the last
    `runs` runs were unsuccessful.
    """

    run: Run
    since: Instant
    wrong: int
    runs: int
    is_well: bool


@dataclass(slots=True)
class _Heard:
    """The failed runs of one job, by nonce, that have and have not been sent to a receiver."""

    wrong_since: Instant = FOREVER
    """The call time of the last reported failure, or `FOREVER` after a reported recovery."""
    told: set[str] = field(default_factory=set)
    untold: dict[str, KnownRun] = field(default_factory=dict)
    """The newest first."""
    quiet_until: Instant = 0


class Teller:
    """Batch, rate-limit and retry job notifications for one receiver.

    `failures` counts consecutive failed deliveries.
    """

    def __init__(self, minute_ns: int = MINUTE_NS) -> None:
        self.failures = 0
        self._minute_ns = minute_ns
        self._next_at = FOREVER
        self._heard: dict[Job, _Heard] = {}

    def due(self, jobs: Iterable[tuple[Job, Sequence[KnownRun]]], now: Instant) -> list[News]:
        """Return the notifications to send now, given all jobs whose election this node leads.

        They stay due until `record_delivery` reports success; later events join the batch.
        """
        heard: dict[Job, _Heard] = {}
        news: list[News] = []
        for job, runs in jobs:
            if job not in self._heard:
                if not any(known.run.state in WRONG for known in runs):
                    continue
                self._heard[job] = _Heard(_wrong_since(known for known in runs if self._is_old(known, now)))
            heard[job] = self._heard[job]
            self._learn(heard[job], runs, now)
            news += _news(heard[job], runs, now)
        self._heard = heard
        if not news:
            self.failures, self._next_at = 0, FOREVER
        elif self._next_at == FOREVER:
            self._next_at = now + self._minute_ns
        return news if now >= self._next_at else []

    def ended(self, news: Iterable[News], now: Instant, *, is_told: bool) -> None:
        """Record a delivery attempt; failures back off exponentially from a minute to an hour."""
        if not is_told:
            self._next_at = now + min(2**self.failures, HOUR) * self._minute_ns
            self.failures += 1
            return
        self.failures, self._next_at = 0, FOREVER
        for one in news:
            heard = self._heard[one.run.job, one.run.election]
            heard.wrong_since = FOREVER if one.is_well else one.since
            heard.told.update(heard.untold)  # each notification counts all recent failures
            heard.untold = {}
            if one.run.state in WRONG:
                heard.quiet_until = now + HOUR * self._minute_ns

    def _learn(self, heard: _Heard, runs: Sequence[KnownRun], now: Instant) -> None:
        """Update the unsent failures: a missed tick may have started since, or a run been evicted."""
        wrong = {known.run.nonce: known for known in runs if known.run.state in WRONG}
        heard.told.intersection_update(wrong)
        news = {
            nonce: known
            for nonce, known in wrong.items()
            if nonce in heard.untold or (nonce not in heard.told and not self._is_old(known, now))
        }
        is_full = len(runs) == LONGEST_LEDGER
        gone = {n: k for n, k in heard.untold.items() if is_full and k.since < runs[-1].since}
        heard.untold = news or gone

    def _is_old(self, known: KnownRun, now: Instant) -> bool:
        """Return whether a run ended an hour ago or, if interrupted (end unknown), began a day ago."""
        minutes = DAY if known.run.state is RunState.INTERRUPTED else HOUR
        return now - known.since - known.run.duration_ms * NS_PER_MS >= minutes * self._minute_ns


def _wrong_since(runs: Iterable[KnownRun]) -> Instant:
    """Return the call time of the latest finished run if it failed, else `FOREVER`."""
    last = _last(runs)
    return last.since if last is not None and last.run.state in WRONG else FOREVER


def _news(heard: _Heard, runs: Sequence[KnownRun], now: Instant) -> Iterable[News]:
    """Yield the notification that is due for one job, if any."""
    last, wrong = _last(runs), sum(known.run.state in WRONG for known in runs)
    is_well = last is not None and last.run.state is RunState.DONE
    told = next(iter(heard.untold.values())) if heard.untold and now >= heard.quiet_until else None
    if told is None and last is not None and is_well and last.since >= heard.wrong_since:
        told = last
    if told is not None:
        yield News(told.run, told.since, wrong, len(runs), is_well)
