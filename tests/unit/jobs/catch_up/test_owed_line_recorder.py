"""What a leader, a former leader and a follower write to the record of owed lines (rule R12)."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import DAY_MS, HOUR_MS, MILLISECOND_NS, MINUTE_MS, SECOND_NS
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.jobs.catch_up.owed_line_recorder import EDIT_DETECTION_NS, OwedLineRecorder
from leader.jobs.catch_up.owed_lines import OwedLines, fingerprint
from leader.model.former_runs import FormerRuns
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.schedule import Schedule
from tests.support.fake_job_history import InMemoryRecords

BACKUP = GuardedCrontabLine("backup", schedule=Schedule("0 0 * * *", 1, 1), can_start_late=True)
REPORT = replace(BACKUP, job="report")


class Node(InMemoryRecords):
    """A recorder, together with the records and the cluster that it sees."""

    def __init__(self):
        super().__init__()
        self.term, self.inventory, self.syncs = 0, None, []
        self.entries, self.unsupported, self.live = {}, set(), set()
        self.former_runs, self.sync_requests = FormerRuns(), 0
        cluster = SimpleNamespace(
            leading_term=lambda _election: self.term,
            unsupported_nodes=lambda: self.unsupported,
            alive=lambda: self.live,
            former_runs=lambda: self.former_runs,
        )
        self.recorder = OwedLineRecorder(
            ["default"],
            records=self,
            cluster=cluster,
            registry=SimpleNamespace(nodes=lambda: self.entries),
            last_scan=lambda: self.inventory,
        )

    def request_sync(self):
        self.sync_requests += 1

    def replicated(self):
        self.syncs.append(super().replicated())
        return self.syncs[-1]

    def lead(self, term, *lines):
        """Win with these lines, and sync."""
        self.term = term
        self.scan(*lines)
        self.syncs[-1].set()
        self.recorder.update()

    def scan(self, *lines):
        self.inventory = CrontabInventory(lines)
        self.recorder.update()

    def receive(self, term, *lines):
        """Receive what another leader has recorded, with a date of yesterday."""
        table, keys = self.recorder._table, {fingerprint(line) for line in lines}
        known = table.get("default") or OwedLines()
        table.put("default", known.with_scan(term, keys, clock.wall_ms() - DAY_MS))

    def see_older_node(self, *, is_alive, priority=100):
        self.entries["old"] = clock.now_ns(), SimpleNamespace(priorities={"default": priority})
        self.unsupported, self.live = {"old"}, {"old"} if is_alive else set()

    def owed(self, after_ms=MINUTE_MS):
        """Return the jobs that are owed a run which is due after this time."""
        return [line.job for line in (BACKUP, REPORT) if self.recorder.owes(line, clock.wall_ms() + after_ms)]


@pytest.fixture
async def node(virtual_clock):  # noqa: ARG001 - it stops the clock
    """Provide a follower without a record."""
    return Node()


async def test_leader_dates_a_new_line_and_keeps_the_age_of_a_known_one(node):
    """Without a record, nothing is owed."""
    assert not node.owed()
    node.receive(1, BACKUP)
    node.lead(2, BACKUP, REPORT)
    assert (node.owed(MINUTE_MS - 1), node.owed()) == (["backup"], ["backup", "report"])


async def test_no_run_of_a_former_clusters_last_minute_is_owed(node):
    """Its last leader may have started the job from another line."""
    node.receive(1, BACKUP)
    node.former_runs = FormerRuns(clock.wall_ms())
    node.recorder.update()
    assert (node.owed(0), node.owed()) == ([], ["backup"])


async def test_follower_records_nothing(node):
    """Its crontabs start no job."""
    node.receive(1, BACKUP)
    node.scan(REPORT)
    assert node.owed() == ["backup"]
    assert not node.syncs


async def test_leader_only_erases_until_it_has_synced_in_its_term(node):
    """The sync of its earlier term does not count."""
    node.lead(1, BACKUP)
    node.term = 3
    node.scan(REPORT)
    assert not node.owed()
    node.syncs[-1].set()
    node.recorder.update()
    assert node.owed() == ["report"]


async def test_nothing_is_erased_during_a_scan_or_while_the_records_load(node):
    """Both would lose the age of a line that the leader has."""
    node.lead(1, BACKUP)
    node.inventory = None
    node.recorder.update()
    node.loaded.clear()
    node.scan()
    assert node.owed() == ["backup"]
    node.loaded.set()
    node.recorder.update()
    assert not node.owed()


async def test_former_leader_erases_lines_but_adds_none(node):
    """Another node may lead already, without the new line."""
    node.lead(1, BACKUP)
    node.term = 0
    node.scan(BACKUP, REPORT)
    assert node.owed() == ["backup"]
    node.scan(REPORT)
    assert not node.owed()


async def test_former_leader_leaves_a_later_leaders_line(node):
    """It erases only the line that was there in its own term."""
    node.lead(1, BACKUP)
    node.receive(2, BACKUP, REPORT)
    node.term = 0
    node.scan()
    assert node.owed() == ["report"]


@pytest.mark.parametrize(("later_ns", "owed"), [(EDIT_DETECTION_NS, []), (EDIT_DETECTION_NS + 1, ["backup"])])
async def test_former_leader_erases_until_its_last_edit_has_been_scanned(node, virtual_clock, later_ns, owed):
    """The time counts from the end of its leadership."""
    node.lead(1, BACKUP)
    node.term = 0
    node.receive(2, BACKUP)
    node.recorder.update()
    virtual_clock.elapsed_ns += later_ns
    node.recorder.update()
    node.scan()
    assert node.owed() == owed


@pytest.mark.parametrize(("event", "owed"), [("gained", []), ("lost", ["backup"])])
async def test_leadership_between_two_heartbeats_counts(node, event, owed):
    """Cron may have run this node's crontab in that moment."""
    node.receive(1, BACKUP)
    node.term = 2
    node.recorder.on_event({"event": event})
    node.term = 0
    node.scan()
    assert node.owed() == owed


@pytest.mark.parametrize(("priority", "owed"), [(100, []), (0, ["backup"])])
@pytest.mark.parametrize("leads", [True, False])
async def test_live_candidate_of_an_older_release_erases_all_lines(node, leads, priority, owed):
    """An observer can never lead."""
    node.receive(1, BACKUP)
    node.see_older_node(is_alive=True, priority=priority)
    node.lead(2, BACKUP) if leads else node.scan(BACKUP)
    assert node.owed() == owed


async def test_leader_keeps_only_the_lines_added_since_an_older_candidate_was_seen(node, virtual_clock):
    """A follower leaves that decision to the leader."""
    node.receive(1, BACKUP)
    node.see_older_node(is_alive=False)
    node.scan(BACKUP)
    assert node.owed(0) == ["backup"]
    virtual_clock.elapsed_ns += SECOND_NS
    node.lead(2, BACKUP)
    assert not node.owed(0)
    virtual_clock.elapsed_ns += 60 * SECOND_NS
    node.recorder.update()
    assert node.owed(0) == ["backup"]


@pytest.mark.parametrize(
    ("step_ms", "age_ms"), [(HOUR_MS, 0), (DEFAULT_GAP_MS, 0), (DEFAULT_GAP_MS - 1, DEFAULT_GAP_MS - 1)]
)
async def test_large_clock_step_does_not_age_a_line_that_this_node_has_dated(
    node, virtual_clock, step_ms, age_ms
):
    """It is corrected once, and the date of another leader stays."""
    node.receive(1, BACKUP)
    node.lead(2, BACKUP, REPORT)
    virtual_clock.wall_step_ms = step_ms
    node.recorder.update()
    node.recorder.update()
    assert node.owed(MINUTE_MS - age_ms) == ["backup", "report"]
    assert node.owed(MINUTE_MS - age_ms - 1) == ["backup"]
    assert node.owed(MINUTE_MS - DAY_MS - step_ms) == ["backup"]


async def test_each_heartbeat_updates_the_record_but_only_a_new_term_requests_a_sync(node):
    """A new scan calls no recorder."""
    node.lead(1, BACKUP)
    node.inventory = CrontabInventory((REPORT,))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(2.5):
            await node.recorder.run(RedisHeartbeatSchedule(clock.now_ns(), SECOND_NS))
    assert (node.owed(), node.sync_requests) == (["report"], 1)


async def test_leader_adds_no_line_during_a_scan(node, caplog):
    """The previous scan may list a line that has just been removed."""
    node.term = 1
    node.scan(BACKUP)
    node.inventory = None
    node.syncs[-1].set()
    node.recorder.update()
    assert (node.owed(), caplog.records) == ([], [])


async def test_follower_stores_no_empty_record(node):
    """A cluster without catch-up lines must not pay for the feature."""
    node.scan(BACKUP)
    assert "default" not in node.recorder._table


async def test_former_leader_erases_until_a_successor_has_recorded(node, virtual_clock):
    """However long that takes, its crontabs are the last that are known to have run."""
    node.lead(1, BACKUP)
    node.term = 0
    node.recorder.update()
    virtual_clock.elapsed_ns += 2 * EDIT_DETECTION_NS
    node.recorder.update()
    node.scan()
    assert not node.owed()


async def test_only_older_candidates_count_and_the_last_seen_one_decides(node):
    """It may have led after the line was added, although another one had left before."""
    node.see_older_node(is_alive=False)
    seen_at, entry = node.entries["old"]
    node.entries["upgraded"] = node.entries["first"] = seen_at - 2 * DAY_MS * MILLISECOND_NS, entry
    node.receive(1, BACKUP)
    node.unsupported.add("first")
    node.lead(2, BACKUP)
    assert (node.recorder.older_candidates("default").keys(), node.owed(0)) == ({"old", "first"}, [])
