"""Play an accident on a cluster that has only `is-leader` lines and no alert command.

`leader health` and `leader top` are then all that its team watches, so the promise is:

1. No run starts twice.
2. Once a run has been lost for longer than the documented delay, the verdict is OK on no node.
3. After the repair, every node warns about each job that has lost a run, with a report since its last loss.
4. After the repair, jobs start again, and `leader job clear` makes the verdict OK.
5. No node ever shows "web1 led" for a run that did not start on web1. After the repair, results return.

The only exception is a hung cron. While a line is installed nowhere, its job is retired, and rule 2 does not
apply. If the line returns, its runs were lost after all, and rule 3 demands their report.
"""

from collections import Counter
from collections.abc import Iterator

from leader.base.clock import utc_iso
from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.checker import MISSED_DELAY_MS, remaining_problems
from tests.virtual.accidents.faults import Fault, FaultLog
from tests.virtual.accidents.play import (
    OngoingAccidents,
    Timing,
    end_lasting_warnings,
    next_inspection_ns,
)
from tests.virtual.accidents.tables import Target
from tests.virtual.accidents.violations import Rule, Violation

CRONTAB = """\
* * * * * {user} leader is-leader && poll
0 * * * * {user} leader is-leader && cleanup
"""
PERIOD_MINUTES = {"poll": 1, "cleanup": 60}
"""In the order of the lines."""
HUNG_CRON_LIMIT = "If cron hangs and has only `is-leader` lines, the leader does not notice"
"""The words of the exception in `rare-cases.md`."""
AFTERMATH_MINUTES = 3
SAMPLE_INTERVAL_S = 2


class IsLeaderCluster:
    """Starts such a cluster, and compares its runs with its verdicts."""

    def __init__(self, cluster, user: str) -> None:
        cluster.start(CRONTAB.format(user=user), jobs="on_trouble = []")
        self._cluster, self._began_ms = cluster, cluster.wall_ms()
        self.faults = FaultLog(cluster)
        jobs = cluster.machines[0].get("/v1/job-status")["jobs"]
        names = {job["lines"][0]["number"]: job["job"] for job in jobs}
        self.names = {program: names[number] for number, program in enumerate(PERIOD_MINUTES, 1)}
        """The generated name of each program's job."""
        self._shown_as_led: set[tuple[str, int, str]] = set()
        """The job, the due time and the leader of each such result that any node has shown."""

    def watch_until(self, wall_ns: int) -> None:
        """Let time pass, and note the results that the nodes show meanwhile."""
        while (left_ns := wall_ns - self._cluster.wall_ns()) >= 0:
            self._cluster.wait(seconds=min(SAMPLE_INTERVAL_S, left_ns / 1e9 + 0.001))
            for machine in self._cluster.machines:
                if machine.is_agent_responsive:
                    self._shown_as_led |= _results_led(machine)

    def wrong_results(self) -> Iterator[Violation]:
        """Yield the violations of rule 5."""
        for program, name in self.names.items():
            starts = {
                (it.at_ms // MINUTE_MS * MINUTE_MS, it.node) for it in self._cluster.job(program).starts
            }
            for job, due_ms, node in sorted(self._shown_as_led):
                is_excused = node in self.faults.nodes_with(Fault.HUNG_CRON, due_ms, due_ms)
                if job == name and (due_ms, node) not in starts and not is_excused:
                    yield Violation(Rule.JOB_SHOWN_FINE, f"{program}: {node} led", utc_iso(due_ms))
        for machine in self._cluster.machines:
            if self.names["poll"] not in {job for job, _, _ in _results_led(machine)}:
                yield Violation(Rule.NOT_OK_AFTER_REPAIR, f"{machine} shows no result of poll")

    def starts_by_run(self, program: str, age_ms: int = 30 * SECOND_MS) -> dict[int, int]:
        """Count the starts of each run that has been due for this long."""
        period_ms = PERIOD_MINUTES[program] * MINUTE_MS
        starts = Counter(start.at_ms // period_ms * period_ms for start in self._cluster.job(program).starts)
        first_ms = (self._began_ms // period_ms + 1) * period_ms
        return {
            due_ms: starts[due_ms] for due_ms in range(first_ms, self._cluster.wall_ms() - age_ms, period_ms)
        }

    def lost_runs(self, program: str, age_ms: int = 30 * SECOND_MS) -> list[int]:
        """Return the due times of the runs that did not start, unless a cron hung then."""
        lost = (due_ms for due_ms, count in self.starts_by_run(program, age_ms).items() if not count)
        return [due_ms for due_ms in lost if not self.faults.nodes_with(Fault.HUNG_CRON, due_ms, due_ms)]

    def false_oks(self) -> Iterator[Violation]:
        """Yield the current violations of rule 2."""
        now_ms = self._cluster.wall_ms()
        if self.faults.affects_all(Fault.NO_CRONTAB, now_ms, now_ms):
            return
        if any(self.lost_runs(program, MISSED_DELAY_MS) for program in PERIOD_MINUTES):
            for machine in self._cluster.machines:
                if machine.is_agent_responsive and machine.run("leader health").result == 0:
                    yield Violation(Rule.OK_WITHOUT_JOBS, machine.name, self._cluster.time)

    def wrong_runs(self) -> Iterator[Violation]:
        """Yield the violations of rules 1 and 3, and one if the jobs do not start again."""
        for program, name in self.names.items():
            repeated = (due_ms for due_ms, count in self.starts_by_run(program).items() if count > 1)
            yield from (Violation(Rule.REPEATED, program, utc_iso(due_ms)) for due_ms in repeated)
            if lost := self.lost_runs(program):
                for machine in self._cluster.machines:
                    if _last_report_ms(machine, name) < lost[-1]:
                        yield Violation(Rule.UNREPORTED, f"{program} on {machine}", utc_iso(lost[-1]))
        if not list(self.starts_by_run("poll").values())[-1]:
            yield Violation(Rule.NOT_RESUMED, "poll")


def _results_led(machine) -> set[tuple[str, int, str]]:
    results = machine.get("/v1/annotations")["is_leader_results"]
    return {
        (job, it["due_ms"], it["node"]) for it in results if it["outcome"] == "led" for job in it["job_names"]
    }


def _last_report_ms(machine, job: str) -> int:
    """Return the time of the warning that `leader health` shows about a job's lost runs, or 0."""
    health = machine.run("leader health")
    if health.result == 0 or job not in health.output:
        return 0
    problems = machine.get("/v1/verdict")["problems"]
    return max((it["at_ms"] for it in problems if (it["kind"], it["job"]) == ("lost-runs", job)), default=0)


def play_is_leader_accident(
    cluster, user: str, strikes: dict[str, Target], timing: Timing
) -> list[Violation]:
    """Let accidents strike, repair them, and return the broken promises."""
    observed, violations = IsLeaderCluster(cluster, user), []
    cluster.wait_until(timing.strike)
    accidents = OngoingAccidents(cluster, strikes)
    observed.faults.observe()
    while next_inspection_ns(cluster) < cluster.wall_ns_at(timing.repair):
        observed.watch_until(next_inspection_ns(cluster))
        violations += observed.false_oks()
        accidents.continue_due_steps(observed.faults)
    if cluster.time < timing.repair:  # while nobody leads, each node's `leader health` waits a few seconds
        observed.watch_until(cluster.wall_ns_at(timing.repair))
    accidents.repair(observed.faults)
    for _ in range(AFTERMATH_MINUTES):
        observed.watch_until(next_inspection_ns(cluster))
    violations += [*observed.wrong_runs(), *observed.wrong_results()]
    end_lasting_warnings(cluster, list(observed.names.values()), observed.faults)
    return [*violations, *remaining_problems(cluster)]
