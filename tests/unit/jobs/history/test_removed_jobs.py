"""When the cluster records that a job has left all crontabs, and when it forgets that."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.steps import run_at_once
from leader.jobs.history.removed_jobs import REMOVAL_SCHEMA, RemovedJobs
from leader.model.cluster_state import ClusterState
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.node_cron import NodeCronSnapshot
from leader.records.table import ReplicatedRecordTable

LINE = GuardedCrontabLine("backup")
KEY = LINE.job_key
WITH_LINE, EMPTY, UNSCANNED = CrontabInventory((LINE,)), CrontabInventory(), None


def update(removed, nodes, *, key=KEY, was_in_crontab=True, tolerates=0, is_synced=True):
    """Show node a one job's history, and the inventories of these nodes."""
    run = JobHistoryEntry("n", "done", "a", 1, 5, 5, gap_ms=0, in_crontab=was_in_crontab)
    state = ClusterState(
        SimpleNamespace(node="a", tolerates=tolerates),
        now_ms=0,
        alive=nodes.keys(),
        jobs={key: JobHistory(key, (run,))},
        inventories={node: NodeCronSnapshot(node, inventory=it) for node, it in nodes.items()},
        is_synced=is_synced,
    )
    run_at_once(removed.update(state))


@pytest.fixture
def removed():
    """Return an empty set of removed jobs."""
    return RemovedJobs(ReplicatedRecordTable(REMOVAL_SCHEMA))


@pytest.mark.parametrize(
    ("other", "fields", "recorded"),
    [
        pytest.param(EMPTY, {}, [KEY], id="in no crontab"),
        pytest.param(WITH_LINE, {}, [], id="on another node"),
        pytest.param(UNSCANNED, {}, [], id="scan pending"),
        pytest.param(EMPTY, {"was_in_crontab": False}, [], id="started outside cron"),
        pytest.param(EMPTY, {"is_synced": False}, [], id="just started"),
        pytest.param(EMPTY, {"tolerates": -1}, [], id="cut off"),
    ],
)
def test_removal_is_recorded_only_if_all_crontabs_are_known(removed, other, fields, recorded):
    """A false removal would end the job's alerts."""
    update(removed, {"a": EMPTY, "b": other}, **fields)
    assert (removed.recorded_keys(), KEY in removed) == (recorded, bool(recorded))


@pytest.mark.parametrize(
    ("nodes", "has_returned"),
    [
        ({"a": WITH_LINE, "b": UNSCANNED}, True),
        ({"a": EMPTY, "b": WITH_LINE}, True),
        ({"a": EMPTY, "b": WITH_LINE, "c": UNSCANNED}, False),
        ({"b": WITH_LINE, "c": UNSCANNED}, False),
        ({"a": UNSCANNED}, False),
    ],
)
def test_job_returns_with_an_own_line_or_once_all_crontabs_are_known(removed, nodes, has_returned):
    """Another node's line may predate the removal."""
    update(removed, {"a": EMPTY})
    update(removed, nodes)
    assert (KEY not in removed) == (removed.named_removal_ms(KEY) is None) == has_returned


@pytest.mark.parametrize("kind", ["ignored_lines", "unguarded_lines"])
def test_job_in_a_broken_file_is_not_removed(removed, kind):
    """Its line is back, although it starts no guarded run."""
    update(removed, {"a": EMPTY})
    update(removed, {"a": CrontabInventory(**{kind: (LINE,)})})
    assert KEY not in removed


@pytest.mark.usefixtures("virtual_clock")
@pytest.mark.parametrize(
    ("fields", "label"),
    [
        ({"job": "backup"}, None),
        ({"job": "db-statistics", "is_named": True}, None),
        ({"job": "php-nll2inxmz5", "label": "cron.php-nll2"}, "cron.php-nll2"),
        ({"job": "php-nll2inxmz5"}, ""),
    ],
)
async def test_removal_remembers_whether_the_name_was_generated(removed, fields, label):
    """A generated name keeps its label, and only a chosen one gets a reminder. Later scans change neither."""
    line = replace(LINE, **fields)
    for inventory in (CrontabInventory((line,)), EMPTY, EMPTY):
        update(removed, {"a": inventory}, key=line.job_key)
    expected = ([], clock.wall_ms()) if label is None else ([(line.job, label)], None)
    assert (removed.generated_names([line.job_key]), removed.named_removal_ms(line.job_key)) == expected
