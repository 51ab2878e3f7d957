"""Which edits of a crontab keep the fingerprint of a job with a generated name, and so its disable."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.jobs.history.disable_carry_over import DISABLED_LINE_SCHEMA, DisableCarryOver, line_fingerprints
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.job_status import JobDisableRecord
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import Schedule
from tests.support.fake_job_history import InMemoryRecords, history_in_memory

OLD = GuardedCrontabLine("php-aaaaaaaaaa", file="/etc/cron.d/app", number=2)
NEW = replace(OLD, job="php-bbbbbbbbbb", number=5)
SIMILAR, EDITED_SIMILAR = replace(OLD, job="php-cccccccccc"), replace(OLD, job="php-dddddddddd")
UNRELATED = replace(OLD, job="rsync-eeeeeeeeee")


def replacements(before: list[GuardedCrontabLine], after: list[GuardedCrontabLine]) -> list[str]:
    """Return the jobs that have the fingerprint of `OLD` after an edit."""
    old = line_fingerprints(CrontabInventory(tuple(before)))[OLD.job_key]
    return [
        job for (job, _), each in line_fingerprints(CrontabInventory(tuple(after))).items() if each == old
    ]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([OLD], [NEW]),
        ([OLD], [UNRELATED, NEW]),
        ([OLD, SIMILAR], [SIMILAR, NEW]),
        ([OLD], [replace(NEW, guard=CronGuardCommand.IS_LEADER, is_claiming=True)]),
    ],
)
def test_edited_command_keeps_the_fingerprint(before, after) -> None:
    """The line may move within its file, or get another guard."""
    assert replacements(before, after) == [NEW.job]


@pytest.mark.parametrize(
    "change",
    [
        {"file": "/etc/cron.d/other"},
        {"user": "app"},
        {"schedule": Schedule("0 * * * *", minutes=1)},
        {"job": "python-bbbbbbbbbb"},
        {"election": "reports"},
        {"command_digest": 7},
        {"guard": CronGuardCommand.IS_LEADER},
    ],
    ids=["file", "user", "schedule", "program", "election", "named", "only asks"],
)
def test_line_that_differs_in_more_than_its_arguments_is_no_replacement(change) -> None:
    """A chosen name may look generated."""
    assert replacements([OLD], [replace(NEW, **change)]) == []


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([OLD, SIMILAR], [SIMILAR]),
        ([OLD, SIMILAR], [EDITED_SIMILAR]),
        ([OLD, SIMILAR], [NEW, EDITED_SIMILAR]),
        ([OLD], [NEW, SIMILAR]),
    ],
)
def test_ambiguous_edit_has_no_replacement(before, after) -> None:
    """A wrong guess would stop another job."""
    assert replacements(before, after) == []


def test_stored_fingerprint_matches_the_same_lines() -> None:
    """The algorithm is a stored format. A newer release may append fields to the record."""
    stored = DISABLED_LINE_SCHEMA.decode([1_768_355_770_000, "10cae0760486d373577a063b0718c332c", "unknown"])
    assert line_fingerprints(CrontabInventory((NEW, SIMILAR)))[NEW.job_key] == stored.fingerprint


@pytest.mark.parametrize("can_sync", [True, False])
async def test_disable_is_carried_over_only_after_a_sync(can_sync) -> None:
    """The node may have missed an enable. Until then, the new name's calls wait."""
    history, records, syncs = history_in_memory(), InMemoryRecords(), asyncio.Queue()

    async def wait_replicated(_timeout_s: float) -> bool:
        syncs.put_nowait(None)
        return can_sync

    records.wait_replicated, records.sync_problem = wait_replicated, ""
    nodes = {"a": NodeCronSnapshot("a", inventory=CrontabInventory((OLD,)))}
    cluster = SimpleNamespace(inventories=lambda: nodes, alive=nodes.keys)
    carry_over = DisableCarryOver("a", history, records, cluster)
    disable = JobDisableRecord(clock.wall_ms(), None, "harmful", "root", "a")
    history.disabled_jobs.put(OLD.job_key, disable, clock.wall_ms())
    carry_over.record_line(OLD.job_key)
    nodes["a"] = NodeCronSnapshot("a", inventory=CrontabInventory((NEW,)))
    task = asyncio.create_task(carry_over.run(RedisHeartbeatSchedule(0, MILLISECOND_NS), MILLISECOND_NS))
    await syncs.get()
    task.cancel()
    assert history.disable_of(NEW.job_key, clock.wall_ms()) == (disable if can_sync else None)
    assert carry_over.is_pending(NEW.job_key, 0) is not can_sync
    assert carry_over.copies_of(OLD.job_key) == [NEW.job_key] * can_sync


@pytest.mark.parametrize(("job", "waits"), [(NEW.job, True), ("php-nightly", False), (UNRELATED.job, False)])
def test_unscanned_call_waits_only_if_it_may_be_the_edited_job(job, waits) -> None:
    """It may be that if its name is generated, and has the disabled job's program."""
    history = history_in_memory()
    nodes = {"a": NodeCronSnapshot("a", inventory=CrontabInventory((OLD,)))}
    cluster = SimpleNamespace(inventories=lambda: nodes, alive=nodes.keys)
    carry_over = DisableCarryOver("a", history, InMemoryRecords(), cluster)
    disable = JobDisableRecord(clock.wall_ms(), None, "harmful", "root", "a")
    history.disabled_jobs.put(OLD.job_key, disable, clock.wall_ms())
    carry_over.record_line(OLD.job_key)
    assert carry_over.is_pending((job, OLD.election), 0) is waits
