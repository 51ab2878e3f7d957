"""Rules for job controls that need several crontabs or the cluster: parents and cycles.

In `LEADER_JOB=report LEADER_NEEDS=import COMMAND`, import is the parent, and report is its child. A job's key
is its name and its election. `rule.py` explains the terms for the parts of a line.
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from difflib import get_close_matches
from functools import cache
from graphlib import CycleError, TopologicalSorter
from itertools import islice, pairwise

from leader.api.job_settings import DEFAULT_SETTINGS, RERUN, JobSettings
from leader.base import clock
from leader.base.durations import HOUR_MS, format_duration
from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.doctor import (
    CRITICAL,
    WARNING,
    DoctorFinding,
    Findings,
)
from leader.guards.line_name import job_name_for_line
from leader.jobs.crontab.inventory_lines import schedule_text, to_schedule
from leader.jobs.crontab.job_lines import cron_root
from leader.jobs.crontab.parser import CrontabLine, ParsedCrontab
from leader.jobs.crontab.time_zones import machine_zone, named_zone
from leader.jobs.crontab.user_lookup import first_name
from leader.model.runs import JobKey
from leader.model.schedule import MAX_SEARCH_MS, Schedule, TimeZone

MAX_FINDINGS = 20
"""For each rule about parents. An unknown one or a cycle costs a search through all jobs."""
SAMPLED_RUNS = 7
SOONER_FACTOR = 5
"""A parent is due just after its child if its previous time is at least this much further away."""
JOB_ASSIGNMENT = re.compile(r"""\bLEADER_JOB=["']?([\w.-]+)""")
type _Times = tuple[Schedule, TimeZone]


@immutable
class ClusterJobFacts:
    """What the running cluster adds to the checked crontabs. The default is for a check without one."""

    job_names: Collection[str] | None = None
    """The jobs on all nodes that record results, including those that only a timer or the library starts."""
    nodes_without_election: Mapping[str, Sequence[str]] = frozendict()
    """The nodes that lack each election which another node can lead, and this one does not have."""
    short_names: Mapping[str, str] = frozendict()
    """The short names of the cluster's jobs, by exact name."""


NO_CLUSTER = ClusterJobFacts()


@immutable
class JobDefinition:
    """One valid call of a job in a crontab."""

    key: JobKey
    location: str
    timing: tuple[str, str]
    """The schedule and its time zone, as they are written."""
    schedule: Schedule
    settings: JobSettings = DEFAULT_SETTINGS
    mentions_rerun: bool = False
    """Also true for `LEADER_RERUN=0`, which marks a job that must not be repeated."""
    records_results: bool = True
    """False for an `is-leader` line. It has a definition for each name by which a child may mean it."""
    short_name: str = ""

    @property
    def name(self) -> str:
        """What a finding calls the job. Its parents are called as `LEADER_NEEDS` has them."""
        return self.short_name or self.key[0]


def job_definitions(crontab: ParsedCrontab) -> Iterator[JobDefinition]:
    """Yield the jobs of a crontab."""
    for line in crontab.guarded:
        location = printable(f"{crontab.name}:{line.number}")
        timing = schedule_text(line.entry), line.entry.zone_name(crontab.host.cron)
        common = location, timing, to_schedule(line.entry, crontab.host.cron)
        for job in filter(lambda job: job.names, line.once_jobs):
            key = job.names[0], job.values.get("--election", "default")
            yield JobDefinition(key, *common, job.settings, bool(job.values.get(RERUN.option)))
        for key in _is_leader_keys(crontab, line):
            yield JobDefinition(key, *common, records_results=False)


def _is_leader_keys(crontab: ParsedCrontab, line: CrontabLine) -> Iterator[JobKey]:
    """Yield an `is-leader` line's generated name, its program, and any `LEADER_JOB`.

    A child may mean `leader is-leader && backup` by `backup-k3vq7xw2ma`, or just by `backup`.
    """
    call = next((call for _, call in line.calls if call.name == "is-leader"), None)
    # If the line has `leader once` too, the caller has already yielded that as its job.
    if call is None or line.script is None or line.once_jobs:
        return
    # The call's only name is its election. An invalid call may have none.
    election, text = (*call.parsed.names, "")[0], line.script.text.text
    generated = job_name_for_line(first_name(line.entry.user or crontab.owner), election, os.fsencode(text))
    for name in (generated, generated.rpartition("-")[0], *JOB_ASSIGNMENT.findall(text)):
        yield name, election


def check_job_controls(
    jobs: Sequence[JobDefinition], cluster: ClusterJobFacts = NO_CLUSTER
) -> list[DoctorFinding]:
    """Check the jobs of all crontabs together."""
    unrecorded = {job.key[0]: job.location for job in jobs if not job.records_results}
    jobs = [
        replace(job, short_name=cluster.short_names.get(job.key[0], ""))
        for job in jobs
        if job.records_results
    ]
    graph = _JobGraph(jobs)
    return [
        *islice(_parent_cycles(graph), MAX_FINDINGS),
        *islice(_unknown_parents(jobs, unrecorded, cluster.job_names), MAX_FINDINGS),
        *islice(_later_parents(jobs, graph), MAX_FINDINGS),
        *_missing_reruns(jobs, graph),
    ]


class _JobGraph:
    def __init__(self, jobs: Sequence[JobDefinition]) -> None:
        self.lines: dict[JobKey, list[JobDefinition]] = {}
        for job in jobs:
            self.lines.setdefault(job.key, []).append(job)
        self._first_by_name = {key[0]: key for key in sorted(self.lines, reverse=True)}
        self.edges = {key: [*self.parents(job) for job in lines] for key, lines in self.lines.items()}
        """The parents of each job, from all its lines."""

    def parents(self, job: JobDefinition) -> list[JobKey]:
        """Return the parents that have a line. Like the agent, prefer those in the job's own election."""
        keys = ((name, job.key[1]) for name in job.settings.parents if name in self._first_by_name)
        return [key if key in self.lines else self._first_by_name[key[0]] for key in keys]


def _parent_cycles(graph: _JobGraph) -> Findings:
    """Report each cycle, such as "a needs b, which needs a", and then search the remaining jobs for more.

    Finding `crontab-parent-cycle`: Jobs wait for each other in a circle through `LEADER_NEEDS`, which can
    keep all of them from starting.
    """
    edges = graph.edges
    while cycle := _find_cycle(edges):
        # A job may have several lines. Name the one whose LEADER_NEEDS has the next job of the cycle.
        location = next(job.location for job in graph.lines[cycle[0]] if cycle[1] in graph.parents(job))
        # Jobs that are due at different times can take turns, once one of them has been started by hand.
        # Jobs with the same timing cannot, and neither can a single job that needs itself.
        timings = {job.timing for key in cycle for job in graph.lines[key]}
        is_certain = len(timings) == 1 or len(set(cycle)) == 1
        first, *others = (name for name, _ in cycle)
        yield DoctorFinding(
            CRITICAL if is_certain else WARNING,
            "crontab-parent-cycle",
            f"{location}: {first} needs {', which needs '.join(others)}",
            "no job of a cycle can start"
            + ("" if is_certain else " while the one before it has not succeeded"),
            f"remove {others[0]} from the LEADER_NEEDS of {first}, or break the cycle elsewhere",
        )
        edges = {key: parents for key, parents in edges.items() if key not in cycle}


def _find_cycle(edges: Mapping[JobKey, Sequence[JobKey]]) -> list[JobKey]:
    """Return jobs of which each needs the next, with the first one repeated at the end; or nothing."""
    try:
        TopologicalSorter(edges).prepare()
    except CycleError as error:
        return list(reversed(error.args[1]))
    return []


def _unknown_parents(
    jobs: Sequence[JobDefinition], unrecorded: Mapping[str, str], cluster_names: Collection[str] | None
) -> Findings:
    """Warn once of each unknown parent. It is not critical: a timer's job is unknown until its first run.

    `unrecorded` has the locations of the `is-leader` lines, by name. They record no result that a child could
    wait for. `cluster_names` is None if no running cluster was asked for its jobs.

    Finding `crontab-parent-unknown`: `LEADER_NEEDS` names an unknown job or an `is-leader` line, so the
    waiting job does not start and raises an alert. If the unknown job is started elsewhere, as by a timer,
    there is nothing to do.
    """
    known = {job.key[0] for job in jobs}.union(cluster_names or ())
    searched = "in the checked files" if cluster_names is None else "that the cluster knows"
    # In reverse, so that each unknown name keeps the first job that needs it.
    children = {name: job for job in reversed(jobs) for name in job.settings.parents if name not in known}
    for name, job in sorted(children.items()):
        if name in unrecorded:
            fault = "whose guard is-leader releases no other job"
            remedy = f"in {unrecorded[name]}, replace that guard with: leader once {name} -- COMMAND"
        else:
            fault = f"which is no job {searched}"
            similar = get_close_matches(name, known - {job.key[0]}, 1)  # a job must not need itself
            remedy = f"write {similar[0]}" if similar else f"give that job's line LEADER_JOB={name}"
            remedy += f", unless another crontab, a timer or a program starts {name}"
        yield DoctorFinding(
            WARNING,
            "crontab-parent-unknown",
            f"{job.location}: {job.name} needs {name}, {fault}",
            "without that job's success it does not start, and raises an alert",
            remedy,
        )


def _later_parents(jobs: Sequence[JobDefinition], graph: _JobGraph) -> Findings:
    """Warn of a parent that is due just after its child, as if the child would wait for it.

    Finding `crontab-parent-later`: A job is due shortly before the job that its `LEADER_NEEDS` names, so it
    can start on that job's previous success, without waiting for the new run. If that is intended, there is
    nothing to do.
    """
    now_ms, find_delay_ms = clock.wall_ms(), cache(_parent_delay_ms)

    @cache
    def zone_of(name: str) -> TimeZone:
        return named_zone(name) or machine_zone(cron_root(), None)

    def times_of(job: JobDefinition) -> _Times:
        return job.schedule, zone_of(job.timing[1])

    parent_times = cache(lambda key: frozenset(map(times_of, graph.lines[key])))
    for job in jobs:
        # Of two jobs that need each other, one must come first. The rule for cycles reports them.
        for key in (key for key in graph.parents(job) if job.key not in graph.edges[key]):
            if delay_ms := find_delay_ms(times_of(job), parent_times(key), now_ms):
                child, parent, delay = job.name, key[0], format_duration(delay_ms)
                yield DoctorFinding(
                    WARNING,
                    "crontab-parent-later",
                    f"{job.location}: {child} needs {parent}, which is due {delay} after it",
                    f"it can start on the previous success of {parent}, without waiting for the new run",
                    f"schedule {child} at the time of {parent} or later, unless it needs the previous run",
                )


def _parent_delay_ms(child: _Times, parents: Collection[_Times], now_ms: int) -> int:
    """Return how soon a parent is due after most runs of its child, or 0 unless that looks like a mistake."""

    def first_due_ms(after_ms: int, until_ms: int) -> int:
        firsts = (next(schedule.due_times(zone, after_ms, until_ms), 0) for schedule, zone in parents)
        return min(filter(None, firsts), default=0)

    schedule, zone = child
    periods = list(islice(pairwise(schedule.due_times(zone, now_ms, now_ms + MAX_SEARCH_MS)), SAMPLED_RUNS))
    delays_ms = []
    for at_ms, next_ms in periods:
        parent_ms = first_due_ms(at_ms, min(at_ms + HOUR_MS, next_ms - 1))
        if parent_ms and not first_due_ms(at_ms - SOONER_FACTOR * (parent_ms - at_ms), at_ms):
            delays_ms.append(parent_ms - at_ms)
    return min(delays_ms) if 2 * len(delays_ms) > len(periods) else 0


def _missing_reruns(jobs: Sequence[JobDefinition], graph: _JobGraph) -> Findings:
    """Warn of a job without `LEADER_RERUN` whose parent has it. `LEADER_RERUN=0` silences this.

    `LEADER_RERUN=1h` repeats a run that a crash has interrupted, within that window of one hour.

    Finding `crontab-parent-rerun`: A job lacks `LEADER_RERUN`, but the job that it waits for has it. If a
    crash interrupts both, only that other job is repeated, and the waiting job's run is lost.
    """
    windows_ms = {job.key: job.settings[RERUN] for job in jobs if job.settings[RERUN]}
    for job in jobs:
        parent = next((key for key in graph.parents(job) if key in windows_ms), None)
        if parent and not job.mentions_rerun:
            yield DoctorFinding(
                WARNING,
                "crontab-parent-rerun",
                f"{job.location}: {job.name} lacks the LEADER_RERUN of {parent[0]}, for which it waits",
                f"a crash during the wait interrupts both, and only {parent[0]} is repeated",
                f"add LEADER_RERUN={format_duration(windows_ms[parent])}, "
                "or LEADER_RERUN=0 if the job is not safe to repeat",
            )
