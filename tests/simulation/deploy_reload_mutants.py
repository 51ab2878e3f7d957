"""Mutants of the search for files that cron has not reloaded, with the promise that each breaks."""

from tests.simulation.deploy_mutants import CAUGHT_UP, LINES, ONCE, OWED
from tests.simulation.mutants import Mutant

TRACKER = "leader/inventory/reload_tracker.py"
VERSIONS = "leader/inventory/crontab_versions.py"
MODEL = "leader/model/inventory.py"
ALERT = "alert"


def _mutant(name: str, promise: str, scenario: str, file: str, old: str, new: str = "") -> Mutant:
    module = "tests.simulation.deploy_reload_scenarios"
    return Mutant(name, promise, scenario, file, old, new, by_seeds=False, seeds=module)


TRUSTS_THE_SCAN = _mutant(
    "an unloaded line is owed",
    ONCE,
    "link_swap_renames_the_job",
    LINES,
    " and not inventory.unloaded_path(line)",
)
"""The rule of version 0.4."""

MISSING_MARKS = (
    _mutant(
        "the first scan is trusted",
        OWED,
        "agent_first_starts_after_a_link_swap",
        TRACKER,
        "self._has_unseen_versions(name, file, known, now_ms)",
        "False",
    ),
    _mutant(
        "a new file has no earlier version",
        OWED,
        "new_link_is_swapped_before_the_next_scan",
        TRACKER,
        "return name != LOCALTIME and",
        "return False and",
    ),
    _mutant(
        "cronie watches links",
        OWED,
        "link_is_swapped_under_cronie",
        VERSIONS,
        "status.is_link if",
        "False if",
    ),
    _mutant(
        "Debian's cron watches spool files",
        OWED,
        "spool_file_is_overwritten_under_debians_cron",
        VERSIONS,
        "CRONIE.name else directory in CRON_SPOOLS",
        "CRONIE.name else False",
    ),
    _mutant(
        "BusyBox has the triggers of Debian's cron",
        OWED,
        "spool_file_is_overwritten_under_busybox",
        VERSIONS,
        "cron.name == BUSYBOX.name",
        "False",
    ),
    _mutant(
        "cron checks exactly on the minute",
        OWED,
        "link_is_swapped_just_after_crons_check",
        VERSIONS,
        " - MAX_CHECK_DELAY_MS",
    ),
    _mutant(
        "cron compares no mtime",
        OWED,
        "new_file_has_the_same_mtime",
        TRACKER,
        "mtime_ns is not None and lines.mtime_ns == mtime_ns",
        "False",
    ),
    _mutant(
        "cron sees every version",
        OWED,
        "file_is_missing_for_seconds_and_returns_with_the_same_mtime",
        TRACKER,
        " and until_ms - checked_ms > MINUTE_MS + MAX_CHECK_DELAY_MS",
    ),
    _mutant(
        "the time zone marks no line",
        OWED,
        "time_zone_changes_under_cronie",
        MODEL,
        "line.zone == self.zone",
        "False",
    ),
    _mutant(
        "a trigger before cron's start counts",
        OWED,
        "link_is_swapped_just_after_crons_start",
        TRACKER,
        " and version.trigger_ms > loaded_ms",
    ),
    _mutant(
        "a job is marked only in its old file",
        OWED,
        "job_moves_to_another_file",
        TRACKER,
        "line.job in old_jobs",
        "False",
    ),
    _mutant(
        "only the last version counts",
        OWED,
        "harmless_deploy_follows_an_overlooked_one",
        TRACKER,
        "*last.settled(loaded_ms, version.changed_ms).earlier, last.lines",
        "last.lines,",
    ),
    _mutant(
        "a mark ends when cron stops",
        OWED,
        "cron_stops_after_the_old_line_has_run",
        TRACKER,
        " or name in last.unloaded",
    ),
    _mutant(
        "a clock step moves cron's start",
        OWED,
        "clock_is_stepped_after_an_overlooked_change",
        TRACKER,
        "known.identity == last.process.identity",
        "False",
    ),
    _mutant(
        "a stopped agent misses no rollback",
        OWED,
        "cron_reloads_while_the_agent_is_stopped",
        TRACKER,
        "not self._is_first_scan and ",
        "",
    ),
    _mutant(
        "no mtime looks fixed",
        OWED,
        "agent_first_starts_after_a_change_with_a_fixed_mtime",
        TRACKER,
        "mtime_ns < MAX_FIXED_MTIME_NS",
        "False",
    ),
    _mutant(
        "cron never reloads while the agent is stopped",
        OWED,
        "cron_reloads_while_the_agent_is_stopped",
        TRACKER,
        "return is_changed and",
        "return False and",
    ),
    _mutant(
        "cron never restarts while the agent is stopped",
        OWED,
        "cron_restarts_while_the_agent_is_stopped",
        TRACKER,
        "process.identity != self.state.process.identity",
        "last is None",
    ),
)

FALSE_MARKS = (
    _mutant(
        "a running agent distrusts its last scan",
        CAUGHT_UP,
        "link_swap_keeps_the_lines_just_after_a_restart_of_cron",
        TRACKER,
        "last.lines.digest == file.lines.digest",
        "False",
    ),
    _mutant(
        "every change is marked",
        CAUGHT_UP,
        "link_swap_keeps_the_lines",
        TRACKER,
        " if lines.digest != self.lines.digest",
    ),
    _mutant(
        "the agent saves nothing",
        CAUGHT_UP,
        "link_swap_keeps_the_lines",
        TRACKER,
        "saved or CronTableState()",
        "CronTableState()",
    ),
    _mutant(
        "a new setting changes the file",
        CAUGHT_UP,
        "link_swap_keeps_the_lines_and_a_setting_changes_the_scan",
        TRACKER,
        "version.identity and version.identity == last.version.identity",
        "False",
    ),
    _mutant(
        "cron acts on a trigger at once",
        CAUGHT_UP,
        "link_is_swapped_in_the_minute_of_a_trigger",
        VERSIONS,
        "max(check_ms, ",
        "max(0, ",
    ),
    _mutant(
        "the spool directory is no trigger",
        CAUGHT_UP,
        "crontab_is_edited_under_debians_cron",
        VERSIONS,
        "max(spool_trigger_ms, system_trigger_ms)",
        "system_trigger_ms",
    ),
    _mutant(
        "/etc/cron.d is no trigger",
        CAUGHT_UP,
        "another_crontab_changes_after_an_overlooked_change",
        VERSIONS,
        "max(spool_trigger_ms, system_trigger_ms)",
        "spool_trigger_ms",
    ),
    _mutant(
        "BusyBox compares mtimes",
        CAUGHT_UP,
        "new_file_has_the_same_mtime_under_busybox",
        VERSIONS,
        "mtime_ns=None, ",
    ),
    _mutant(
        "BusyBox's first check reads nothing",
        CAUGHT_UP,
        "spool_file_is_overwritten_before_busyboxs_first_check",
        TRACKER,
        "first_check_ms if self.version.is_reread_hourly else ",
    ),
    _mutant(
        "BusyBox never rereads",
        ALERT,
        "busybox_rereads_its_files_after_an_hour",
        TRACKER,
        "hour_later_ms <= now_ms",
        "False",
    ),
    _mutant(
        "a stopped cron overlooks changes",
        ALERT,
        "link_is_swapped_while_cron_is_stopped",
        TRACKER,
        "if process or",
        "if True or",
    ),
    _mutant(
        "an upgrade of tzdata is a new zone",
        CAUGHT_UP,
        "packages_are_upgraded",
        TRACKER,
        " and not version.is_reinstalled",
    ),
    _mutant(
        "a file can change in the future",
        CAUGHT_UP,
        "machine_boots_with_a_clock_that_is_behind",
        TRACKER,
        "version.changed_ms <= now_ms and ",
    ),
    _mutant(
        "a mark outlives cron",
        CAUGHT_UP,
        "cron_restarts_after_an_overlooked_change",
        TRACKER,
        "return replace(self, earlier=())",
        "return self",
    ),
    _mutant(
        "cron drops no version",
        CAUGHT_UP,
        "harmless_link_swap_follows_a_reload",
        TRACKER,
        "return replace(self, earlier=self._after_check())",
        "return self",
    ),
)

RELOAD_MUTANTS = TRUSTS_THE_SCAN, *MISSING_MARKS, *FALSE_MARKS
