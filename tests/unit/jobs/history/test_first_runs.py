"""Which jobs lack a run only because they have not been due yet."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS, HOUR_MS
from leader.base.steps import run_at_once
from leader.jobs.history.first_runs import jobs_not_due_yet
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule

MIDNIGHT_MS = 20_000 * DAY_MS
BACKUP = GuardedCrontabLine("backup", schedule=Schedule("0 2 * * *", minutes=1, hours=1 << 2))
HOURLY = replace(BACKUP, schedule=Schedule("0 * * * *", minutes=1))
WAITING = {"default": ["backup"]}


def node(*lines: GuardedCrontabLine, hour: int = 10, name: str = "a", digest: str = "") -> NodeCronSnapshot:
    """Return a node that got these lines at an hour of today."""
    return NodeCronSnapshot(
        name, NodeCronStatus(digest, MIDNIGHT_MS + hour * HOUR_MS), CrontabInventory(lines)
    )


def at_noon(nodes, recorded=(), only=""):
    """Return the jobs that are not due yet at noon."""
    return run_at_once(jobs_not_due_yet(nodes, recorded, MIDNIGHT_MS + 12 * HOUR_MS, only))


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        pytest.param([node(BACKUP)], WAITING, id="added after its time"),
        pytest.param([node(BACKUP), NodeCronSnapshot("b")], WAITING, id="beside an unscanned node"),
        pytest.param([node(BACKUP, hour=1)], {}, id="added before its time"),
        pytest.param([node(HOURLY, BACKUP)], {}, id="second line was due"),
        pytest.param([node(replace(BACKUP, guard=CronGuardCommand.IS_LEADER))], {}, id="only asks"),
        pytest.param([node(replace(BACKUP, schedule=Schedule("@reboot", minutes=0)))], {}, id="no times"),
        pytest.param([node(HOURLY, name="b"), node(BACKUP, hour=3)], {}, id="due on a node without digest"),
        pytest.param(
            [node(BACKUP, hour=1, digest="x"), node(BACKUP, name="b", digest="x")], {}, id="due on older node"
        ),
    ],
)
def test_job_is_not_due_yet_only_if_none_of_its_lines_was_due(nodes, expected):
    """The backup is due at 02:00."""
    assert at_noon(nodes) == expected


def test_jobs_without_history_are_listed_by_election():
    """A name selects that job in all elections."""
    nodes = [node(replace(BACKUP, job="dump"), BACKUP, replace(BACKUP, election="db"))]
    assert at_noon(nodes) == {"db": ["backup"], "default": ["backup", "dump"]}
    assert at_noon(nodes, recorded=[("backup", "db")], only="backup") == WAITING
