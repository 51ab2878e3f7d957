"""Mutants of the rules for late starts. `rule` is the promise that each breaks in its scenario."""

from functools import partial

from tests.simulation.mutants import Mutant

EVIDENCE = "leader/catch_up/evidence.py"
MISSED_RUNS = "leader/catch_up/selection.py"
SERVICE = "leader/catch_up/service.py"
CLAIM = "leader/claims/tick_claim.py"
CHECKS = "leader/claims/claim_checks.py"
HISTORY = "leader/model/job_history.py"
STORE = "leader/job_history/store.py"
COORDINATOR = "leader/claims/coordinator.py"
START_FILE = "leader/catch_up/start_file.py"
ONCE, LATE, CAUGHT_UP, TOLD = "once", "late", "caught up", "told"

LateMutant = partial(Mutant, by_seeds=False, seeds="tests.simulation.catch_up_scenarios")

CATCH_UP_MUTANTS = (
    LateMutant(
        "a data loss is ignored", ONCE, "starter_stays_down", EVIDENCE, "epoch.since_ms <= since_ms", "True"
    ),
    LateMutant(
        "one intact server is enough",
        ONCE,
        "only_the_server_without_the_start_keeps_its_data",
        EVIDENCE,
        "if voters.has_majority(intact):",
        "if intact:",
    ),
    LateMutant(
        "intact servers are not enough",
        CAUGHT_UP,
        "all_machines_were_replaced",
        EVIDENCE,
        "epoch.since_ms <= since_ms",
        "False",
    ),
    LateMutant(
        "reports are not enough",
        CAUGHT_UP,
        "all_machines_were_off",
        EVIDENCE,
        "(intact | covered)",
        "(intact)",
    ),
    LateMutant(
        "a start is not saved",
        ONCE,
        "starter_returns",
        EVIDENCE,
        "if key not in self.last_start_ms:",
        "if True:",
    ),
    LateMutant(
        "the coordinator saves no start",
        ONCE,
        "starter_returns",
        COORDINATOR,
        "if not self._saved_starts.requires_saving(",
        "if True or self._saved_starts.requires_saving(",
    ),
    LateMutant(
        "a start precedes the end of its write",
        ONCE,
        "starter_has_a_slow_disk",
        START_FILE,
        "return await asyncio.shield(self._write)",
        "return True",
    ),
    LateMutant(
        "an unsaved start is granted",
        ONCE,
        "start_cannot_be_saved",
        COORDINATOR,
        "tick.reject(JobClaimDecision.UNSAVED)",
        "pass",
    ),
    LateMutant(
        "a failed write counts as saved",
        ONCE,
        "start_cannot_be_saved",
        START_FILE,
        "return not self._is_failing",
        "return True",
    ),
    LateMutant(
        "a late call counts as a call of cron",
        TOLD,
        "late_call_is_no_cron_call",
        COORDINATOR,
        "if request.is_late:",
        "if False:",
    ),
    LateMutant(
        "the skip of a late call replaces its miss",
        TOLD,
        "late_call_is_skipped",
        COORDINATOR,
        " and not tick.request.is_late:",
        ":",
    ),
    LateMutant(
        "a manual run ignores a start that is being saved",
        "no overlap",
        "manual_run_while_a_start_is_saved",
        COORDINATOR,
        " or tick.decision is JobClaimDecision.YOURS",
        "",
    ),
    LateMutant(
        "an empty disk vouches for the past",
        ONCE,
        "starter_returns_with_an_empty_disk",
        EVIDENCE,
        ".get(key, now_ms)",
        ".get(key, 0)",
    ),
    LateMutant(
        "a report outlives its data epochs",
        ONCE,
        "late_starter_stays_down",
        EVIDENCE,
        " if epoch.id in report.epochs",
        "",
    ),
    LateMutant(
        "only the leader reports",
        ONCE,
        "starter_stays_down",
        EVIDENCE,
        "if may_have_led and ",
        "if False and ",
    ),
    LateMutant(
        "only the leader's candidates report",
        ONCE,
        "starter_is_unknown_to_the_next_leader",
        EVIDENCE,
        "if may_have_led and ",
        "if node == own_node and may_have_led and ",
    ),
    LateMutant(
        "a node that has left is not needed",
        ONCE,
        "starter_stays_down_until_it_counts_as_left",
        EVIDENCE,
        " or left_ms > since_ms",
        "",
    ),
    LateMutant(
        "a check is valid in a later term",
        ONCE,
        "leader_changes_between_check_and_claim",
        CLAIM,
        "context.holder.term != self.request.checked_term",
        "False",
    ),
    LateMutant(
        "a late claim compares starts as a scheduled one does",
        ONCE,
        "late_claim_meets_an_old_start",
        CLAIM,
        "        if self.request.is_late:\n",
        "        if False:\n",
    ),
    LateMutant(
        "a late claim ignores a start that the cache has evicted",
        ONCE,
        "late_claim_meets_a_start_that_the_cache_has_evicted",
        CLAIM,
        " and not self._forbids_late_call(run)",
        "",
    ),
    LateMutant(
        "a node reports during its pending claim",
        ONCE,
        "server_loses_a_grant_while_the_claim_is_pending",
        EVIDENCE,
        " and key not in claiming",
        "",
    ),
    LateMutant(
        "a late claim wins after its leadership has ended",
        ONCE,
        "former_leader_finds_its_claim_on_a_majority",
        CLAIM,
        " and may_win and ",
        " and ",
    ),
    LateMutant(
        "a scheduled call claims as an outage begins",
        CAUGHT_UP,
        "outage_begins_just_before_the_run",
        CLAIM,
        "not self._tally.is_holder_confirmed",
        "(self.request.is_late and not self._tally.is_holder_confirmed)",
    ),
    LateMutant(
        "a late call claims as an outage begins",
        CAUGHT_UP,
        "outage_begins_between_check_and_claim",
        CLAIM,
        "not self._tally.is_holder_confirmed",
        "not (self.request.is_late or self._tally.is_holder_confirmed)",
    ),
    LateMutant(
        "a brief doubt refuses a late call",
        CAUGHT_UP,
        "servers_lose_data_just_before_the_launcher_runs",
        SERVICE,
        "result == NOT_MISSED",
        "result != NO_MAJORITY",
    ),
    LateMutant(
        "a scan of the crontabs refuses a late call",
        CAUGHT_UP,
        "agent_restarts_just_before_the_late_call",
        SERVICE,
        "if not self._cluster.inventories()[self._node].are_lines_reliable:",
        "if False:",
    ),
    LateMutant(
        "cron may repeat a late start",
        ONCE,
        "stalled_cron_makes_up_for_the_run",
        CHECKS,
        "store.late_start_of_same_tick(request)",
        "None",
    ),
    LateMutant(
        "a clear does not cancel",
        LATE,
        "operator_clears_the_job",
        HISTORY,
        "self.last_clear_ms >= tick_ms or ",
        "",
    ),
    LateMutant(
        "a past disable does not cancel",
        LATE,
        "operator_disables_and_enables_the_job",
        STORE,
        "record.version >= tick_ms or ",
        "",
    ),
    LateMutant("a clock step is ignored", LATE, "clock_was_stepped", MISSED_RUNS, "is_near_step or ", ""),
    LateMutant("any delay is allowed", LATE, "max_delay_has_passed", MISSED_RUNS, " <= line.catch_up_ms", ""),
)
