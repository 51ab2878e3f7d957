"""Mutants of the code around a claim: the coordinator's gates, the tracking of runs and their reports.

Those that need a late start are in `catch_up_*scenarios.py`.
"""

from functools import partial

from tests.simulation.mutants import Mutant

in_coordinator = partial(Mutant, "leader/jobs/claims/coordinator.py", by_seeds=False)
in_run_tracker = partial(Mutant, "leader/jobs/claims/run_tracker.py", by_seeds=False)
in_tick_claim = partial(Mutant, "leader/jobs/claims/tick_claim.py", by_seeds=False)
in_run_reports = partial(Mutant, "leader/jobs/claims/run_reports.py", by_seeds=False)

GATE_MUTANTS = (
    # The history before a claim.
    in_coordinator(
        "a partly loaded history vetoes",
        "gate-history-partly-loaded",
        "if not self._history.is_loaded:\n            return waiting",
        "if False:\n            return waiting",
    ),
    in_coordinator(
        "a disable on the disk vetoes before the first sync",
        "gate-enabled-while-down",
        "if not self._history.is_first_sync_over and now < tick.deadline:",
        "if False:",
    ),
    in_coordinator(
        "a run starts before the first sync",
        "gate-disabled-while-down",
        "return checked if self._history.is_first_sync_over else waiting",
        "return checked",
    ),
    in_coordinator(
        "a call without a wait allows no time for the first sync",
        "gate-no-wait-before-first-sync",
        "await self._history.wait_synced()",
        "pass",
    ),
    in_coordinator(
        "a failing check permits the start",
        "gate-check-fails",
        "never succeeds.\n        return waiting",
        "never succeeds.\n        return state",
    ),
    in_coordinator(
        "a new leader does not sync",
        "gate-sync-on-gaining",
        "self._history.request_sync()",
        "pass",
    ),
    in_run_tracker(
        "the history is never synced again",
        "veto-disable-synced",
        "self._history.request_sync()",
        "pass",
    ),
    in_coordinator(
        "a start is recorded without its details",
        "veto-start-after-clock-set-back",
        "self._history.record_start(run, tick.request, tick.called_at)",
        "pass",
    ),
    in_coordinator(
        "a published start is not recorded",
        "veto-start-observed",
        "if not self._is_recorded_locally(run))",
        "if False)",
    ),
    in_coordinator(
        "a claim in flight is recorded as a start",
        "gate-claim-in-flight-is-no-start",
        "return claim.is_in_flight",
        "return False",
    ),
    # Steps of the wall clock.
    in_coordinator(
        "a waiting call survives a clock step",
        "gate-clock-step-during-the-wait",
        "is_large_clock_step(step_ms, request.gap_ms)",
        "False",
    ),
    in_coordinator(
        "a clock step ends a claim in flight",
        "gate-clock-step-during-a-claim",
        "request.gap_ms) and not tick.is_in_flight:",
        "request.gap_ms):",
    ),
    # Claims in flight.
    in_coordinator(
        "a lost claim delays a hand-over",
        "gate-hand-over-after-a-lost-claim",
        "if unregister is not None and not tick.is_in_flight:",
        "if False:",
    ),
    in_coordinator(
        "a cancelled claim delays a hand-over",
        "gate-once-is-killed-during-a-claim",
        "if unregister is not None:",
        "if False:",
    ),
    in_coordinator(
        "a stopping agent keeps a waiting call",
        "gate-stop-during-the-wait",
        "self._stopping = True",
        "pass",
    ),
    in_coordinator(
        "a new leader does not wake its calls",
        "gate-call-waits-for-the-leadership",
        'if change["event"] in ("gained", "lost"):',
        "if False:",
    ),
    in_coordinator(
        "two calls of one job claim at once",
        "gate-two-calls-on-the-leader",
        "if active_claim is not tick:",
        "if False:",
    ),
    in_coordinator(
        "a finished claim blocks the next one",
        "veto-overlap-allowed",
        "del self._active_claims[job]",
        "pass",
    ),
    in_coordinator(
        "a hand-over does not wait for a claim",
        "gate-hand-over-during-a-claim",
        "if tick.is_in_flight and unregister is None:",
        "if False:",
    ),
    in_coordinator(
        "a stopping agent abandons a claim in flight",
        "gate-stop-during-a-claim",
        "(self._stopping and not tick.is_in_flight)",
        "self._stopping",
    ),
    in_coordinator(
        "a reply's runs are not cached",
        "gate-start-known-only-from-replies",
        "self.runs.record_runs(request.instance, response.result.runs)",
        "pass",
    ),
    in_run_tracker(
        "a slow claim counts as an orphan",
        "gate-slow-claim-is-no-orphan",
        "self._local_runs.keys() | self._claims.pending_nonces()",
        "set(self._local_runs)",
    ),
    # Calls without a start.
    in_coordinator(
        "a claim that is stored after the decision is not reported",
        "gate-claim-stored-after-the-decision",
        "elif isinstance(request.operation, ClaimScheduledRun):",
        "elif False:",
    ),
    in_coordinator(
        "a user's call on a follower counts as a skip",
        "gate-user-tries-a-line-on-a-follower",
        "if leads or not request.by_hand:",
        "if True:",
    ),
    in_coordinator(
        "a miss is recorded without confirmation",
        "gate-miss-of-a-cut-off-node",
        "self._hold_miss(report)",
        "False",
    ),
    in_coordinator(
        "a confirmed miss is not recorded",
        "gate-miss-confirmed",
        "self._hold_miss(report)",
        "True",
    ),
    in_coordinator(
        "a miss counts while the history is loading",
        "gate-miss-while-loading",
        "if report.run.state is RunState.MISSED and not self._history.is_loaded:",
        "if False:",
    ),
    in_coordinator(
        "a skip is not recorded",
        "gate-skip-is-recorded",
        "if leads or not request.by_hand:",
        "if False:",
    ),
    in_coordinator(
        "a claim on a minority is not reported",
        "gate-claim-on-a-minority",
        "self.runs.report(report, tick.called_at)",
        "pass",
    ),
    in_tick_claim(
        "a miss in a reply causes another read",
        "gate-call-sees-another-miss",
        "not run.state.is_start or run.nonce",
        "run.nonce",
    ),
    in_tick_claim(
        "a known start in a reply causes another read",
        "gate-start-on-a-reachable-minority",
        " or run.nonce in self._read_starts",
    ),
    # Manual runs.
    in_coordinator(
        "a stopping agent starts a manual run",
        "gate-manual-run-during-a-reload",
        " or self._stopping:",
        ":",
    ),
    in_coordinator(
        "a follower starts a manual run",
        "gate-manual-run-on-a-follower",
        "(holder is None and not force) or ",
    ),
    in_coordinator(
        "a manual run overlaps with a claim in flight",
        "gate-manual-run-during-a-claim",
        " and _may_start(claim):",
        " and False:",
    ),
    in_coordinator(
        "a manual run overlaps with a running job",
        "gate-manual-run-during-a-claim",
        "self._history.overlapping_run(request, nodes)",
        "None",
    ),
    in_run_tracker(
        "a manual run is stored like a tick",
        "gate-manual-run-is-no-tick",
        "if report.run.nonce.startswith(MANUAL_NONCE_PREFIX):",
        "if False:",
    ),
    # Running jobs and their results.
    in_run_tracker(
        "a run whose client is gone stays running",
        "gate-once-is-killed",
        "local.connected -= 1",
        "pass",
    ),
    in_run_tracker(
        "a run from before a restart stays running",
        "gate-once-is-killed-without-agent",
        "self._interrupt_orphans(now)",
        "pass",
    ),
    in_run_tracker(
        "a job has no time to reconnect after a restart",
        "gate-job-outlives-its-agent",
        "if now - self._started_at > RECONNECT_TIMEOUT_NS:",
        "if True:",
    ),
    in_run_tracker(
        "a connected job counts as interrupted",
        "gate-job-outlives-its-agent",
        "not local.connected and now",
        "now",
    ),
    in_run_reports(
        "a failed report counts as stored",
        "gate-result-is-retried",
        "pending.since)) is None:",
        "pending.since)) is False:",
    ),
    in_run_reports(
        "a report is not retried once a majority has it",
        "gate-result-is-retried",
        " and pending.queued_at < cutoff",
    ),
    in_run_reports(
        "one instance confirms a result",
        "gate-result-on-a-minority",
        "if self._voters.spare_votes(pending.stored_on) >= 0:",
        "if True:",
    ),
)
