"""Mutants of `claim_checks.py` and of the history rules behind it, each killed by a `veto-` scenario.

Random seeds make no manual runs or reruns, and rarely leave the history as the only record of a start. So
most of these mutants die only in their scenario.
"""

from functools import partial

from tests.simulation.mutants import Mutant

CHECKS = "leader/claims/claim_checks.py"
STORE = "leader/job_history/store.py"
MAINTENANCE = "leader/job_history/maintenance.py"
HISTORY = "leader/model/job_history.py"
STATUS = "leader/model/job_status.py"
RECORD_STORE = "leader/records/store.py"
RECORD_TABLE = "leader/records/table.py"

SeedMutant = partial(Mutant, seeds="tests.simulation.jobs_seeds")
StoryMutant = partial(SeedMutant, by_seeds=False)

VETO_MUTANTS = (
    # Claims that may have succeeded.
    StoryMutant(
        "a claim in flight is vetoed", "veto", "veto-claim-in-flight", CHECKS, " or tick.is_in_flight", ""
    ),
    StoryMutant(
        "a granted call is vetoed after a restart",
        "veto",
        "veto-own-start",
        CHECKS,
        "own is not None and own.state != RunState.MISSED",
        "False",
    ),
    StoryMutant(
        "a missed call escapes all vetoes",
        "veto",
        "veto-own-miss",
        CHECKS,
        "own is not None and own.state != RunState.MISSED",
        "own is not None",
    ),
    # Disables.
    SeedMutant(
        "a disable is ignored",
        "disable",
        "veto-disabled",
        CHECKS,
        "if store.disable_of(request.job_key, request.tick_ms):",
        "if False:",
    ),
    SeedMutant(
        "a disable never expires",
        "disable",
        "veto-disable-expired",
        STORE,
        " and disable.applies_at(wall_ms) else",
        " else",
    ),
    SeedMutant(
        "a disable still applies at its end time",
        "disable",
        "veto-disable-expired",
        STATUS,
        "wall_ms < self.until_ms",
        "wall_ms <= self.until_ms",
    ),
    SeedMutant(
        "a disable without an end is ignored",
        "disable",
        "veto-disabled",
        STATUS,
        "self.until_ms is None or wall_ms",
        "self.until_ms is not None and wall_ms",
    ),
    StoryMutant(
        "a record's version follows a clock that is set back",
        "shared records",
        "veto-enable-after-clock-set-back",
        RECORD_TABLE,
        "max(clock.wall_ms(), old.version + 1 if old else 0)",
        "clock.wall_ms()",
    ),
    StoryMutant(
        "saved records are not loaded",
        "shared records",
        "veto-start-on-disk",
        RECORD_STORE,
        "for record in self._file.load():",
        "for record in ():",
    ),
    SeedMutant(
        "published records are ignored",
        "shared records",
        "veto-disabled",
        RECORD_STORE,
        "            if record.text:\n                table.receive(record)\n",
        "            if record.text:\n                pass\n",
    ),
    StoryMutant(
        "a sync fetches no newer record",
        "shared records",
        "veto-disable-synced",
        RECORD_STORE,
        "if stamp and (own is None or stamp != own.stamp):",
        "if stamp and own is None:",
    ),
    # Earlier starts.
    StoryMutant(
        "a start in the history is ignored",
        "history",
        "veto-start-on-disk",
        CHECKS,
        "tick.reject(JobClaimDecision.TAKEN, run)",
        "pass",
    ),
    StoryMutant(
        "own runs are not recorded",
        "history",
        "veto-start-on-disk",
        STORE,
        "self._unmerged.setdefault((run.job, run.election), []).append(entry)",
        "pass",
    ),
    StoryMutant(
        "other nodes' runs are not recorded",
        "history",
        "veto-start-observed",
        STORE,
        "if new and len(self._unwritten) < MAX_UNWRITTEN_JOBS:",
        "if False:",
    ),
    SeedMutant(
        "a start of the previous tick vetoes",
        "gap",
        "veto-previous-tick",
        STORE,
        " or abs(request.tick_ms - start.tick_ms) >= request.gap_ms:",
        ":",
    ),
    StoryMutant(
        "a clock that is set back extends a veto",
        "gap",
        "veto-clock-set-back",
        STORE,
        "return start if called_at - seen_at < request.gap_ms * clock.MILLISECOND_NS else None",
        "return start",
    ),
    StoryMutant(
        "a run in the future stays the last start",
        "history",
        "veto-start-after-clock-set-back",
        HISTORY,
        "return max(tick_ms, latest_ms + 1) if latest_ms > now_ms else tick_ms",
        "return tick_ms",
    ),
    StoryMutant(
        "a missed run counts as a start",
        "history",
        "veto-missed-is-no-start",
        HISTORY,
        "return self.state != RunState.MISSED and self.state not in",
        "return self.state not in",
    ),
    StoryMutant(
        "a manual run counts as a start",
        "history",
        "veto-manual-run",
        HISTORY,
        "not in SKIP_STATES and not self.is_manual",
        "not in SKIP_STATES",
    ),
    StoryMutant(
        "a cached miss hides a start in the history",
        "history",
        "veto-start-cached-as-missed",
        CHECKS,
        "cached is None or not cached.run.state.is_start",
        "cached is None",
    ),
    # Reruns.
    StoryMutant(
        "an interrupted run is repeated unasked",
        "rerun",
        "veto-start-replicated",
        CHECKS,
        "request.reruns_interrupted and _is_interrupted",
        "_is_interrupted",
    ),
    StoryMutant(
        "a finished run is repeated as a rerun",
        "rerun",
        "veto-rerun-finished",
        CHECKS,
        " and _is_interrupted(run, context))",
        ")",
    ),
    StoryMutant(
        "an interrupted run vetoes its rerun",
        "rerun",
        "veto-rerun-interrupted",
        CHECKS,
        "return is_dead or run.state is RunState.INTERRUPTED",
        "return is_dead",
    ),
    StoryMutant(
        "a dead node's run vetoes its rerun",
        "rerun",
        "veto-rerun-dead-node",
        CHECKS,
        "return is_dead or run.state",
        "return run.state",
    ),
    StoryMutant(
        "a rerun overlaps with the run that it repeats",
        "rerun",
        "veto-rerun-dead-node",
        CHECKS,
        " and running != start:",
        ":",
    ),
    StoryMutant(
        "a cached start is vetoed",
        "rerun",
        "veto-rerun-waits",
        CHECKS,
        "cached is None or not cached.run.state.is_start",
        "True",
    ),
    # Overlaps.
    StoryMutant(
        "a running run in the history is ignored",
        "overlap",
        "veto-manual-run",
        CHECKS,
        "if not request.overlaps and tick.has_read_majority():",
        "if False:",
    ),
    SeedMutant(
        "an allowed overlap is vetoed",
        "overlap",
        "veto-overlap-allowed",
        CHECKS,
        "not request.overlaps and tick.has",
        "tick.has",
    ),
    StoryMutant(
        "an overlap is vetoed before the instances are read",
        "overlap",
        "veto-overlap-ended",
        CHECKS,
        " and tick.has_read_majority():",
        ":",
    ),
    StoryMutant(
        "a lost node's run vetoes",
        "overlap",
        "veto-overlap-node-gone",
        STORE,
        "if run.node in nodes and run.nonce",
        "if run.nonce",
    ),
    StoryMutant(
        "a run that its node never recorded vetoes",
        "overlap",
        "veto-overlap-unrecorded",
        STORE,
        " if run.is_recorded_by_its_node or is_manual)",
        ")",
    ),
    StoryMutant(
        "a run's result loses against its start",
        "overlap",
        "veto-manual-run",
        HISTORY,
        "RunState.RUNNING: 1,",
        "RunState.RUNNING: 3,",
    ),
    StoryMutant(
        "a run loaded from disk vetoes at once",
        "overlap",
        "veto-overlap-after-reboot",
        CHECKS,
        "if is_restored or tick.awaits_returned_node(run, context, now):",
        "if False:",
    ),
    StoryMutant(
        "a leader skips without waiting for a returned node",
        "told",
        "gate-overlap-two-leaders-lost",
        "leader/claims/tick_claim.py",
        "self._awaited_run, context = running, replace(context, holder=None)",
        "self._awaited_run = running",
    ),
    StoryMutant(
        "an abandoned run stays running",
        "overlap",
        "veto-overlap-after-reboot",
        MAINTENANCE,
        "elif now - seen_at > ABANDON_TIMEOUT_NS:",
        "elif False:",
    ),
    StoryMutant(
        "a run loaded from disk is ignored",
        "overlap",
        "veto-overlap-after-restart",
        CHECKS,
        "return replace(context, holder=None)",
        "return context",
    ),
    StoryMutant(
        "a run loaded from disk delays a call beyond its wait",
        "overlap",
        "veto-overlap-after-restart",
        CHECKS,
        " and now < tick.deadline",
        "",
    ),
)
