"""Which files count as unloaded, for exact times of changes, scans and cron's start."""

from dataclasses import replace

import pytest
from msgspec import structs

from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.jobs.inventory.crontab_versions import CrontabVersion, CrontabVersions
from leader.jobs.inventory.reload_tracker import (
    MAX_EARLIER_VERSIONS,
    MAX_FIXED_MTIME_NS,
    START_PRECISION_MS,
    CronProcess,
    CronReloadTracker,
)
from leader.model.inventory import LOCALTIME, MAX_ISSUES, CrontabInventory, GuardedCrontabLine
from leader.model.schedule import UTC, TimeZone

FILE, OTHER_FILE = "/etc/cron.d/jobs", "/etc/cron.d/other"
START_MS = 20_000 * DAY_MS
"""When cron starts. The tests count their times from here."""
CRON = CronProcess("first", START_MS - START_PRECISION_MS)


def overlooked(at_ms: int, **changes) -> CrontabVersion:
    """Return a version that nothing makes cron look at."""
    changed_ms = START_MS + at_ms
    return structs.replace(CrontabVersion(f"v{at_ms}", changed_ms, changed_ms * 1_000_000), **changes)


def noticed(at_ms: int, **changes) -> CrontabVersion:
    """Return a version that cron looks at within a minute."""
    return overlooked(at_ms, **{"trigger_ms": START_MS + at_ms, "is_triggered": True} | changes)


OLD = noticed(-HOUR_MS)


class Agent:
    """A tracker, and the files that its next scan finds."""

    def __init__(self) -> None:
        self.tracker, self.cron, self.pid_file_ms, self.zone = CronReloadTracker(None), CRON, 0, UTC
        self.versions, self.lines = {}, {}

    def write(self, version: CrontabVersion, job: str = "", file: str = FILE, **changes) -> None:
        self.versions[file] = version
        self.lines[file] = [GuardedCrontabLine(job, file=file, **changes)] if job else []

    def remove(self) -> None:
        del self.versions[FILE], self.lines[FILE]

    def restart(self) -> None:
        self.tracker = CronReloadTracker(self.tracker.state)

    def scan(self, at_ms: int) -> list[str]:
        """Return the paths of the findings."""
        inventory = CrontabInventory(
            tuple(line for lines in self.lines.values() for line in lines), self.zone
        )
        versions = CrontabVersions(dict(self.versions), self.pid_file_ms)
        findings = self.tracker.update(inventory, versions, self.cron, START_MS + at_ms).findings
        return [finding.file for finding in findings]


@pytest.fixture
def agent() -> Agent:
    """Provide an agent that has seen cron load the job `old`."""
    agent = Agent()
    agent.write(OLD, "old")
    assert not agent.scan(0)
    return agent


@pytest.mark.parametrize(
    ("version", "is_marked"),
    [
        (overlooked(0), False),
        (overlooked(1), True),
        (noticed(1), False),
        (noticed(1, trigger_ms=START_MS), True),
        (noticed(1, is_triggered=False), True),
        (noticed(1, mtime_ns=OLD.mtime_ns), True),
        (overlooked(MINUTE_MS, is_reread_hourly=True), False),
        (overlooked(MINUTE_MS + 1, is_reread_hourly=True), True),
    ],
)
def test_changed_line_is_marked_unless_cron_has_read_it(agent, version, is_marked):
    """Cron reads it at its start, or after a later trigger. BusyBox also does so at its first check."""
    agent.write(version, "new")
    assert agent.scan(2 * MINUTE_MS) == [FILE] * is_marked


@pytest.mark.parametrize(("is_reread_hourly", "marks"), [(True, []), (False, [FILE])])
def test_mark_ends_after_an_hour_only_under_busybox(agent, is_reread_hourly, marks):
    """It reads all files once an hour."""
    agent.write(overlooked(DAY_MS, is_reread_hourly=is_reread_hourly), "new")
    assert (agent.scan(DAY_MS + HOUR_MS - 1), agent.scan(DAY_MS + HOUR_MS)) == ([FILE], marks)


@pytest.mark.parametrize(("lasted_ms", "marks"), [(62_000, [FILE]), (62_001, [])])
def test_version_counts_as_loaded_only_if_it_outlasts_crons_next_check(agent, lasted_ms, marks):
    """The check is at most 62 s away. The second change keeps the line, and cron overlooks it."""
    agent.write(noticed(HOUR_MS, trigger_ms=START_MS + HOUR_MS - 500), "new")
    agent.scan(HOUR_MS)
    agent.write(overlooked(HOUR_MS + lasted_ms), "new")
    assert agent.scan(2 * HOUR_MS) == marks


def test_mark_lasts_while_cron_is_stopped_and_ends_with_its_next_start(agent):
    """The old line may have run today."""
    agent.write(overlooked(1000), "new")
    agent.scan(2000)
    agent.cron = None
    assert agent.scan(3000) == [FILE]
    agent.cron = CronProcess("second", START_MS + 4000)
    assert not agent.scan(5000)


@pytest.mark.parametrize("changed_ms", [1000, 3000], ids=["past", "future"])
def test_change_while_cron_is_stopped_is_not_marked(agent, changed_ms):
    """The next cron reads all files."""
    agent.cron = None
    agent.write(overlooked(changed_ms), "new")
    assert not agent.scan(2000)


def test_clock_step_does_not_pass_for_a_restart_of_cron(agent):
    """It moves the computed start time of the same process."""
    agent.write(overlooked(1000), "new")
    agent.cron = CronProcess(CRON.identity, START_MS + HOUR_MS)
    assert agent.scan(2 * HOUR_MS) == [FILE]


@pytest.mark.parametrize(("written_ms", "marks"), [(2000, []), (2001, [FILE])])
def test_pid_file_dates_the_start_of_cron_unless_it_is_in_the_future(agent, written_ms, marks):
    """Such a file would cover every change until then."""
    agent.write(overlooked(1000), "new")
    agent.pid_file_ms = START_MS + written_ms
    assert agent.scan(2000) == marks


def test_removed_file_is_not_marked_and_is_forgotten_after_crons_next_check(agent):
    """Every cron notices a removal."""
    agent.remove()
    assert (agent.scan(1000), list(agent.tracker.state.files)) == ([], [FILE])
    assert (agent.scan(64_000), list(agent.tracker.state.files)) == ([], [])


def test_job_that_has_moved_is_marked_in_both_files(agent):
    """It may still start from its old one. Other jobs and personal lines are not affected."""
    agent.write(overlooked(1000))
    agent.write(noticed(1000), "old", OTHER_FILE)
    agent.write(noticed(1000), "unrelated", "/etc/crontab")
    agent.write(noticed(1000), "old", "/var/spool/cron/crontabs/eve", may_claim=False)
    assert agent.scan(2000) == [FILE, OTHER_FILE]


@pytest.mark.parametrize(("job", "marks"), [("old", []), ("new", [FILE])])
def test_new_reading_of_an_unchanged_file_neither_adds_nor_ends_a_mark(agent, job, marks):
    """A new setting or user can change the scanned lines, but not what cron has loaded."""
    agent.write(overlooked(1000), job)
    agent.scan(2000)
    agent.write(overlooked(1000), "old" if marks else "renamed")
    assert agent.scan(3000) == marks


def test_file_that_changes_during_two_scans_counts_as_changed(agent):
    """Neither version has an identity, which does not make them equal."""
    for job in ("old", "new"):
        agent.write(overlooked(1000, identity=""), job)
        marks = agent.scan(2000)
    assert marks == [FILE]


def test_oldest_version_is_kept_when_there_are_too_many(agent):
    """A cron that overlooks every change still uses it."""
    for number in range(1, 2 * MAX_EARLIER_VERSIONS):
        agent.write(overlooked(number), "new")
        marks = agent.scan(1000)
    assert (marks, len(agent.tracker.state.files[FILE].earlier)) == ([FILE], MAX_EARLIER_VERSIONS)


@pytest.mark.parametrize(
    ("version", "job", "is_marked"),
    [
        (overlooked(2000), "job", True),
        (overlooked(2001), "job", False),
        (overlooked(1000), "", False),
        (overlooked(1000, is_reinstalled=True), "job", False),
        (noticed(1000), "job", False),
        (noticed(1000, mtime_ns=None), "job", False),
        (noticed(1000, mtime_ns=MAX_FIXED_MTIME_NS - 1), "job", True),
    ],
)
def test_first_scan_marks_a_guarded_file_that_changed_since_crons_start(version, job, is_marked):
    """Its earlier lines are unknown, and had the same mtime if that comes from a reproducible build."""
    agent = Agent()
    agent.write(version, job)
    assert agent.scan(2000) == [FILE] * is_marked


@pytest.mark.parametrize(
    ("version", "is_marked"),
    [
        (noticed(1000, mtime_ns=1), False),
        (noticed(1000, trigger_ms=CRON.started_ms), True),
        (noticed(1000, is_triggered=False), True),
    ],
)
def test_new_file_is_marked_unless_a_trigger_covers_its_last_change(agent, version, is_marked):
    """Every cron notices a new file, but it may have been replaced already."""
    agent.write(version, "other", OTHER_FILE)
    assert agent.scan(2000) == [OTHER_FILE] * is_marked


@pytest.mark.parametrize(
    ("version", "was_stopped", "is_marked"),
    [
        (noticed(1000, is_triggered=False), True, True),
        (noticed(1000, is_triggered=False), False, False),
        (noticed(1000, mtime_ns=1), True, False),
        (overlooked(1000, trigger_ms=OLD.trigger_ms), True, False),
        (overlooked(1000, identity=OLD.identity), True, False),
    ],
)
def test_same_lines_are_marked_if_cron_may_have_loaded_others_unseen(agent, version, was_stopped, is_marked):
    """While the agent was stopped, cron looked at the file, and a later change may have undone an edit."""
    if was_stopped:
        agent.restart()
    agent.write(version, "old")
    assert agent.scan(2000) == [FILE] * is_marked


def test_zone_file_that_is_newly_watched_is_not_marked(agent):
    """Unlike a crontab, it is no new file to cron."""
    agent.write(overlooked(1000), file=LOCALTIME)
    assert not agent.scan(2000)


@pytest.mark.parametrize(("job", "marks"), [("old", [LOCALTIME]), ("", [])])
def test_new_time_zone_is_marked_only_on_a_node_with_guarded_lines(agent, job, marks):
    """Otherwise no job can run at the wrong time."""
    agent.write(OLD, job)
    agent.write(OLD, file=LOCALTIME)
    agent.scan(0)
    agent.zone = TimeZone("Asia/Tokyo", 9 * HOUR_MS)
    agent.write(overlooked(1000), file=LOCALTIME)
    assert agent.scan(2000) == marks


@pytest.mark.parametrize(
    ("change", "is_marked"),
    [({"zone": replace(UTC, name="Europe/London")}, True), ({"number": 9}, False)],
    ids=str,
)
def test_lines_are_compared_with_their_zone_but_without_their_position(agent, change, is_marked):
    """A new comment above a line changes nothing that cron runs."""
    agent.write(overlooked(1000), "old", **change)
    assert agent.scan(2000) == [FILE] * is_marked


def test_personal_line_is_never_marked(agent):
    """Any user could otherwise raise a critical finding."""
    agent.write(overlooked(1000), "personal", "/var/spool/cron/crontabs/eve", may_claim=False)
    assert not agent.scan(2000)


@pytest.mark.parametrize(("count", "is_shortened"), [(MAX_ISSUES // 2 - 1, False), (MAX_ISSUES // 2, True)])
def test_many_marks_are_shortened_to_directories_except_the_time_zone(count, is_shortened):
    """Half of the findings stay free for other problems."""
    agent, files = Agent(), [f"{FILE}{number:02}" for number in range(count)]
    for file in (*files, LOCALTIME):
        agent.write(overlooked(1000), "" if file == LOCALTIME else "job", file)
    assert agent.scan(2000) == [*(["/etc/cron.d"] if is_shortened else files), LOCALTIME]
