"""The order in which the planner lets the missed runs of a leader start."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.snapshot import ElectionRole
from leader.base.steps import run_at_once
from leader.jobs.catch_up.planner import NOT_LEADING, STAGE_TIMEOUT_NS, LateRunPlanner
from leader.model.gap import late_nonce_prefix
from leader.model.inventory import NOT_RELOADED, CrontabInventory, CrontabIssue
from leader.model.job_history import JobHistory
from leader.model.job_names import EXACT_NAMES
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.run_details import RunStage, RunTicket
from tests.unit.jobs.catch_up.daily_job import DAILY, TICK_MS, entry

JOBS = "dump", "upload", "cleanup"
"""They are due ten minutes apart."""
DUMP, UPLOAD = ("dump", "default"), ("upload", "default")
ALL_WAIT_FOR_DUMP = {"upload": "dump", "cleanup": "dump"}


class Leader:
    """A node that leads an hour after all `JOBS` were missed. A test changes its facts between plans."""

    def __init__(self, monkeypatch) -> None:
        self.now_ns, self.status = 10 * STAGE_TIMEOUT_NS, NodeCronStatus(cron_running=True)
        self.lines, self.runs, self.findings = {}, {}, ()
        self.term, self.others, self.roles, self.live, self.older = 7, {}, {}, {"a", "b"}, {}
        self.doubts, self.unowed, self.ticket = {}, set(), RunTicket()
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
                has_synced=True,
                for_catch_up=lambda key: JobHistory(key, self.runs[key[0]]),
                cancels_late_run=lambda *_: False,
                tickets=SimpleNamespace(get=lambda *_: self.ticket),
            ),
            owed_lines=SimpleNamespace(
                owes=lambda line, _: line.job not in self.unowed, older_candidates=lambda _: self.older
            ),
            cluster=SimpleNamespace(
                inventories=self._inventories,
                leading_term=lambda _: self.term,
                alive=lambda: self.live,
                job_names=lambda: EXACT_NAMES,
            ),
            registry=SimpleNamespace(nodes=self._registered_nodes),
            doubt=lambda run: self.doubts.get(run.key[0], ""),
        )

    def _inventories(self):
        inventory = CrontabInventory(tuple(self.lines.values()), findings=self.findings)
        return {"a": NodeCronSnapshot("a", self.status, inventory), **self.others}

    def _registered_nodes(self):
        return {name: (0, SimpleNamespace(roles={"default": role})) for name, role in self.roles.items()}

    def follow(self, *jobs: str) -> None:
        """Let node b lead, with the lines of these jobs."""
        inventory = CrontabInventory(tuple(self.lines[job] for job in jobs))
        self.term, self.roles = 0, {"b": ElectionRole.HOLDER}
        self.others = {"b": NodeCronSnapshot("b", self.status, inventory)}

    def planned(self) -> list[tuple[str, str]]:
        """Plan, and return each job of this node with the doubt about it."""
        return [(run.key[0], doubt) for run, doubt in run_at_once(self.planner.plan(["default"]))]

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


def running_dump(started_minutes_ago: int, *, is_late: bool = True):
    """Return the history of a `dump` that is running."""
    prefix = late_nonce_prefix(HOUR_MS - started_minutes_ago * MINUTE_MS) if is_late else ""
    return (entry("running", 0, f"{prefix}id"),)


@pytest.mark.parametrize(
    ("runs", "stage", "awaited"),
    [
        (running_dump(9), RunTicket().stage, ALL_WAIT_FOR_DUMP),
        (running_dump(10), RunTicket().stage, {"cleanup": "dump"}),
        (running_dump(20), RunTicket().stage, {"cleanup": "upload"}),
        (running_dump(9), RunStage.AWAITING_PARENTS, {"cleanup": "upload"}),
        (running_dump(0, is_late=False), RunTicket().stage, {"cleanup": "upload"}),
    ],
)
def test_running_late_run_gets_the_head_start_of_its_schedule(leader, runs, stage, awaited):
    """That is ten minutes before `upload`, and twenty before `cleanup`."""
    leader.runs["dump"], leader.ticket = runs, RunTicket(stage=stage)
    assert leader.awaited() == awaited


def test_wait_for_a_running_run_does_not_time_out(leader):
    """It is making progress, and the reason says so."""
    leader.runs["dump"] = running_dump(1)
    leader.awaited()
    assert leader.awaited(2 * STAGE_TIMEOUT_NS) == ALL_WAIT_FOR_DUMP
    assert leader.planner.order_obstacle(UPLOAD) == "dump was due before it, and is running"


@pytest.mark.parametrize("is_recorded", [True, False])
def test_unowed_run_delays_no_other(leader, is_recorded):
    """It will never start."""
    leader.unowed = {"dump"}
    if not is_recorded:
        leader.runs["dump"] = ()
    assert leader.awaited() == {"cleanup": "upload"}
    assert (
        leader.planner.order_obstacle(("cleanup", "default")) == "upload was due before it, and starts first"
    )


@pytest.mark.parametrize("progress", ["recorded", "doubt ended", "launcher called"])
def test_timeout_restarts_when_the_earlier_run_makes_progress(leader, progress):
    """Each stage has the whole timeout."""
    miss = leader.runs["dump"]
    if progress == "recorded":
        leader.runs["dump"] = ()
    elif progress == "doubt ended":
        leader.doubts["dump"] = "b may have started it"
    leader.awaited()
    leader.runs["dump"], leader.doubts = miss, {}
    if progress == "launcher called":
        leader.planner.on_late_call(DUMP, TICK_MS)
    assert leader.awaited(STAGE_TIMEOUT_NS + 1) == ALL_WAIT_FOR_DUMP


@pytest.mark.parametrize(
    ("status", "awaited"),
    [
        (NodeCronStatus(is_stale=True), {"cleanup": "upload"}),
        (NodeCronStatus(cron_running=False), ALL_WAIT_FOR_DUMP),
    ],
    ids=["scan", "cron stopped"],
)
def test_timeout_restarts_after_a_stop_of_cron_but_not_after_a_scan(leader, status, awaited):
    """Frequent scans must not keep a refused run from timing out."""
    leader.awaited()
    healthy, leader.status = leader.status, status
    leader.awaited()
    leader.status = healthy
    assert leader.awaited(STAGE_TIMEOUT_NS + 1) == awaited


def test_plan_lists_runs_in_due_order_with_their_doubts(leader):
    """The names would give another order."""
    leader.doubts["upload"] = "b may have started it"
    assert leader.planned() == [("dump", ""), ("upload", "b may have started it"), ("cleanup", "")]


def test_follower_orders_the_runs_by_the_leaders_lines(leader):
    """Its forecast must agree with that of the leader, which has no `dump`."""
    leader.follow("upload", "cleanup")
    assert leader.awaited() == {"cleanup": "upload"}
    assert leader.planned()[0] == ("dump", NOT_LEADING)
    assert [leader.planner.forecast((job, "default")).reason for job in JOBS] == [
        "b has no line for it that was due at that time",
        "",
        "upload was due before it, and starts first",
    ]


@pytest.mark.parametrize(
    ("fact", "value"),
    [("live", {"a"}), ("roles", {"b": None}), ("roles", {"a": ElectionRole.HOLDER})],
    ids=["dead holder", "no holder", "own outdated entry"],
)
def test_follower_orders_nothing_without_a_live_leader(leader, fact, value):
    """The registry keeps a node's last role."""
    leader.follow(*JOBS)
    setattr(leader, fact, value)
    assert (leader.awaited(), leader.planner.forecast(DUMP).reason) == ({}, "no node leads")


def test_forecast_blames_the_launcher_once_a_ready_run_has_timed_out(leader):
    """The launcher may have refused it, which only its mail shows."""
    leader.awaited()
    assert leader.planner.forecast(DUMP).outcome == "starts"
    leader.awaited(STAGE_TIMEOUT_NS + 1)
    assert leader.planner.forecast(DUMP).reason == "the launcher on a has not started it: see its cron mail"


@pytest.mark.parametrize(
    ("fact", "value", "reason"),
    [
        (
            "findings",
            (CrontabIssue(NOT_RELOADED, "/etc/localtime"),),
            "cron on a may not have reloaded /etc/l",
        ),
        (
            "older",
            {"b": 0, "dead": 0},
            "late starts need every candidate upgraded, and b runs an older version",
        ),
        ("older", {"dead": 0}, "its line is new or changed"),
    ],
)
def test_forecast_says_why_a_run_is_not_owed(leader, fact, value, reason):
    """Each cause has another remedy."""
    leader.unowed = {"dump"}
    setattr(leader, fact, value)
    assert leader.planner.forecast(DUMP).reason.startswith(reason)


def test_no_forecast_without_a_miss_or_a_catch_up_line(leader):
    """A node that has published no inventory is skipped."""
    leader.others = {"b": NodeCronSnapshot("b")}
    leader.runs["dump"] = (entry("done", 0),)
    leader.lines["upload"] = replace(leader.lines["upload"], catch_up_ms=0)
    assert (leader.planner.forecast(DUMP), leader.planner.forecast(UPLOAD)) == (None, None)


def test_line_that_is_not_wholly_guarded_is_not_planned(leader):
    """Its unguarded part would run even if the claim is refused."""
    leader.lines["dump"] = replace(leader.lines["dump"], can_start_late=False)
    assert leader.planned() == [("upload", ""), ("cleanup", "")]


def test_scan_hides_all_runs(leader):
    """Their lines may have just been removed."""
    leader.status = NodeCronStatus(is_stale=True)
    assert leader.planned() == []


def test_run_is_owed_if_the_line_of_any_node_was_due_and_is_owed(leader):
    """Node b runs `dump` at the time of `upload`."""
    other_time = replace(leader.lines["upload"], job="dump")
    leader.others = {"b": NodeCronSnapshot("b", leader.status, CrontabInventory((other_time,)))}
    assert leader.planner.is_owed_by_any_line(DUMP)
    del leader.lines["dump"]
    leader.runs["upload"] = (entry("done", 0),)
    assert not any(map(leader.planner.is_owed_by_any_line, (DUMP, UPLOAD)))


def test_order_follows_the_schedules_and_not_the_positions_in_the_file(leader):
    """The file lists `upload` first, so its unrecorded miss is found before that of `dump`."""
    leader.lines = dict(reversed(leader.lines.items()))
    leader.lines["report"] = replace(leader.lines["upload"], job="report")
    leader.runs |= {"report": leader.runs["upload"], "upload": (), "dump": ()}
    leader.awaited()
    assert leader.planner.order_obstacle(("report", "default")).startswith("dump was due before it")


def test_miss_at_a_time_that_no_line_has_is_forecast_with_its_own_time(leader):
    """The schedule has been edited since."""
    leader.runs["dump"] = (entry("missed", 5 * MINUTE_MS),)
    forecast = leader.planner.forecast(DUMP)
    assert (forecast.tick_ms, forecast.outcome) == (TICK_MS + 5 * MINUTE_MS, "stays-missed")


def test_follower_plans_nothing_before_its_first_scan(leader):
    """Its snapshot has no inventory."""
    leader.follow(*JOBS)
    leader.others["a"] = NodeCronSnapshot("a")
    assert leader.planned() == []
