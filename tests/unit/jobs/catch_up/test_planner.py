"""The order in which the planner lets the missed runs of a leader start."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.catch_up.planner import STAGE_TIMEOUT_NS, LateRunPlanner
from leader.membership.registry import NodeRegistry
from leader.model.inventory import CrontabInventory
from leader.model.job_history import JobHistory
from leader.model.job_names import EXACT_NAMES
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from tests.unit.jobs.catch_up.test_late_run_selection import DAILY, TICK_MS, entry

JOBS = "dump", "upload", "cleanup"
"""They are due ten minutes apart."""


class Leader:
    """A node that leads an hour after all `JOBS` were missed. A test changes its facts between plans."""

    def __init__(self, monkeypatch) -> None:
        self.now_ns, self.status = 0, NodeCronStatus(cron_running=True)
        self.lines, self.runs = {}, {}
        first_minute = TICK_MS // MINUTE_MS % 60
        for position, job in enumerate(JOBS):
            schedule = replace(DAILY.schedule, minutes=1 << first_minute + 10 * position)
            self.lines[job] = replace(
                DAILY, job=job, schedule=schedule, can_start_late=True, has_launcher=True
            )
            self.runs[job] = (entry("missed", position * 10 * MINUTE_MS),)
        monkeypatch.setattr(clock, "wall_ms", lambda: TICK_MS + HOUR_MS)
        monkeypatch.setattr(clock, "now_ns", lambda: self.now_ns)
        self.planner = LateRunPlanner(
            "a",
            history=SimpleNamespace(
                for_catch_up=lambda key: JobHistory(key, self.runs[key[0]]), cancels_late_run=lambda *_: False
            ),
            owed_lines=SimpleNamespace(owes=lambda *_: True),
            cluster=SimpleNamespace(
                inventories=self._inventories, leading_term=lambda _: 7, job_names=lambda: EXACT_NAMES
            ),
            registry=NodeRegistry(),
            doubt=lambda _: "",
        )

    def _inventories(self):
        return {"a": NodeCronSnapshot("a", self.status, CrontabInventory(lines=tuple(self.lines.values())))}

    def awaited(self, after_ns: int = 0) -> dict[str, str]:
        """Let time pass, plan, and return the job for which each waiting job waits."""
        self.now_ns += after_ns
        run_at_once(self.planner.plan(["default"]))
        obstacles = {job: self.planner.order_obstacle((job, "default")) for job in JOBS}
        return {job: obstacle.split()[0] for job, obstacle in obstacles.items() if obstacle}


@pytest.fixture
def leader(monkeypatch):
    """Provide the leader."""
    return Leader(monkeypatch)


@pytest.mark.parametrize("is_recorded", [True, False])
def test_runs_wait_for_an_earlier_miss_until_it_times_out(leader, is_recorded):
    """The time that `upload` has waited does not count towards its own timeout."""
    if not is_recorded:
        leader.runs["dump"] = ()
    assert leader.awaited() == {"upload": "dump", "cleanup": "dump"}
    assert leader.awaited(STAGE_TIMEOUT_NS) == {"upload": "dump", "cleanup": "dump"}
    assert leader.awaited(1) == {"cleanup": "upload"}
    assert leader.awaited(STAGE_TIMEOUT_NS + 1) == {}


def test_no_wait_times_out_while_cron_is_down(leader):
    """Otherwise all runs would start together once it is back."""
    leader.awaited()
    leader.status = NodeCronStatus(cron_running=False)
    assert leader.awaited(2 * STAGE_TIMEOUT_NS) == {"upload": "dump", "cleanup": "dump"}
    leader.status = NodeCronStatus(cron_running=True)
    assert leader.awaited() == {"upload": "dump", "cleanup": "dump"}


@pytest.mark.parametrize("change", [{"file": "/etc/cron.d/other"}, {"can_start_late": False}], ids=str)
def test_unrecorded_miss_delays_only_if_it_can_start_late_from_the_same_file(leader, change, caplog):
    """Crontabs are independent of each other."""
    leader.runs["dump"], leader.lines["dump"] = (), replace(leader.lines["dump"], **change)
    assert leader.awaited() == {"cleanup": "upload"}
    assert not caplog.records
