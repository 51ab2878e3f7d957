"""Detection of a node's own cron state from its inventory and from the calls that cron makes.

Cron can run and still start nothing, for example when it hangs or an account has expired. Followers check for
that too, so that leadership does not move to a second silent cron.
"""

from dataclasses import dataclass, field

from leader.cron_failover.readiness import CronReadiness
from leader.election.rules.events import NS_PER_MS, Instant
from leader.inventory.model import NodeCronSnapshot
from leader.inventory.schedule import HOUR_MS, MINUTE_MS

CALL_TIMEOUT_MS = 15_000
"""How late cron's first call may be. `leader-once` on the other nodes waits twice as long."""
MAX_SILENCE_NS = HOUR_MS * NS_PER_MS
"""How long a missed call counts. The next job may be days away, and cron may be repaired before then."""
EXTERNAL_JOB_TTL_NS = 8 * 24 * HOUR_MS * NS_PER_MS
"""How long a job from outside the crontabs counts as recent: enough for a weekly timer."""
MAX_OBSERVATION_GAP_NS = 10_000 * NS_PER_MS
"""After a longer gap between observations, the agent was stalled and may have missed calls."""
CLOCK_TOLERANCE_NS = 1000 * NS_PER_MS
MAX_EXTERNAL_JOBS, MAX_KNOWN_JOBS = 20, 2000


@dataclass(slots=True)
class SavedCronObservations:
    """The state used to judge whether cron starts an election's jobs, saved across agent restarts."""

    silent_at: Instant | None = None
    """When cron last failed to call, unless it has called since."""
    external_jobs: dict[str, Instant] = field(default_factory=dict)
    """The last start of each job that ran here and was never in the inventory, oldest first."""


class CronReadinessDetector:
    """Detects whether this node's cron can start one election's jobs. Call `observe` every few seconds."""

    def __init__(self, election: str, evidence: SavedCronObservations, now: Instant) -> None:
        self.evidence = evidence
        self._election = election
        self._node = NodeCronSnapshot("")
        self._known_jobs: set[str] = set()
        self._observed_at, self._observed_wall_ms = now, 0
        self._expects_calls_after = now
        """A line that was due before this time is no evidence of a silent cron."""
        self._running_at: Instant | None = None
        self._checked_minute_ms = 0

    def on_call(self, job: str, now: Instant, *, leads: bool) -> None:
        """Record that a scheduler or script invoked `leader once` for `job`.

        If the job is in a crontab, the call shows that cron works. Otherwise, the leader (`leads`) records
        that it runs a job for another scheduler, which a leadership handover could disturb.
        """
        self._expects_calls_after = now + CLOCK_TOLERANCE_NS
        if job in self._known_jobs:
            self.evidence.silent_at = None
        elif leads:
            jobs = self.evidence.external_jobs
            jobs.pop(job, None)
            jobs[job] = now
            if len(jobs) > MAX_EXTERNAL_JOBS:
                del jobs[next(iter(jobs))]

    def on_job_running(self, now: Instant) -> None:
        """Record that a job is still running, so that cron is not reported as broken for skipping it.

        Some cron daemons do not start a job while its previous run is active.
        """
        self._running_at = now

    def on_cron_restarted(self, now: Instant) -> None:
        """Record that the cron daemon restarted, so that no job is expected from it until the next minute."""
        self._expects_calls_after = max(self._expects_calls_after, now)

    def has_external_jobs(self, now: Instant) -> bool:
        """Return whether this node recently ran a job from outside its crontabs, such as a systemd timer."""
        return any(now - at < EXTERNAL_JOB_TTL_NS for at in self.evidence.external_jobs.values())

    def observe(self, node: NodeCronSnapshot, now: Instant, wall_ms: int) -> CronReadiness:
        """Return whether cron can start jobs on this node or, if not, the reason.

        `node` has the latest crontab scan and cron daemon status. `wall_ms` is the Unix time at `now`.
        """
        if node.inventory is not self._node.inventory:
            self._record_jobs({line.job for line in node.lines(self._election)})
        self._node = node
        state = _inventory_state(node, self._election)
        gap_ns = now - self._observed_at
        has_stepped = abs((wall_ms - self._observed_wall_ms) * NS_PER_MS - gap_ns) > CLOCK_TOLERANCE_NS
        if state is not CronReadiness.READY or has_stepped or gap_ns > MAX_OBSERVATION_GAP_NS:
            self._expects_calls_after = max(self._expects_calls_after, now)
        self._observed_at, self._observed_wall_ms = now, wall_ms
        if node.are_lines_reliable:
            self._check_last_minute(now, wall_ms)
        silent_at = self.evidence.silent_at
        is_silent = silent_at is not None and now - silent_at < MAX_SILENCE_NS
        return CronReadiness.SILENT if is_silent and state is CronReadiness.READY else state

    def _record_jobs(self, jobs: set[str]) -> None:
        """Record the names of the jobs that a crontab scan found.

        Also remove them from the list of jobs started by other schedulers. A new job is put on that list by
        mistake if cron runs it before its crontab line has been scanned.
        """
        self._known_jobs = jobs | self._known_jobs if len(self._known_jobs) < MAX_KNOWN_JOBS else jobs
        for job in jobs & self.evidence.external_jobs.keys():
            del self.evidence.external_jobs[job]

    def _check_last_minute(self, now: Instant, wall_ms: int) -> None:
        """Record a cron failure if a job was due at the last full minute but cron started none.

        A minute is checked only after `CALL_TIMEOUT_MS`, since cron may start jobs slightly late.
        """
        minute_ms = (wall_ms - CALL_TIMEOUT_MS) // MINUTE_MS * MINUTE_MS
        due_at = now - (wall_ms - minute_ms) * NS_PER_MS
        if minute_ms == self._checked_minute_ms or due_at <= self._expects_calls_after:
            return
        self._checked_minute_ms = minute_ms
        was_running = self._running_at is not None and due_at - self._running_at < MAX_OBSERVATION_GAP_NS
        if any(
            minute_ms in self._node.surely_due_times(line, minute_ms - 1, minute_ms, is_running=was_running)
            for line in self._node.possibly_due_lines(self._election, minute_ms - 1, minute_ms)
        ):
            self.evidence.silent_at = now


def next_call_timeout(now: Instant, wall_ms: int) -> Instant:
    """Return the next time to check whether cron has started its due jobs.

    Checks happen `CALL_TIMEOUT_MS` after each full minute. `wall_ms` is the Unix time at `now`.
    """
    return now + (MINUTE_MS - (wall_ms - CALL_TIMEOUT_MS) % MINUTE_MS) * NS_PER_MS


def _inventory_state(node: NodeCronSnapshot, election: str) -> CronReadiness:
    match node.has_lines(election), node.status.cron_running:
        case False, _:
            return CronReadiness.NO_LINES
        case True, False:
            return CronReadiness.NO_DAEMON
        case True, True:
            return CronReadiness.READY
        case _:
            return CronReadiness.UNKNOWN
