"""The alerts about the jobs of `is-leader` lines that claim their runs."""

import json
from dataclasses import replace

import pytest

from leader.alerts.delivery import DeliveryAttempts
from leader.alerts.records import ALERT_SCHEMA
from leader.base.durations import DAY_MS
from leader.base.steps import run_at_once
from leader.model.gap import DEFAULT_GAP_MS, LINE_NONCE_PREFIX
from leader.model.inventory import CronGuardCommand, CrontabInventory, CrontabIssue, GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.schedule import UTC
from leader.problems.job_problems import job_problems
from leader.problems.problem_rules import find_problems, outage_jobs
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.unit.alerts.cluster_steps import mute

CHOSEN_WORDS = "call-555-0100"
SYSTEM = GuardedCrontabLine(
    "dump-aaaaaaaaaa",
    guard=CronGuardCommand.IS_LEADER,
    schedule=CronEntry("", daily_at=23 * 60).schedule(),
    file="/etc/cron.d/app",
    is_claiming=True,
)
PERSONAL = replace(
    SYSTEM,
    job=f"{CHOSEN_WORDS}-bbbbbbbbbb",
    file="/var/spool/cron/crontabs/guest",
    number=3,
    user="guest",
    may_claim=False,
)
SECOND_PERSONAL = replace(PERSONAL, job=f"{CHOSEN_WORDS}-cccccccccc", number=4)


class LineCluster(AlertCluster):
    """Three nodes with the lines above. None is due during a test, which records the runs itself."""

    def __init__(self) -> None:
        super().__init__([])
        self.scan(SYSTEM, PERSONAL, SECOND_PERSONAL)

    def scan(self, *lines, is_complete=True):
        """Give all nodes these lines. After an incomplete scan, no job counts as removed."""
        errors = () if is_complete else (CrontabIssue("unreadable", "/etc/cron.d/other"),)
        inventory = CrontabInventory(lines, UTC, scan_errors=errors)
        for machine in self.machines.values():
            machine.inventory = machine.inventory.updated(machine.inventory.status, inventory)

    def add_run(self, line, state, minutes=0, prefix=LINE_NONCE_PREFIX):
        """Record a run of a line now, and let some minutes pass."""
        times = self.now_ms, self.now_ms
        run = JobHistoryEntry(f"{prefix}{self.now_ms}", state, "a", 1, *times, 0, 0, DEFAULT_GAP_MS, True)
        self.jobs[line.job_key] = self.jobs.get(line.job_key, JobHistory(line.job_key)).with_runs([run])
        self.run(minutes)

    def variables(self):
        """Return the environment of each call of the alert command."""
        times = sorted({at_ms for at_ms, _ in self.messages})
        batches = ([entry for at_ms, entry in self.messages if at_ms == time_ms] for time_ms in times)
        messages = (DeliveryAttempts().plan(batch, self.now_ms)[0] for batch in batches)
        pairs = zip(messages, self.summaries, strict=True)
        return [message._replace(summary=summary).environment() for message, summary in pairs]


@pytest.fixture
def cluster():
    """Return a cluster without runs."""
    return LineCluster()


@pytest.mark.parametrize("state", ["missed", "interrupted"])
def test_lost_run_raises_an_alert_that_the_next_ended_run_resolves(cluster, state):
    """No word says that a run has succeeded."""
    cluster.add_run(SYSTEM, "done", 1)
    cluster.add_run(SYSTEM, state, 5)
    cluster.add_run(SYSTEM, "done", 5)
    alarm, recovery = cluster.variables()
    assert f"{SYSTEM.job} was {state}" in alarm["LEADER_TEXT"]
    assert recovery["LEADER_SUMMARY"] == f"prod: resolved: {SYSTEM.job} has run again"
    assert "succe" not in str([alarm, recovery])


def test_miss_that_an_ended_run_has_overtaken_is_reported_without_a_success(cluster):
    """One message reports both."""
    cluster.add_run(SYSTEM, "missed", 1)
    cluster.add_run(SYSTEM, "done", 5)
    assert cluster.summaries == [f"prod: resolved: {SYSTEM.job} missed a run, and has run again"]


@pytest.mark.parametrize(("prefix", "kinds"), [(LINE_NONCE_PREFIX, []), ("once-", ["slow"])])
def test_run_of_a_line_may_last_for_days_without_a_problem(cluster, prefix, kinds):
    """In `leader is-leader && flock -n LOCK worker`, the first run stays, and the others end at once."""
    cluster.add_run(SYSTEM, "running", 1, prefix)
    for _ in range(12):
        cluster.add_run(SYSTEM, "done", 1, prefix)
    problems = run_at_once(job_problems(replace(cluster.state("a"), now_ms=cluster.now_ms + 5 * DAY_MS)))
    assert [problem.kind for problem in problems] == kinds


@pytest.mark.parametrize("state", ["missed", "interrupted"])
@pytest.mark.parametrize(
    ("end", "words"),
    [
        (lambda cluster: cluster.add_run(PERSONAL, "done"), "has run again"),
        (lambda cluster: cluster.scan(SYSTEM), "is no longer scheduled"),
        (lambda cluster: cluster.scan(SYSTEM, replace(SECOND_PERSONAL, number=3)), "is no longer scheduled"),
    ],
    ids=["recovered", "removed", "edited"],
)
def test_personal_job_is_named_by_user_and_line_in_alarm_and_recovery(cluster, state, end, words):
    """The command in the text has no argument."""
    cluster.add_run(PERSONAL, state, 5)
    end(cluster)
    cluster.run(5)
    alarm, recovery = cluster.variables()
    assert all("crontabs/guest:3" in value for value in (*alarm.values(), *recovery.values()))
    assert recovery["LEADER_SUMMARY"].endswith(f"crontabs/guest:3 {words}")
    assert CHOSEN_WORDS not in str([alarm, recovery])


def test_grouped_message_names_only_the_system_job_by_its_name(cluster):
    """All three have missed the same minute."""
    for line in (SYSTEM, PERSONAL, SECOND_PERSONAL):
        cluster.add_run(line, "missed")
    cluster.run(5)
    (alarm,) = cluster.variables()
    assert alarm["LEADER_JOBS"] == f"crontabs/guest:3 crontabs/guest:4 {SYSTEM.job}"
    assert CHOSEN_WORDS not in str(alarm)


def test_personal_alert_that_ended_while_muted_is_counted_by_its_line(cluster):
    """The line of counts names the jobs."""
    mute(cluster, 20)
    cluster.add_run(PERSONAL, "missed", 5)
    cluster.add_run(PERSONAL, "done", 30)
    (message,) = cluster.variables()
    assert "ended while muted (crontabs/guest:3)" in message["LEADER_TEXT"]
    assert CHOSEN_WORDS not in str(message)


@pytest.mark.parametrize(
    ("line", "prefix", "name"),
    [
        (PERSONAL, LINE_NONCE_PREFIX, "unknown-line"),
        (replace(SYSTEM, job="dump"), LINE_NONCE_PREFIX, "dump"),
        (SYSTEM, "once-", SYSTEM.job),
    ],
    ids=["personal", "named", "leader-once"],
)
def test_job_without_a_known_line_keeps_its_name_unless_it_may_be_personal(cluster, line, prefix, name):
    """The line is gone before the problem is found."""
    cluster.scan(replace(SYSTEM, job="other"), is_complete=False)
    cluster.add_run(line, "interrupted", 5, prefix)
    (alarm,) = cluster.variables()
    assert (alarm["LEADER_JOBS"], CHOSEN_WORDS in str(alarm)) == (name, False)


def test_open_alert_keeps_its_name_while_the_line_is_unknown(cluster):
    """The recovery must match the alarm."""
    cluster.add_run(PERSONAL, "interrupted", 5)
    cluster.scan(SYSTEM, is_complete=False)
    cluster.run(5)
    cluster.add_run(PERSONAL, "done", 5)
    assert [each["LEADER_JOBS"] for each in cluster.variables()] == ["crontabs/guest:3"] * 2


def test_lost_majority_names_personal_jobs_by_their_lines(cluster):
    """It lists the failing jobs, and those whose start this node did not see, such as a removed one."""
    cluster.add_run(PERSONAL, "missed")
    cluster.has_majority = False
    removed = f"{CHOSEN_WORDS}-dddddddddd", "default"
    state = replace(cluster.state("a"), unconfirmed_misses=[SECOND_PERSONAL.job_key, removed])
    of_jobs = run_at_once(job_problems(state))
    (detail,) = (each.detail for each in find_problems(state, of_jobs) if each.kind == "no-majority")
    assert detail.endswith("of: crontabs/guest:4, unknown-line; missed or failing: crontabs/guest:3")
    assert outage_jobs(state, of_jobs) == ["crontabs/guest:3"]


def test_lost_majority_does_not_list_a_slow_job_as_missed_or_failing(cluster):
    """Its run goes on without the servers."""
    cluster.add_run(SYSTEM, "running", 1, "once-")
    for _ in range(12):
        cluster.add_run(SYSTEM, "done", 1, "once-")
    cluster.has_majority = False
    state = replace(cluster.state("a"), now_ms=cluster.now_ms + 5 * DAY_MS)
    of_jobs = run_at_once(job_problems(state))
    assert ([problem.kind for problem in of_jobs], outage_jobs(state, of_jobs)) == (["slow"], [])


def test_stored_alert_keeps_the_alias(cluster):
    """Another node may send the recovery."""
    cluster.add_run(PERSONAL, "missed", 5)
    (alert,) = cluster.tables.alerts.values()
    stored = json.loads(json.dumps(ALERT_SCHEMA.encode(alert)))
    assert ALERT_SCHEMA.decode(stored).problem.shown_job == "crontabs/guest:3"
