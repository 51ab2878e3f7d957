"""The change that makes each cron look at a crontab, and whether it then finds the current version."""

import pytest

from leader.base.durations import DAY_MS
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN
from leader.jobs.inventory.crontab_versions import CrontabFileStatus, crontab_versions
from leader.model.inventory import CRON_D, SYSTEM_CRONTAB

SPOOL = "/var/spool/cron/crontabs"
SPOOLED, PLAIN = f"{SPOOL}/root", f"{CRON_D}/jobs"
MIDNIGHT_MS = 20_000 * DAY_MS


def status(changed_ms: int, *, is_link: bool = False) -> CrontabFileStatus:
    """Return the status of a file that was written at this time."""
    return CrontabFileStatus("id", changed_ms * 1_000_000, changed_ms, changed_ms, is_link)


@pytest.mark.parametrize(
    ("cron", "file", "is_link", "touched", "trigger_ms"),
    [
        (DEBIAN, SPOOLED, False, SPOOL, 3),
        (DEBIAN, SPOOLED, False, CRON_D, 3),
        (DEBIAN, SPOOLED, False, SYSTEM_CRONTAB, 3),
        (DEBIAN, SPOOLED, False, PLAIN, 3),
        (DEBIAN, SPOOLED, False, f"{PLAIN}.bak", 1),
        (DEBIAN, SPOOLED, False, f"{SPOOL}/other", 1),
        (DEBIAN, PLAIN, True, CRON_D, 2),
        (CRONIE, SPOOLED, False, SPOOL, 2),
        (CRONIE, SPOOLED, True, SPOOL, 3),
        (CRONIE, PLAIN, True, CRON_D, 3),
        (BUSYBOX, SPOOLED, False, SPOOL, 3),
        (BUSYBOX, SPOOLED, False, CRON_D, 1),
        (BUSYBOX, PLAIN, False, CRON_D, 0),
    ],
)
def test_trigger_is_the_last_change_that_this_cron_reacts_to(cron, file, is_link, touched, trigger_ms):
    """The directories changed at 1, the file at 2, and `touched` at 3."""
    statuses = {SPOOL: status(1), CRON_D: status(1), file: status(2, is_link=is_link), touched: status(3)}
    versions = crontab_versions(cron, statuses)
    assert versions[file].trigger_ms == trigger_ms
    assert versions.keys().isdisjoint({SPOOL, CRON_D})


@pytest.mark.parametrize(
    ("cron", "trigger_ms", "last_seen_ms"),
    [(DEBIAN, 2000, 60_000), (DEBIAN, 1999, 2999), (DEBIAN, 59_500, 60_500), (BUSYBOX, 2000, 10_000)],
)
def test_trigger_covers_the_changes_until_crons_next_check(cron, trigger_ms, last_seen_ms):
    """It always covers one second, in which the same rename may have dated the file."""
    for changed_ms, is_triggered in ((last_seen_ms, True), (last_seen_ms + 1, False)):
        statuses = {SPOOL: status(MIDNIGHT_MS + trigger_ms), SPOOLED: status(MIDNIGHT_MS + changed_ms)}
        assert crontab_versions(cron, statuses)[SPOOLED].is_triggered == is_triggered


def test_only_busybox_ignores_the_mtime_and_rereads_hourly():
    """The others keep a loaded file that has the same mtime."""
    versions = (crontab_versions(cron, {SPOOLED: status(1)})[SPOOLED] for cron in (BUSYBOX, DEBIAN))
    assert [(each.mtime_ns, each.is_reread_hourly) for each in versions] == [(None, True), (1_000_000, False)]
