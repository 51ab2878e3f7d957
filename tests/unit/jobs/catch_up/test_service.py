"""What the agent requires before a late start, and what it tells the launcher and the other nodes."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS, SECOND_NS
from leader.base.paths import CATCH_UP_SUFFIX
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.steps import run_at_once
from leader.config.load import from_document
from leader.jobs.catch_up import service
from leader.jobs.catch_up.evidence import DataEpoch, StartRecord, StartReport
from leader.jobs.catch_up.planner import NO_MAJORITY, NOT_LEADING, STAGE_TIMEOUT_NS
from leader.jobs.catch_up.service import (
    HOLD_MARGIN_MS,
    MAX_ABSENT_REPORTS,
    NOT_MISSED,
    RERUN_SILENCE_NS,
    SYSTEMD_STOP_TIMEOUT_MS,
    TOO_EARLY,
    CatchUpService,
)
from leader.jobs.catch_up.start_reports import MAX_REPORT_CHARS, START_REPORT_SCHEMA
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_names import EXACT_NAMES
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.run_details import RunStage, RunTicket
from leader.model.runs import RunState
from leader.model.schedule import Schedule
from tests.support.fake_job_history import InMemoryRecords

KEY, TICK_MS = ("backup", "default"), 20_000 * DAY_MS
LINE = GuardedCrontabLine(
    "backup", schedule=Schedule("0 0 * * *", 1, 1), catch_up_ms=2 * HOUR_MS, can_start_late=True
)
TERM = 7
CLOCK_DOUBT = "a clock was changed within three hours, so cron may make up for the run itself"


class Node(InMemoryRecords):
    """Leader a with three servers, an hour after the backup was missed. It is also the service's cluster."""

    def __init__(self, directory, monkeypatch):
        super().__init__()
        servers = [f"redis://{host}" for host in ("r1", "r2", "r3")]
        config = from_document({"cluster": "prod", "quorum": {"instances": servers}}, "leader.toml", node="a")
        names = [server.name for server in config.quorum.instances]
        self.epochs = {name: DataEpoch(f"old{number}", 0) for number, name in enumerate(names)}
        self.answering, self.refreshed = set(names), set(names)
        self.term, self.is_replicated, self.is_connected, self.is_owed = TERM, True, True, True
        self.live, self.exited, self.priorities = {"a"}, set(), {"a": 100}
        self.lines, self.status, self.other_status = (LINE,), NodeCronStatus(), NodeCronStatus()
        self.run, self.ticket = JobHistoryEntry("n", RunState.MISSED, "b", 1, TICK_MS, TICK_MS), RunTicket()
        self.claiming, self.silent_ns, self.steps = set(), 0, []
        self.missed_ms = {"backup": TICK_MS}
        self.signal_file = directory / f"socket{CATCH_UP_SUFFIX}"
        self.starts = SimpleNamespace(record=StartRecord({KEY: TICK_MS - DAY_MS}), save=self._save)
        self.reports = self.table(START_REPORT_SCHEMA)
        monkeypatch.setattr(service, "read_data_epoch", self._read_epoch)
        self.service = CatchUpService(
            config,
            directory / "socket",
            instances=config.quorum.instances,
            owed_lines=SimpleNamespace(
                owes=lambda *_: self.is_owed,
                older_candidates=lambda _: {},
                update=lambda: self.steps.append("erase"),
            ),
            starts=self.starts,
            reports=self.reports,
            records=self,
            history=SimpleNamespace(
                for_catch_up=self._history,
                repeatable_run=lambda _key: self.run if self.run.state == RunState.INTERRUPTED else None,
                cancels_late_run=lambda *_: False,
                tickets=SimpleNamespace(get=lambda *_: self.ticket),
            ),
            jobs=SimpleNamespace(
                is_claiming=self.claiming.__contains__,
                runs=SimpleNamespace(refresh=self._refresh, silent_for_ns=lambda _node: self.silent_ns),
            ),
            cluster=self,
            registry=self,
        )

    async def check(self, tick_ms=TICK_MS):
        """Return the answer to a late call."""
        return await self.service.check_late_run(
            JobClaimRequest("backup", "n", "a", "default", tick_ms, 0, 0)
        )

    async def serve(self, seconds=11):
        """Run the service for a while. It updates everything every ten seconds."""
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.service.run(RedisHeartbeatSchedule(clock.now_ns(), 10 * SECOND_NS))

    def lose_data(self):
        self.epochs = {name: DataEpoch(f"new{name[1]}", TICK_MS + MINUTE_MS) for name in self.epochs}

    def _history(self, key):
        return JobHistory(key, (self.run._replace(state=RunState.MISSED, tick_ms=self.missed_ms[key[0]]),))

    async def _read_epoch(self, server, *_):
        self.steps.append("epoch")
        return self.epochs.get(server.name)

    async def _refresh(self, _job):
        self.steps.append("runs")
        return self.refreshed

    async def _save(self):
        self.saved = self.starts.record

    def request_sync(self):
        self.steps.append("sync")

    async def wait_replicated(self, _timeout_s):
        return self.is_replicated

    def has_majority(self):
        return self.is_connected

    def inventories(self):
        own = NodeCronSnapshot("a", self.status, CrontabInventory(self.lines))
        return {"a": own, "b": NodeCronSnapshot("b", self.other_status)}

    def nodes(self):
        return {
            node: (0, SimpleNamespace(priorities={"default": priority}, roles={}))
            for node, priority in self.priorities.items()
        }

    def leading_term(self, _election):
        return self.term

    def responding(self):
        return self.answering

    def alive(self):
        return self.live

    recently_seen = alive

    def has_announced_exit(self, node):
        return node in self.exited

    def job_names(self):
        return EXACT_NAMES


@pytest.fixture
async def node(virtual_clock, tmp_path, monkeypatch):
    """Provide the leader."""
    virtual_clock.wall_step_ms = TICK_MS + HOUR_MS - clock.wall_ms()
    return Node(tmp_path, monkeypatch)


def obstacles(node):
    """Return the obstacle of each missed run, as the launcher sees it."""
    return [run.obstacle for run in run_at_once(node.service.missed_runs())]


async def test_late_call_gets_the_term_after_reading_the_runs_and_then_the_epochs(node):
    """In this order, the epochs reveal a loss that happened before the runs were read (rule R11)."""
    assert await node.check() == TERM
    assert node.steps == ["sync", "runs", "epoch", "epoch", "epoch", "erase"]


@pytest.mark.parametrize(
    ("fact", "value", "reason"),
    [
        ("term", 0, NOT_LEADING),
        ("is_replicated", False, NO_MAJORITY),
        ("has_synced", False, NO_MAJORITY),
        ("answering", {"r1:6379/0"}, NO_MAJORITY),
        ("refreshed", {"r1:6379/0"}, NO_MAJORITY),
        ("epochs", {}, NO_MAJORITY),
        ("status", NodeCronStatus(is_stale=True), "this node's crontabs have not been scanned"),
        ("other_status", NodeCronStatus(clock_stepped_ms=TICK_MS), CLOCK_DOUBT),
    ],
)
async def test_late_call_waits_30_seconds_for_an_obstacle_to_end(node, virtual_clock, fact, value, reason):
    """The launcher tries each run only once."""
    healthy = getattr(node, fact)
    setattr(node, fact, value)
    assert (await node.check(), virtual_clock.elapsed_ns) == (reason, 30 * SECOND_NS)
    asyncio.get_running_loop().call_later(4.5, setattr, node, fact, healthy)
    assert (await node.check(), virtual_clock.elapsed_ns) == (TERM, 35 * SECOND_NS)


async def test_bare_majority_of_servers_suffices(node):
    """One of three is down."""
    node.answering.remove("r3:6379/0")
    assert await node.check() == TERM


async def test_call_for_another_or_an_unowed_run_is_refused_at_once(node, virtual_clock):
    """Waiting would change nothing."""
    assert await node.check(TICK_MS - DAY_MS) == NOT_MISSED
    node.is_owed = False
    assert (await node.check(), virtual_clock.elapsed_ns) == (NOT_MISSED, 0)


@pytest.mark.parametrize(("late_ms", "obstacle"), [(MINUTE_MS - 1, TOO_EARLY), (MINUTE_MS, "")])
async def test_run_starts_a_minute_after_its_time_at_the_earliest(node, virtual_clock, late_ms, obstacle):
    """Its scheduled call may still be waiting."""
    await node.serve()
    virtual_clock.wall_step_ms += TICK_MS + late_ms - clock.wall_ms()
    assert obstacles(node) == [obstacle]


async def test_after_a_loss_of_data_every_candidate_must_report(node):
    """The reason names the nodes, and those of them that are absent."""
    node.lose_data()
    node.starts.record = replace(node.starts.record, candidates={("default", "b"): None})
    assert ", and b may have started it, so b must come back first; to start" in await node.check()
    node.live.add("b")
    assert ", and b may have started it; to start it anyway, use leader job run backup" in await node.check()
    node.reports.put("b", StartReport(frozenset({"new1", "new2"}), {KEY: 0}))
    assert await node.check() == TERM
    node.claiming.add(KEY)
    assert ", and a may have started it;" in await node.check()


RUNNING, ENDED = "it may still be running on b", RunTicket(has_ended=True)


@pytest.mark.parametrize(
    ("ticket", "silent_ns", "has_exited", "obstacle"),
    [
        (ENDED, 0, False, ""),
        (RunTicket(), RERUN_SILENCE_NS - 1, False, RUNNING),
        (RunTicket(stage=RunStage.QUEUED), 0, False, "it may still start on b"),
        (RunTicket(), RERUN_SILENCE_NS, False, ""),
        (RunTicket(lock="db"), RERUN_SILENCE_NS, False, RUNNING),
        (RunTicket(lock="db"), RERUN_SILENCE_NS, True, ""),
        (RunTicket(held_until_ms=2 * TICK_MS), RERUN_SILENCE_NS, True, f"{RUNNING}, whose agent was stopped"),
    ],
)
async def test_rerun_waits_while_its_first_run_may_be_alive(node, ticket, silent_ns, has_exited, obstacle):
    """The run was interrupted on node b."""
    node.run, node.ticket = node.run._replace(state=RunState.INTERRUPTED), ticket
    node.silent_ns, node.exited = silent_ns, {"b"} if has_exited else set()
    await node.serve()
    assert obstacles(node) == [obstacle]


async def test_reservation_of_a_stopped_agent_ends_shortly_before_the_deadline(node, virtual_clock):
    """Otherwise the rerun would be lost."""
    node.run, node.silent_ns = node.run._replace(state=RunState.INTERRUPTED), RERUN_SILENCE_NS
    node.ticket = RunTicket(held_until_ms=2 * TICK_MS)
    virtual_clock.wall_step_ms += HOUR_MS - HOLD_MARGIN_MS
    assert (await node.check(), virtual_clock.elapsed_ns) == (TERM, 0)


@pytest.mark.parametrize(
    ("ran_on", "code", "ended_ms_ago", "obstacle"),
    [
        ("a", 143, SYSTEMD_STOP_TIMEOUT_MS - 1, "a may be shutting down"),
        ("a", 143, SYSTEMD_STOP_TIMEOUT_MS, ""),
        ("a", 0, 0, ""),
        ("b", 143, 0, ""),
    ],
)
async def test_rerun_waits_on_a_node_that_may_be_shutting_down(node, ran_on, code, ended_ms_ago, obstacle):
    """The run is known to have ended."""
    await node.serve()
    duration_ms = clock.wall_ms() - ended_ms_ago - TICK_MS
    node.run = node.run._replace(state=RunState.INTERRUPTED, node=ran_on, code=code, duration_ms=duration_ms)
    node.ticket = ENDED
    assert obstacles(node) == [obstacle]


async def test_launcher_is_signalled_only_while_a_run_can_start(node):
    """A scan keeps the signal, or the launcher would skip a minute."""
    serving, signals = asyncio.create_task(node.serve(45)), []
    node.signal_file.touch()  # of a killed agent
    stale, fresh = NodeCronStatus(is_stale=True), NodeCronStatus()
    for wait_s, node.status, node.term in ((1, fresh, 7), (10, fresh, 7), (10, stale, 7), (10, fresh, 0)):
        await asyncio.sleep(wait_s)
        signals.append(node.signal_file.exists())
    await serving
    assert signals == [False, True, True, False]


async def test_unused_feature_asks_no_server(node):
    """Nor does anything happen before the records are loaded."""
    node.loaded.clear()
    await node.serve()
    node.loaded.set()
    node.lines, node.starts.record = (), StartRecord()
    await node.serve()
    assert not node.steps


@pytest.mark.parametrize(("term", "warnings"), [(TERM, 1), (0, 0)])
async def test_leader_logs_a_doubt_once(node, caplog, term, warnings):
    """Being a follower is no reason for a warning."""
    node.term, node.epochs = term, {}
    await node.serve(35)
    assert [record.fields["reason"] for record in caplog.records] == [NO_MAJORITY] * warnings


async def test_node_reports_only_while_it_knows_the_run_as_owed(node):
    """It may be the only one to know that a leader lacked the line (rule R12)."""
    node.is_owed = False
    await node.serve()
    assert "a" not in node.reports
    node.is_owed = True
    await node.serve()
    assert node.reports["a"].last_start_ms == {KEY: TICK_MS - DAY_MS}
    node.is_owed = False
    await node.serve()
    assert node.reports["a"] == StartReport()


@pytest.mark.parametrize(("is_connected", "emptied"), [(True, ["z"]), (False, [])])
async def test_oldest_reports_of_absent_nodes_are_emptied(node, virtual_clock, is_connected, emptied):
    """A node that is cut off cannot tell who is absent."""
    node.is_connected, node.live = is_connected, {"a", "b"}
    for name in ("b", "z", *(f"r{number}" for number in range(MAX_ABSENT_REPORTS))):
        node.reports.put(name, StartReport(frozenset({"old1"})))
        virtual_clock.elapsed_ns += SECOND_NS
    await node.serve(21)
    assert [name for name, report in node.reports.items() if not report.epochs] == emptied


@pytest.mark.parametrize(
    ("is_connected", "absent_s", "has_left"), [(True, 611, False), (True, 621, True), (False, 621, False)]
)
async def test_candidate_has_left_after_ten_minutes_of_absence(node, is_connected, absent_s, has_left):
    """A dead candidate is noted too, but no observer."""
    node.is_connected, node.is_owed, node.priorities = is_connected, False, {"a": 1, "b": 1, "observer": 0}
    await node.serve(absent_s + 10)
    left = {name: left_ms is not None for (_, name), left_ms in node.saved.candidates.items()}
    assert left == {"a": False, "b": has_left}


@pytest.mark.parametrize(("is_stale", "jobs"), [(True, [KEY]), (False, [])])
async def test_record_drops_a_job_only_after_a_reliable_scan(node, is_stale, jobs):
    """Dropping it would forget that it has not started."""
    node.lines, node.status = (), NodeCronStatus(is_stale=is_stale)
    await node.serve()
    assert list(node.saved.last_start_ms) == jobs


async def test_clock_step_is_remembered_across_a_restart(node):
    """The inventory forgets it."""
    node.status = NodeCronStatus(clock_stepped_ms=TICK_MS, any_step_ms=TICK_MS + 1)
    await node.serve()
    node.status = NodeCronStatus()
    await node.serve()
    assert (node.saved.clock_stepped_ms, await node.check()) == (TICK_MS + 1, CLOCK_DOUBT)


async def test_first_catch_up_line_is_recorded_with_the_time_of_its_discovery(node):
    """Its earlier starts were not saved."""
    node.starts.record = StartRecord()
    await node.serve()
    assert node.saved.last_start_ms == {KEY: TICK_MS + HOUR_MS + 10_000}


async def test_report_that_is_too_large_is_published_empty(node):
    """Dropping some candidates would hide a doubt, and the earlier report would be outdated."""
    await node.serve()
    node.priorities = dict.fromkeys((f"{number:064}" for number in range(MAX_REPORT_CHARS // 64)), 1)
    await node.serve()
    assert node.reports["a"] == StartReport()


async def test_late_call_is_refused_if_the_lease_ends_during_its_check(node):
    """A node that does not lead asks no server."""
    node.request_sync = lambda: setattr(node, "term", 0)
    assert await node.check() == NOT_LEADING
    assert node.steps.count("runs") == 1


async def test_follower_lists_the_run_as_not_leading_even_if_it_is_too_early(node, virtual_clock):
    """The lasting obstacle comes first."""
    node.term = 0
    virtual_clock.wall_step_ms -= HOUR_MS
    assert obstacles(node) == [NOT_LEADING]


async def test_later_run_waits_again_once_the_launcher_has_called_the_earlier_one(node, virtual_clock):
    """However long the launcher took to reach the earlier run, it is about to start."""
    backup = replace(LINE, has_launcher=True)
    node.lines = backup, replace(backup, job="upload", schedule=Schedule("1 0 * * *", 2, 1))
    node.missed_ms["upload"] = TICK_MS + MINUTE_MS
    await node.serve()
    assert obstacles(node) == ["", "backup was due before it, and starts first"]
    virtual_clock.elapsed_ns += STAGE_TIMEOUT_NS + 1
    assert obstacles(node) == ["", ""]
    await node.check()
    assert obstacles(node) == ["", "backup was due before it, and starts first"]
