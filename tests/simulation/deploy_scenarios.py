"""Scripted deploys and outages. Each raises `InvariantViolation` if a rule is broken, and has no excuse."""

from dataclasses import replace

from leader.base.durations import HOUR_MS
from leader.model.inventory import CronGuardCommand
from tests.simulation.deploy_cluster import DeployCluster
from tests.simulation.deploy_machine import Crontab, CrontabEntry, Machine
from tests.simulation.network import SHARED, MessageHold
from tests.simulation.promises import InvariantViolation
from tests.simulation.scenario_mutants import CAUGHT_UP, ONCE, OWED, collect_scenarios, kills

SERVICE = "leader/jobs/catch_up/service.py"
LINES = "leader/jobs/catch_up/owed_lines.py"
RECORDER = "leader/jobs/catch_up/owed_line_recorder.py"
BACKUP, REPORT = CrontabEntry("backup", 2), CrontabEntry("report", 30)
RENAMED, MOVED = replace(BACKUP, name="db-backup"), replace(BACKUP, minute=3)
PLAIN = replace(BACKUP, guard=CronGuardCommand.IS_LEADER)


class Scenario(DeployCluster):
    """Machines A, B and C at minute 0. A leads, and has recorded its lines."""

    def __init__(self, crontab: Crontab = (BACKUP,), followers: Crontab | None = None) -> None:
        super().__init__(0)
        self.a = self.add_machine("A", crontab)
        self.b, self.c = (self.add_machine(name, followers or crontab) for name in "BC")
        self.a.boot()
        self.run_until(-1)
        self.b.boot()
        self.c.boot()
        self.run_until(0)

    def hand_over(self, successor: Machine, seconds: float = 3) -> None:
        """Move the leadership, and let some time pass."""
        self.leader().node.step_down(successor.node.name)
        self.time.run_until(self.time.now + int(seconds * 10**9))
        assert self.leader() is successor

    def set_cron(self, *, runs: bool) -> None:
        """Start or stop cron on all machines."""
        for machine in self.machines.values():
            machine.cron_runs = runs

    def power_off(self) -> None:
        """Turn all machines off. The servers stay up."""
        for machine in self.machines.values():
            machine.power_off()

    def finish(self, *, on_schedule: int = 0, late: int = 0, minute: float = 5) -> None:
        """Run until a minute, and check the starts of the backup."""
        self.run_until(minute)
        kinds = [start.is_late for start in self.starts(BACKUP.job)]
        assert kinds.count(False) == on_schedule
        if kinds.count(True) != late:
            promise = "owed" if kinds.count(True) > late else "caught up"
            raise InvariantViolation(promise, f"{kinds.count(True)} late starts instead of {late}")


# Deploys that must start nothing late.


def _slow_deploy(old: CrontabEntry, new: CrontabEntry) -> None:
    """The followers get the new line long before the run, and the leader just after it."""
    cluster = Scenario((old,), followers=(new,))
    cluster.run_until(new.minute, 40)
    cluster.a.install((new,))
    cluster.finish(on_schedule=1, minute=new.minute + 3)


@kills(
    "every recorded miss is owed", ONCE, RECORDER, "record is not None and record.owes(line, tick_ms)", "True"
)
@kills("a line has no name", ONCE, LINES, "line.job, ")
def job_is_renamed() -> None:
    """An edit of the command of a line without a name has the same effect."""
    _slow_deploy(BACKUP, RENAMED)


@kills("a line has no schedule", OWED, LINES, "*times, ")
def job_is_moved() -> None:
    """The job has run at its old time."""
    _slow_deploy(BACKUP, MOVED)


def is_leader_becomes_leader_once() -> None:
    """The run under `is-leader` has left no claim."""
    _slow_deploy(PLAIN, BACKUP)


@kills("a line has no guard", OWED, LINES, "line.guard, ")
def guard_changes_after_a_miss() -> None:
    """The line is another one, although its name is the same."""
    cluster = Scenario((replace(BACKUP, guard=CronGuardCommand.ONCE),))
    cluster.set_cron(runs=False)
    cluster.run_until(2, 30)
    cluster.a.install((BACKUP,))
    cluster.set_cron(runs=True)
    cluster.finish()


@kills("a line has no zone", OWED, LINES, ", *offsets)", ")")
def hosts_have_different_time_zones() -> None:
    """The next leader's line was due a minute after the job had run."""
    cluster = Scenario(followers=(replace(BACKUP, zone_minutes=-1),))
    cluster.run_until(3, 40)
    cluster.hand_over(cluster.b)
    cluster.finish(on_schedule=1, minute=6)


@kills(
    "a new line is dated by its file",
    OWED,
    LINES,
    "OwedLine(revision, now_ms)",
    "OwedLine(revision, now_ms - 10 * MINUTE_MS)",
)
def machines_are_replaced_from_an_image() -> None:
    """The image moves the job, and adds another whose time has just passed."""
    cluster = Scenario()
    cluster.run_until(3, 20)
    cluster.add_machine("D", (MOVED, CrontabEntry("purge", 3))).boot()
    cluster.run_until(3, 40)
    for machine in (cluster.a, cluster.b, cluster.c):
        machine.power_off()
    cluster.finish(on_schedule=1, minute=6)
    assert not cluster.starts("purge")


@kills("a leader keeps a line that it lacks", OWED, LINES, "keys() == scanned", "keys() >= scanned")
def line_is_commented_out_while_a_node_is_down() -> None:
    """The line is restored after its time."""
    cluster = Scenario()
    cluster.c.power_off()
    for crontab, minute in (((), 3), ((BACKUP,), 4)):
        cluster.a.install(crontab)
        cluster.b.install(crontab)
        cluster.run_until(minute)
    cluster.finish()


@kills(
    "the last leader ignores edits during an outage",
    OWED,
    RECORDER,
    "scanned & record.lines.keys()",
    "record.lines.keys()",
)
def line_is_commented_out_during_an_outage() -> None:
    """The last leader records that, although it no longer leads."""
    cluster = Scenario()
    cluster.stop_majority()
    for crontab, minute in (((BACKUP,), 1), ((), 3), ((BACKUP,), 3.2)):
        cluster.a.install(crontab)
        cluster.run_until(minute)
    cluster.start_majority()
    cluster.finish()


@kills("a line needs no age", OWED, LINES, " - MIN_LINE_AGE_MS")
def line_is_added_within_the_minute_before_its_time() -> None:
    """Another node's clock may have been past that time."""
    cluster = Scenario((REPORT,))
    cluster.set_cron(runs=False)
    cluster.run_until(1, 30)
    cluster.a.install((BACKUP, REPORT))
    cluster.run_until(2, 30)
    cluster.set_cron(runs=True)
    cluster.finish()


@kills("a failed scan erases nothing", ONCE, LINES, " if inventory.are_lines_reliable else ()")
def job_is_renamed_while_scans_fail() -> None:
    """The rename is undone before a scan succeeds."""
    cluster = Scenario()
    cluster.a.scan_fails = True
    cluster.a.install((RENAMED,))
    cluster.run_until(2, 30)
    cluster.a.scan_fails = False
    cluster.a.install((BACKUP,))
    cluster.finish(on_schedule=1)


@kills("a merge undoes an erasure", ONCE, LINES, "elif entry.added > opposite.revision:", "else:")
def node_returns_with_an_old_crontab() -> None:
    """Its copy of the record still has the old line."""
    cluster = Scenario()
    cluster.c.power_off()
    cluster.a.install((RENAMED,))
    cluster.run_until(2, 30)
    cluster.power_off()
    cluster.c.boot()
    cluster.finish(on_schedule=1)


@kills(
    "a node reports on a run that was not owed",
    ONCE,
    SERVICE,
    "self._planner.is_owed_by_any_line(key)",
    "True",
)
def node_returns_and_misses_the_erasure() -> None:
    """After a loss of all data, the former leaders' reports reach it, but their record does not."""
    cluster = Scenario()
    cluster.c.power_off()
    cluster.a.install((RENAMED,))
    cluster.run_until(2, 30)
    cluster.power_off()
    cluster.lose_all_data()
    cluster.c.boot()
    cluster.c.node.agent.owed_lines._table.receive = lambda _record: None
    cluster.run_until(3)
    cluster.a.boot()
    cluster.b.boot()
    cluster.finish(on_schedule=1)


@kills("a new leader writes only changes", ONCE, LINES, "term <= self.revision.term and ")
def leader_has_not_heard_of_an_addition() -> None:
    """Only A has the record of the new line, and B's scan matches the copy that B has."""
    cluster = Scenario((PLAIN, REPORT))
    cluster.b.power_off()
    cluster.c.power_off()
    cluster.a.install((BACKUP, REPORT))
    cluster.run_until(0, 20)
    cluster.a.power_off()
    cluster.lose_all_data()
    cluster.b.boot()
    cluster.run_until(2, 30)
    cluster.b.power_off()
    cluster.a.boot()
    cluster.finish(on_schedule=1)


@kills(
    "a former leader's scan ends unrecorded",
    ONCE,
    RECORDER,
    "return self._with_former_leaders_scan(election, record, scanned)",
    "return record",
)
def leader_hands_over_before_it_notices_an_edit() -> None:
    """Cron has run the edit, and the successor has recorded the old line by the time of the scan."""
    cluster = Scenario()
    cluster.set_cron(runs=False)
    cluster.a.cron_runs = True
    cluster.run_until(2, -0.1)
    cluster.a.scan_s = 6
    cluster.a.install((RENAMED,), noticed_after_s=4)
    cluster.run_until(2, 0.2)
    cluster.hand_over(cluster.b)
    cluster.set_cron(runs=True)
    cluster.finish(on_schedule=1)


@kills("a leader records only at heartbeats", ONCE, RECORDER, 'event["event"] == "gained"', "False")
def leadership_is_shorter_than_a_heartbeat() -> None:
    """B leads just long enough for its waiting call to start the job under the new name."""
    cluster = Scenario()
    cluster.b.install((RENAMED,))
    cluster.a.cron_runs = cluster.c.cron_runs = False
    cluster.run_until(2, 1)
    cluster.hand_over(cluster.b, seconds=0.3)
    cluster.hand_over(cluster.c)
    cluster.set_cron(runs=True)
    cluster.finish(on_schedule=1)


@kills("a clock step corrects no date", OWED, RECORDER, "abs(step_ms) >= DEFAULT_GAP_MS", "False")
def line_is_recorded_by_a_clock_that_is_behind() -> None:
    """The line is added after its time, and the clock is corrected later."""
    cluster = Scenario((REPORT,))
    cluster.run_until(2, 30)
    cluster.a.node.cron_clock.offset_ms -= HOUR_MS
    cluster.a.install((BACKUP,))
    cluster.run_until(3)
    cluster.a.node.cron_clock.offset_ms += HOUR_MS
    cluster.finish()


def _add_older_machine(cluster: Scenario) -> Machine:
    machine = cluster.add_machine("D", (RENAMED,))
    machine.is_older = True
    machine.boot()
    return machine


@kills(
    "a live older candidate erases nothing",
    ONCE,
    RECORDER,
    "older and not self._cluster.alive().isdisjoint(older)",
    "False",
)
def older_leader_is_upgraded_after_its_run() -> None:
    """It has run the job under another name, and has the usual line by its first record."""
    cluster = Scenario()
    older = _add_older_machine(cluster)
    cluster.run_until(0, 15)
    cluster.hand_over(older)
    cluster.run_until(2, 30)
    older.install((BACKUP,))
    older.is_older = False
    older.node.reload()
    cluster.finish(on_schedule=1)


@kills("a dead older candidate erases nothing", ONCE, RECORDER, "entry.since_ms > seen_ms", "True")
def older_node_leads_while_the_others_are_off() -> None:
    """Only its entry in the registry is left."""
    cluster = Scenario()
    cluster.power_off()
    older = _add_older_machine(cluster)
    cluster.run_until(2, 30)
    older.power_off()
    cluster.run_until(3)
    cluster.a.boot()
    cluster.finish(on_schedule=1)


# Runs that must be caught up.


@kills("any change renews all lines", CAUGHT_UP, LINES, "self.lines.get(key, new_entry)", "new_entry")
def another_line_changes() -> None:
    """Cron is down everywhere meanwhile."""
    cluster = Scenario((BACKUP, REPORT))
    cluster.set_cron(runs=False)
    cluster.run_until(2, 10)
    cluster.a.install((BACKUP, replace(REPORT, name="sales")))
    cluster.set_cron(runs=True)
    cluster.finish(late=1)


@kills("a leader decides before its first scan", CAUGHT_UP, RECORDER, "None if inventory is None else ")
def leader_wins_before_its_first_scan_has_ended() -> None:
    """Until then it neither has nor lacks the line."""
    cluster = Scenario()
    cluster.power_off()
    cluster.run_until(2, 30)
    cluster.a.scan_s = 30
    cluster.a.boot()
    cluster.finish(late=1)


@kills(
    "a leader decides before it has read the record",
    CAUGHT_UP,
    RECORDER,
    "not leadership.synced.is_set()",
    "False",
)
def new_machine_wins_before_it_has_read_the_record() -> None:
    """All machines were replaced while the servers stayed up."""
    cluster = Scenario()
    cluster.power_off()
    cluster.run_until(2, 30)
    cluster.world.network.holds.append(
        MessageHold(lambda _direction, _place, _server, kinds: SHARED in kinds)
    )
    cluster.add_machine("D", (BACKUP,)).boot()
    cluster.run_until(3)
    cluster.world.network.holds.clear()
    cluster.finish(late=1)


def clock_is_stepped_by_seconds_after_the_boot() -> None:
    """Cron skips no minute, so the run need not wait."""
    cluster = Scenario()
    cluster.power_off()
    cluster.lose_all_data()
    cluster.run_until(2, 30)
    for machine in cluster.machines.values():
        machine.boot()
    cluster.run_until(2, 50)
    node = cluster.a.node
    before_ms = node.cron_clock.read_ms(cluster.time.now)
    node.cron_clock.offset_ms += 6000
    node.agent.cron_status = node.agent.cron_status.with_clock_step(before_ms, before_ms + 6000)
    cluster.finish(late=1)


SCENARIOS, MUTANTS, broken_promise = collect_scenarios(globals())
