"""A simulated month of maintenance or faults, with a checker for the promises of alerting.

The zone has both changes of summer time. Operations follow one another; they do not overlap.
"""

from random import Random

import pytest

from leader.alerts import engine as alert_engine
from leader.alerts import notification_policy, timers
from leader.base.durations import DAY_MS, HOUR_MS
from leader.jobs.missed_runs import call_rules, schedule_check
from leader.model.schedule import TimeZone
from leader.problems.kinds import FAILURE_KINDS
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry

pytestmark = pytest.mark.stage("simulation")

LONG_TIMEOUT = pytest.mark.timeout(900)
CRONTAB = CronEntry("app-0", 2), CronEntry("poll", 5), CronEntry("sync", 3), CronEntry("night", daily_at=150)


class AlertMonth:
    """Random operations on a cluster, and the checks."""

    def __init__(self, seed: int, days: float) -> None:
        spring, autumn = (START_MS + int(1 + days * part) * DAY_MS + HOUR_MS for part in (0.25, 0.72))
        changes = (spring, 2 * HOUR_MS), (max(autumn, spring + DAY_MS), HOUR_MS)
        self.end_ms = START_MS + days * DAY_MS
        self.random = Random(seed)
        self.cluster = AlertCluster(CRONTAB, zone=TimeZone("Test", HOUR_MS, changes))
        self.surely_due: list[tuple[str, int]] = []

    def simulate(self, *, faults: bool) -> None:
        """Run operations in random order, then check the promises."""
        operations = [self._rename, self._reschedule, self._reboot]
        if faults:
            operations += [self._hang_cron, self._power_cut, self._outage, self._fail, self._skip]
            operations.append(self._cut_off_follower)
        while self.cluster.now_ms < self.end_ms:
            for operation in self.random.sample(operations, len(operations)):
                operation()
                self._wait(15, 30)
        self._wait(70, 70)
        self._check_calls()
        assert faults or not self.cluster.messages, "promise: no false alert"

    def _wait(self, least: int, most: int) -> None:
        cluster = self.cluster
        for _ in range(self.random.randint(least, most)):
            failing = {key[0] for key, job in cluster.jobs.items() if job.failure}
            sent = len(cluster.messages)
            cluster.run(1)
            if all(abs(cluster.now_ms - at) > 3 * HOUR_MS for at, _ in cluster.zone.changes):
                entries = set.intersection(*(set(machine.crontab) for machine in cluster.machines.values()))
                due = (entry.job for entry in entries if entry.is_due(cluster.zone, cluster.now_ms))
                self.surely_due += [(job, cluster.now_ms) for job in due]
            for _, entry in cluster.messages[sent:]:
                problem = entry.alert.problem
                # "Failed, and has succeeded since" can follow the success in the same minute.
                job = cluster.jobs.get((problem.job, problem.election))
                is_failing = (job and job.failure) if entry.reports_problem else problem.job in failing
                if entry.is_final and entry.alert.resolution == "recovered" and is_failing:
                    assert problem.kind == "stuck", "promise: no recovery while failing"

    def _check_calls(self) -> None:
        calls = self.cluster.calls
        for key in self.surely_due:
            assert len(calls.get(key, ())) == 1, f"promise: {key} starts once or is reported"
        for (job, at_ms), states in calls.items():
            if states[0] in FAILURE_KINDS:
                entries = [
                    (at, entry) for at, entry in self.cluster.messages if entry.alert.problem.job == job
                ]
                was_open = [not entry.is_final for at, entry in entries if at <= at_ms][-1:] == [True]
                is_sent = any(0 <= at - at_ms < HOUR_MS and entry.reports_problem for at, entry in entries)
                assert was_open or is_sent, f"promise: the failure of {job} at {at_ms} is sent"

    def _deploy(self, index: int, entry: CronEntry) -> None:
        crontab = list(self.cluster.machines["a"].crontab)
        crontab[index] = entry
        for name in self.random.sample("abc", 3):
            self.cluster.install(name, crontab)
            self._wait(0, 4)

    def _rename(self) -> None:
        self._deploy(0, CronEntry(f"app-{self.random.randrange(20)}", 2))

    def _reschedule(self) -> None:
        self._deploy(1, CronEntry("poll", self.random.choice((1, 2, 3, 5, 10))))

    def _reboot(self) -> None:
        for name in self.random.sample("abc", 3):
            self.cluster.power_off(name)
            self._wait(1, 4)
            self.cluster.boot(name)
            self._wait(0, 3)

    def _hang_cron(self) -> None:
        for name in self.random.choice((self.cluster.leader, "abc")):
            self.cluster.machines[name].is_cron_hung = True
        self._wait(1, 20)
        for machine in self.cluster.machines.values():
            machine.is_cron_hung = False

    def _power_cut(self) -> None:
        self.cluster.power_off("abc")
        self._wait(3, 7)  # of a longer one, only each job's last ten runs are recorded
        self.cluster.boot("abc")

    def _outage(self) -> None:
        self.cluster.has_majority = False
        self._wait(1, 30)
        self.cluster.has_majority = True

    def _cut_off_follower(self) -> None:
        self.cluster.cut_off = self.random.choice("abc".replace(self.cluster.leader, ""))
        self._wait(1, 45)  # up to twice as long as the history of the most frequent job
        self.cluster.cut_off = ""

    def _fail(self) -> None:
        self.cluster.is_receiver_up = self.random.random() < 0.5
        for state in ("failed", "done") * 3:
            self.cluster.results["sync"] = state
            self._wait(3, 8)
        self.cluster.is_receiver_up = True

    def _skip(self) -> None:
        self.cluster.results["sync"] = self.random.choice(("running", "disabled"))
        self._wait(5, 50)
        self.cluster.results.clear()
        self.cluster.finish("sync")


@pytest.mark.parametrize("faults", [False, True])
@pytest.mark.parametrize(
    ("seed", "days"),
    [
        (1, 0.3),
        pytest.param(1, 30, marks=LONG_TIMEOUT),
        pytest.param(2, 30, marks=[pytest.mark.stage("variants"), LONG_TIMEOUT]),
    ],
)
def test_alerting_invariants_hold(seed: int, days: float, *, faults: bool) -> None:
    """Maintenance alone sends nothing; with faults, every surely due run starts once or is reported."""
    AlertMonth(seed, days).simulate(faults=faults)


@pytest.mark.stage("mutants")
@pytest.mark.parametrize(
    ("target", "name", "mutant", "faults"),
    [
        (call_rules, "is_false_miss", lambda *_: False, False),
        (call_rules, "has_start", lambda *_: False, True),
        (call_rules, "_covers", lambda *_: True, True),
        (call_rules, "_covers", lambda *_: False, True),
        (schedule_check, "is_accounted_for", lambda *_: False, False),
        (schedule_check, "_has_other_version_run", lambda *_: False, False),
        (schedule_check, "_has_other_version_run", lambda *_: True, True),
        (timers.ProblemTimers, "has_passed_delay", lambda *_: True, False),
        (alert_engine, "overtaken_failure", lambda *_: None, True),
        (notification_policy.Alert, "reopened", lambda alert, *_, **__: alert, True),
    ],
)
def test_checker_detects_each_mutant(
    monkeypatch: pytest.MonkeyPatch, target: object, name: str, mutant: object, *, faults: bool
) -> None:
    """Each rule is needed for a promise."""
    monkeypatch.setattr(target, name, mutant)
    with pytest.raises(AssertionError, match="promise"):
        AlertMonth(1, 1.5).simulate(faults=faults)
