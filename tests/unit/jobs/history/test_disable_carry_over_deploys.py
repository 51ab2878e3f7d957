"""A disable follows its job through deploys, and ends with the job's line."""

from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.jobs.history.disable_carry_over import (
    DISABLED_LINE_SCHEMA,
    REMOVAL_TIMEOUT_NS,
    DisableCarryOver,
    DisabledLine,
    line_fingerprints,
)
from leader.jobs.history.records import record_key
from leader.jobs.history.store import JobHistoryStore
from leader.model.inventory import CrontabInventory, CrontabIssue, GuardedCrontabLine
from leader.model.job_status import ALL_JOBS_MARK, JobDisableRecord
from leader.model.node_cron import MAX_SCAN_DELAY_MS, NodeCronSnapshot, NodeCronStatus
from leader.records.table import ReplicatedRecordTable
from tests.support.fake_job_history import InMemoryRecords, no_crontabs

NOW_MS = 1_800_000_000_000
OLD = GuardedCrontabLine("php-aaaaaaaaaa", file="/etc/cron.d/app")
NEW, NEWEST = replace(OLD, job="php-bbbbbbbbbb"), replace(OLD, job="php-cccccccccc")
DISABLE = JobDisableRecord(NOW_MS - 1000, None, "harmful", "root", "a")
FINGERPRINT, TASK_FINGERPRINT = line_fingerprints(CrontabInventory((OLD,)))[OLD.job_key]


class Node(InMemoryRecords):
    """Node a and its records. The test changes the crontabs and the time, and runs each periodic check."""

    def __init__(self) -> None:
        super().__init__()
        self.now_ns, self.syncs, self.can_sync, self.sync_problem = 0, 0, True, ""
        self.lines = ReplicatedRecordTable(DISABLED_LINE_SCHEMA)
        self.crontabs = {}
        self.history = JobHistoryStore(self, no_crontabs())
        cluster = SimpleNamespace(inventories=lambda: self.crontabs, alive=lambda: set(self.crontabs))
        self.carry_over = DisableCarryOver("a", self.history, self, cluster)

    def table(self, schema):
        return self.lines if schema is DISABLED_LINE_SCHEMA else ReplicatedRecordTable(schema)

    def request_sync(self) -> None:
        self.syncs += 1

    async def wait_replicated(self, _timeout_s: float) -> bool:
        return self.can_sync

    def deploy(self, *lines: GuardedCrontabLine, node: str = "a") -> None:
        """Replace a node's crontab."""
        self.crontabs[node] = NodeCronSnapshot(node, inventory=CrontabInventory(lines))

    def disable(self, line: GuardedCrontabLine, disable: JobDisableRecord | None = DISABLE) -> None:
        """Disable a line's job, or enable it with None."""
        self.history.disabled_jobs.put(line.job_key, disable, NOW_MS)

    def disable_of(self, line: GuardedCrontabLine) -> JobDisableRecord | None:
        """Return the disable that applies to a line's job."""
        return self.history.disable_of(line.job_key, NOW_MS)

    def stored_line(self, line: GuardedCrontabLine = OLD) -> DisabledLine | None:
        """Return the shared record of a line."""
        return self.lines.get(record_key(line.job_key))

    async def check(self, after_ns: int = 0) -> None:
        """Let time pass, and run one round of the periodic task."""
        self.now_ns += after_ns
        rounds = [True]

        async def poll(_interval_ns: int, is_due) -> None:
            if not (rounds and rounds.pop() and is_due()):
                raise StopAsyncIteration

        with suppress(StopAsyncIteration):
            await self.carry_over.run(SimpleNamespace(poll=poll), 0)


@pytest.fixture
async def node(monkeypatch) -> Node:
    """Provide a node that has the line `OLD`. Its job has just been disabled."""
    node = Node()
    monkeypatch.setattr(clock, "now_ns", lambda: node.now_ns)
    monkeypatch.setattr(clock, "wall_ms", lambda: NOW_MS)
    node.deploy(OLD)
    node.disable(OLD)
    return node


async def test_disable_follows_two_edits_in_a_row(node, caplog):
    """Each copy is recorded at once, and costs one sync. An unchanged crontab costs none."""
    caplog.set_level("INFO", "leader")
    await node.check()
    assert (node.stored_line(), node.syncs) == ((DISABLE.since_ms, FINGERPRINT, TASK_FINGERPRINT), 0)
    assert not node.carry_over.is_pending(OLD.job_key, 0)
    for line in (NEW, NEWEST):
        node.deploy(line)
        assert node.carry_over.is_pending(line.job_key, 10**18)
        await node.check()
        assert (node.disable_of(line), node.stored_line(line)) == (DISABLE, node.stored_line())
    await node.check()
    assert node.syncs == 2
    assert node.carry_over.copies_of(NEW.job_key) == [OLD.job_key, NEWEST.job_key]
    assert [record.fields["job"] for record in caplog.records] == [NEW.job, NEWEST.job]


async def test_disable_that_0_10_has_recorded_follows_a_deploy_that_comes_with_the_upgrade(node):
    """No agent of this release has seen the old line."""
    node.lines.put(record_key(OLD.job_key), DisabledLine(DISABLE.since_ms, FINGERPRINT))
    node.deploy(replace(NEW, label="cron.php-aaaa"))
    await node.check()
    assert node.disable_of(NEW) == DISABLE


async def test_disable_does_not_follow_to_another_task_of_the_same_program(node):
    """The fingerprint of 0.10 is the same for both."""
    node.deploy(replace(OLD, label="purge-aaaa"))
    await node.check()
    node.deploy(replace(NEW, label="report-bbbb"))
    await node.check()
    assert node.disable_of(NEW) is None


async def test_disable_is_carried_over_while_the_sync_keeps_failing(node):
    """The new name's calls could otherwise never be decided."""
    await node.check()
    node.deploy(NEW)
    node.can_sync, node.sync_problem = False, "denied"
    await node.check()
    assert node.disable_of(NEW) == DISABLE


@pytest.mark.parametrize("fault", [{"is_first_sync_over": False}, {"has_majority": lambda: False}])
async def test_node_with_outdated_records_writes_nothing(node, fault):
    """The job may have been enabled meanwhile."""
    vars(node).update(fault)
    await node.check()
    assert (node.stored_line(), node.syncs) == (None, 0)


@pytest.mark.parametrize("own", [None, replace(DISABLE, user="alice")], ids=["enabled", "disabled"])
async def test_operators_own_change_of_the_new_name_stays(node, own):
    """The new name had a disable of its own, which is no copy of the old one's."""
    await node.check()
    node.disable(NEW, own)
    node.deploy(NEW)
    await node.check()
    assert (node.disable_of(NEW), node.carry_over.copies_of(OLD.job_key)) == (own, [])


async def test_line_that_is_still_there_has_no_replacement(node):
    """Another node has recorded a fingerprint that fits a different line of this one."""
    node.deploy(replace(OLD, user="app"), NEW)
    node.lines.put(record_key(OLD.job_key), DisabledLine(DISABLE.since_ms, FINGERPRINT))
    assert not node.carry_over.is_pending(NEW.job_key, 0)


@pytest.mark.parametrize(
    "disable",
    [
        None,
        replace(DISABLE, until_ms=NOW_MS),
        replace(DISABLE, user="root" + ALL_JOBS_MARK),
        replace(DISABLE, since_ms=NOW_MS),
    ],
    ids=["enabled", "expired", "all jobs", "disabled again after the edit"],
)
async def test_fingerprint_of_an_earlier_disable_has_no_effect(node, disable):
    """Neither a call before the scan nor one after it waits."""
    await node.check()
    node.disable(OLD, disable)
    assert not node.carry_over.is_pending(NEW.job_key, 0)
    node.deploy(NEW)
    await node.check()
    assert (node.disable_of(NEW), node.carry_over.is_pending(NEW.job_key, 0)) == (None, False)


async def test_call_waits_for_the_scan_only_for_a_limited_time(node):
    """A script may use such a name without any line."""
    await node.check()
    del node.crontabs["a"]
    limit_ns = MAX_SCAN_DELAY_MS * MILLISECOND_NS
    assert [node.carry_over.is_pending(NEW.job_key, ns) for ns in (limit_ns - 1, limit_ns)] == [True, False]


async def test_only_generated_names_of_one_program_are_copies(node):
    """One command can disable several jobs in the same millisecond."""
    others = [replace(OLD, job=job) for job in ("php-nightly", "rsync-bbbbbbbbbb")]
    for line in others:
        node.disable(line)
    assert [node.carry_over.copies_of(line.job_key) for line in (OLD, NEW, *others)] == [[]] * 4


async def test_node_writes_its_fingerprint_once_for_each_return_of_line_or_disable(node):
    """Two nodes with different crontabs must not overwrite each other forever."""
    foreign = DisabledLine(DISABLE.since_ms, "other")

    async def is_overwritten() -> bool:
        node.lines.put(record_key(OLD.job_key), foreign)
        await node.check()
        return node.stored_line() != foreign

    assert [await is_overwritten(), await is_overwritten()] == [True, False]
    node.deploy()
    node.deploy(OLD, node="b")
    assert not await is_overwritten()
    node.deploy(OLD)
    assert await is_overwritten()
    node.disable(OLD, None)
    node.disable(OLD)
    assert await is_overwritten()


async def test_removed_line_loses_its_fingerprint_after_the_timeout(node):
    """Its job stays disabled, but an unrelated line of next month inherits nothing."""
    await node.check()
    node.deploy()
    await node.check(after_ns=REMOVAL_TIMEOUT_NS)
    await node.check(after_ns=REMOVAL_TIMEOUT_NS)
    assert node.stored_line().fingerprint == FINGERPRINT
    await node.check(after_ns=1)
    node.deploy(NEW)
    await node.check()
    assert (node.disable_of(OLD), node.disable_of(NEW)) == (DISABLE, None)


async def test_job_that_never_had_a_line_gets_no_record(node):
    """A script may call a job with such a name."""
    node.deploy()
    await node.check()
    await node.check(after_ns=REMOVAL_TIMEOUT_NS + 1)
    assert node.stored_line() is None


async def test_old_name_expires_once_only_the_new_one_has_a_line(node):
    """Otherwise each deploy would add a disabled job to the lists."""
    await node.check()
    for line in (NEW, NEWEST):
        node.deploy(line)
        await node.check()
    await node.check(after_ns=REMOVAL_TIMEOUT_NS + 1)
    assert [node.disable_of(line) for line in (OLD, NEW, NEWEST)] == [None, None, DISABLE]
    assert node.carry_over.copies_of(OLD.job_key) == [NEWEST.job_key]


EMPTY = NodeCronSnapshot("a", inventory=CrontabInventory())
IGNORED_FILE = CrontabIssue("crontab-permissions", OLD.file)


@pytest.mark.parametrize(
    "crontabs",
    [
        pytest.param([], id="not registered"),
        pytest.param([NodeCronSnapshot("a")], id="not scanned"),
        pytest.param([replace(EMPTY, status=NodeCronStatus(is_stale=True))], id="changed since the scan"),
        pytest.param(
            [replace(EMPTY, inventory=CrontabInventory(ignored_files=(IGNORED_FILE,)))], id="ignored"
        ),
        pytest.param(
            [EMPTY, NodeCronSnapshot("b", inventory=CrontabInventory((OLD,)))], id="on another node"
        ),
    ],
)
async def test_line_that_may_still_exist_keeps_its_fingerprint(node, crontabs, caplog):
    """No time makes it count as removed."""
    await node.check()
    node.crontabs = {each.node: each for each in crontabs}
    await node.check()
    await node.check(after_ns=REMOVAL_TIMEOUT_NS + 1)
    assert (node.stored_line().fingerprint, caplog.records) == (FINGERPRINT, [])
