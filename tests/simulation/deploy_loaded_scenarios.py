"""Scripted changes that cron loads, at once or later. Missed runs must still start late."""

from dataclasses import replace

from leader.base.durations import HOUR_MS
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from tests.simulation.deploy_cron import SPOOL_FILE, SYSTEM_FILE
from tests.simulation.deploy_reload_scenarios import COPY, FIXED_TIME, LINK_SWAP, RENAME, ReloadScenario
from tests.simulation.deploy_scenarios import BACKUP, MOVED, REPORT
from tests.simulation.promises import InvariantViolation
from tests.simulation.scenario_mutants import ALERT, CAUGHT_UP, collect_scenarios, kills

TRACKER = "leader/jobs/inventory/reload_tracker.py"
VERSIONS = "leader/jobs/inventory/crontab_versions.py"

# Changes that must not end catching up.


@kills("every change is marked", CAUGHT_UP, TRACKER, " if lines.digest != self.lines.digest")
@kills("the agent saves nothing", CAUGHT_UP, TRACKER, "saved or CronTableState()", "CronTableState()")
def link_swap_keeps_the_lines() -> None:
    """The agent also restarts afterwards."""
    cluster = ReloadScenario(CRONIE, LINK_SWAP)
    cluster.deploy(BACKUP)
    cluster.restart_agent()
    cluster.expect_catch_up(2)


@kills(
    "a new setting changes the file",
    CAUGHT_UP,
    TRACKER,
    "version.identity and version.identity == last.version.identity",
    "False",
)
def link_swap_keeps_the_lines_and_a_setting_changes_the_scan() -> None:
    """A line that the agent lists from now on has been in both versions of the file."""
    cluster = ReloadScenario(CRONIE, LINK_SWAP)
    cluster.deploy(BACKUP)
    file = cluster.a.disk.files[SYSTEM_FILE]
    cluster.a.disk.files[SYSTEM_FILE] = cluster.a.cron.table[SYSTEM_FILE] = replace(
        file, entries=(BACKUP, REPORT)
    )
    cluster.a.notify_agent()
    cluster.expect_catch_up(2)


@kills(
    "a running agent distrusts its last scan",
    CAUGHT_UP,
    TRACKER,
    "last.lines.digest == file.lines.digest",
    "False",
)
def link_swap_keeps_the_lines_just_after_a_restart_of_cron() -> None:
    """One scan finds both."""
    cluster = ReloadScenario(CRONIE, LINK_SWAP)
    cluster.a.restart_cron()
    cluster.deploy(BACKUP, at_s=1)
    cluster.expect_catch_up(2)


@kills("cron acts on a trigger at once", CAUGHT_UP, VERSIONS, "max(check_ms, ", "max(0, ")
def link_is_swapped_in_the_minute_of_a_trigger() -> None:
    """Cron acts on the trigger only when the next minute begins."""
    cluster = ReloadScenario(CRONIE, LINK_SWAP)
    cluster.run_until(0, 10)
    cluster.a.touch_directory(SYSTEM_FILE)
    cluster.deploy(MOVED)
    cluster.expect_catch_up(3)


@kills(
    "the spool directory is no trigger",
    CAUGHT_UP,
    VERSIONS,
    "max(spool_trigger_ms, system_trigger_ms)",
    "system_trigger_ms",
)
def crontab_is_edited_under_debians_cron() -> None:
    """crontab(1) renames a new file into the spool."""
    ReloadScenario.moved(DEBIAN, RENAME, SPOOL_FILE).expect_catch_up(3)


def link_is_swapped_under_debians_cron() -> None:
    """It compares the mtime of the link's target."""
    ReloadScenario.moved(DEBIAN, LINK_SWAP).expect_catch_up(3)


def spool_file_is_overwritten_under_cronie() -> None:
    """That causes an event."""
    ReloadScenario.moved(CRONIE, COPY, SPOOL_FILE).expect_catch_up(3)


@kills("BusyBox compares mtimes", CAUGHT_UP, VERSIONS, "mtime_ns=None, ")
def new_file_has_the_same_mtime_under_busybox() -> None:
    """It compares no mtime of a file."""
    ReloadScenario.moved(BUSYBOX, FIXED_TIME, SPOOL_FILE).expect_catch_up(3)


@kills(
    "BusyBox's first check reads nothing",
    CAUGHT_UP,
    TRACKER,
    "first_check_ms if self.version.is_reread_hourly else ",
)
def spool_file_is_overwritten_before_busyboxs_first_check() -> None:
    """That check reads all files."""
    cluster = ReloadScenario(BUSYBOX, COPY, SPOOL_FILE)
    cluster.a.restart_cron()
    cluster.deploy(MOVED)
    cluster.expect_catch_up(3)


@kills("a stopped cron overlooks changes", ALERT, TRACKER, "if process or", "if True or")
def link_is_swapped_while_cron_is_stopped() -> None:
    """The next process loads the new lines."""
    cluster = ReloadScenario(CRONIE, LINK_SWAP)
    cluster.set_cron(runs=False)
    cluster.deploy(MOVED)
    cluster.set_cron(runs=True)
    cluster.expect_catch_up(3)


@kills("an upgrade of tzdata is a new zone", CAUGHT_UP, TRACKER, " and not version.is_reinstalled")
def packages_are_upgraded() -> None:
    """Cron restarts, tzdata links the zone again, and the agent starts without an earlier scan."""
    cluster = ReloadScenario(CRONIE, RENAME)
    cluster.a.restart_cron()
    cluster.run_until(0, 5)
    cluster.a.link_zone(0)
    cluster.a.saved_table = None
    cluster.restart_agent()
    cluster.expect_catch_up(2)


@kills("a file can change in the future", CAUGHT_UP, TRACKER, "version.changed_ms <= now_ms and ")
def machine_boots_with_a_clock_that_is_behind() -> None:
    """Its files seem to have changed after the start of cron."""
    cluster = ReloadScenario(CRONIE, LINK_SWAP)
    cluster.power_off()
    cluster.a.disk.write(SYSTEM_FILE, (BACKUP,), LINK_SWAP, cluster.a.now_ms + HOUR_MS)
    cluster.a.boot()
    cluster.expect_catch_up(2)


# The end of a mark.


@kills("a mark outlives cron", CAUGHT_UP, TRACKER, "return replace(self, earlier=())", "return self")
def cron_restarts_after_an_overlooked_change() -> None:
    """The alert ends, and the new line is owed."""
    cluster = ReloadScenario.moved(CRONIE, LINK_SWAP)
    cluster.a.restart_cron()
    cluster.expect_catch_up(3, had_alert=True)


@kills(
    "/etc/cron.d is no trigger",
    CAUGHT_UP,
    VERSIONS,
    "max(spool_trigger_ms, system_trigger_ms)",
    "spool_trigger_ms",
)
def another_crontab_changes_after_an_overlooked_change() -> None:
    """Cron then looks at all files."""
    cluster = ReloadScenario.moved(DEBIAN, COPY, SPOOL_FILE)
    cluster.a.touch_directory(SYSTEM_FILE)
    cluster.expect_catch_up(3, had_alert=True)


@kills(
    "cron drops no version",
    CAUGHT_UP,
    TRACKER,
    "return replace(self, earlier=self._after_check())",
    "return self",
)
def harmless_link_swap_follows_a_reload() -> None:
    """Cron has dropped the first version."""
    cluster = ReloadScenario.moved(CRONIE, LINK_SWAP)
    cluster.a.touch_directory(SYSTEM_FILE)
    cluster.deploy(MOVED, at_s=100)
    cluster.expect_catch_up(3, had_alert=True)


@kills("BusyBox never rereads", ALERT, TRACKER, "hour_later_ms <= now_ms", "False")
def busybox_rereads_its_files_after_an_hour() -> None:
    """The agent is stopped meanwhile, which keeps the scenario short."""
    cluster = ReloadScenario.moved(BUSYBOX, COPY, SPOOL_FILE)
    cluster.a.node.crash()
    cluster.run_until(61)
    cluster.a.node.start()
    cluster.run_until(61, 10)
    assert cluster.a.cron.entries == cluster.a.crontab
    if cluster.a.has_alert:
        raise InvariantViolation("alert", "the alert has not ended")


SCENARIOS, MUTANTS, broken_promise = collect_scenarios(globals())
