"""When is a job in trouble, and what is to be told of that, when, how often? Pure: time is passed in.

All of it is made of the last runs that the instances keep, the newest first. What comes within a minute is
told together; of one job, runs that went wrong are told at most once an hour, and once that one ended well
again. Who begins to lead a job's election tells what happened lately once more: better twice than never.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.runs import FOREVER, LONGEST_LEDGER, Job, KnownRun, Run, RunState

MINUTE_NS = 60_000_000_000
HOUR, DAY = 60, 24 * 60
"""In minutes."""
FORGOTTEN_NS = 8 * DAY * MINUTE_NS
"""A job that was not called for so long was taken out of the crontab: it is in trouble no more."""
WRONG = (RunState.FAILED, RunState.STOPPED, RunState.INTERRUPTED, RunState.MISSED)


def is_in_trouble(runs: Sequence[KnownRun], now: Instant) -> bool:
    """Whether the newest run that is over went wrong, of a job that is still called."""
    last = _last(runs)
    return last is not None and last.run.state in WRONG and now - runs[0].since < FORGOTTEN_NS


def _last(runs: Iterable[KnownRun]) -> KnownRun | None:
    """The newest run that is over."""
    return next((known for known in runs if known.run.state is not RunState.RUNNING), None)


@dataclass(frozen=True, slots=True)
class News:
    """What is to be told of one job.

    `run` went wrong, as `wrong` of the last `runs` did; or, if `is_well` alone is told, it ended well.
    """

    run: Run
    since: Instant
    wrong: int
    runs: int
    is_well: bool


@dataclass(slots=True)
class _Heard:
    """What one receiver has heard of a job: which runs went wrong, by nonce, and what it has yet to hear."""

    wrong_since: Instant = FOREVER
    """When the run was called that left it in trouble; never, if the last word was that all is well."""
    told: set[str] = field(default_factory=set)
    untold: dict[str, KnownRun] = field(default_factory=dict)
    """The newest first."""
    quiet_until: Instant = 0


class Teller:
    """What one receiver is to hear, and when; `failures` is how often in a row it could not be told."""

    def __init__(self, minute_ns: int = MINUTE_NS) -> None:
        self.failures = 0
        self._minute_ns = minute_ns
        self._next_at = FOREVER
        self._heard: dict[Job, _Heard] = {}

    def due(self, jobs: Iterable[tuple[Job, Sequence[KnownRun]]], now: Instant) -> list[News]:
        """What is to be told now of these, which are all whose election this node leads.

        It is due until `ended` says that it was told; all that comes meanwhile is told with it.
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
        """Note whether these were told: else they are due again after a minute, two, four, up to an hour."""
        if not is_told:
            self._next_at = now + min(2**self.failures, HOUR) * self._minute_ns
            self.failures += 1
            return
        self.failures, self._next_at = 0, FOREVER
        for one in news:
            heard = self._heard[one.run.job, one.run.election]
            heard.wrong_since = FOREVER if one.is_well else one.since
            heard.told.update(heard.untold)  # each word says how many of the last runs went wrong
            heard.untold = {}
            if one.run.state in WRONG:
                heard.quiet_until = now + HOUR * self._minute_ns

    def _learn(self, heard: _Heard, runs: Sequence[KnownRun], now: Instant) -> None:
        """Take in which runs went wrong: a missed tick may have been started since, an old run be gone."""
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
        """Whether it ended an hour ago; nobody knows when a run was interrupted, so: was called a day ago."""
        minutes = DAY if known.run.state is RunState.INTERRUPTED else HOUR
        return now - known.since - known.run.duration_ms * NS_PER_MS >= minutes * self._minute_ns


def _wrong_since(runs: Iterable[KnownRun]) -> Instant:
    """When the run was called that left the job in trouble, by these runs; `FOREVER`: it is in none."""
    last = _last(runs)
    return last.since if last is not None and last.run.state in WRONG else FOREVER


def _news(heard: _Heard, runs: Sequence[KnownRun], now: Instant) -> Iterable[News]:
    """What there is to tell of one job now, if anything."""
    last, wrong = _last(runs), sum(known.run.state in WRONG for known in runs)
    is_well = last is not None and last.run.state is RunState.DONE
    told = next(iter(heard.untold.values())) if heard.untold and now >= heard.quiet_until else None
    if told is None and last is not None and is_well and last.since >= heard.wrong_since:
        told = last
    if told is not None:
        yield News(told.run, told.since, wrong, len(runs), is_well)
