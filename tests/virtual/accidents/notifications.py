"""Read the notifications as a person on call would: which alarms are open, and which jobs were named."""

import re
from collections import defaultdict
from collections.abc import Sequence
from difflib import get_close_matches

from tests.virtual.accidents.workload import IS_LEADER_JOB, IS_LEADER_LINE, JOBS
from tests.virtual.harness.alerts import Notification

EVENT = re.compile(r"may not have run|started \S+ late|no node has a guarded crontab line|^will start late")
RECOVERY = re.compile(r"(?:resolved|no longer monitored): (.*)")
UNGUARDED_JOBS = re.compile(r"now runs? (?:on every node|unguarded on [^:]+): ([^(]+)")
JOB_RECOVERY = re.compile(r"has recovered|was cleared|is no longer")


class AlarmLog:
    """The state after a series of notifications."""

    def __init__(self, notifications: Sequence[Notification]) -> None:
        self.open_jobs: set[str] = set()
        self.open_alarms: list[str] = []
        """The lines of the alarms that concern no job."""
        self.extra_recoveries: list[str] = []
        self._named_until_ms = defaultdict(int)
        for notification in notifications:
            for line in notification.text.splitlines():
                self._read(line, notification.at_ms)

    def names(self, job: str, due_ms: int) -> bool:
        """Return whether an alert has named a job since a run was due, or was still open then."""
        is_open = job in self.open_jobs or any(job in _unguarded_jobs(line) for line in self.open_alarms)
        return is_open or self._named_until_ms[job] >= due_ms

    def _read(self, line: str, at_ms: int) -> None:
        job = line.partition(" ")[0]
        if EVENT.search(line):
            for name in (*JOBS, IS_LEADER_LINE):
                if re.search(rf"{name}\b", line):
                    self._named_until_ms[IS_LEADER_JOB if name == IS_LEADER_LINE else name] = at_ms
            self.open_jobs.discard(job)  # a late start is the recovery of a missed run
        elif job in JOBS:
            self._read_job_line(job, line, at_ms)
        elif recovery := RECOVERY.match(line):
            self._resolve(recovery[1], at_ms)
        else:
            self.open_alarms.append(line)

    def _read_job_line(self, job: str, line: str, at_ms: int) -> None:
        recovery = JOB_RECOVERY.search(line)
        # One line can report both a problem and its end.
        if not recovery or recovery.start() > len(job) + 1:
            self.open_jobs.add(job)
        if recovery and job in self.open_jobs:
            self.open_jobs.remove(job)
            self._named_until_ms[job] = at_ms
        elif recovery:
            self.extra_recoveries.append(line)

    def _resolve(self, fault: str, at_ms: int) -> None:
        """Close the most similar alarm. A recovery may list other nodes, and leaves out the advice."""
        similar = get_close_matches(fault, self.open_alarms, n=1, cutoff=0.5)
        before_jobs = f"{fault.rpartition(' (')[0]}; "  # a list of jobs can make up most of an alarm
        same = [line for line in self.open_alarms if line.startswith((fault, before_jobs))]
        if same or similar:
            alarm = min(same or similar, key=len)
            self.open_alarms.remove(alarm)
            self._named_until_ms.update(dict.fromkeys(_unguarded_jobs(alarm), at_ms))
        else:
            self.extra_recoveries.append(fault)


def _unguarded_jobs(alarm: str) -> list[str]:
    """Return the jobs that an alarm names as running without their guard."""
    listed = UNGUARDED_JOBS.search(alarm)
    return listed[1].strip().split(", ") if listed else []
