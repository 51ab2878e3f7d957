"""Read the notifications as a person on call would: which alarms are open, and which jobs were named."""

import re
from collections import defaultdict
from collections.abc import Sequence
from difflib import get_close_matches

from leader.base.durations import MINUTE_MS
from tests.virtual.accidents.workload import IS_LEADER_JOB, IS_LEADER_LINE, JOBS
from tests.virtual.harness.alerts import Notification

ALERT_DELAY_MS = 4 * MINUTE_MS
"""An alert waits a minute for others, and is at most three minutes late."""
EVENT = re.compile(r"may not have run|started \S+ late|no node has a guarded crontab line|^will start late")
RECOVERY = re.compile(r"(?:resolved|no longer monitored): .*; was: (?P<fault>.*)")
UNGUARDED_JOBS = re.compile(r"now runs? (?:on every node|unguarded on [^:]+): ([^(]+)")
STOPPED_IS_LEADER_JOB = re.compile(rf"have stopped: [^(]*\b{IS_LEADER_JOB}-")
JOB_RECOVERY = re.compile(r"has recovered|has succeeded since|was cleared|is no longer")


class AlarmLog:
    """The state after a series of notifications."""

    def __init__(self, notifications: Sequence[Notification]) -> None:
        self.open_jobs: set[str] = set()
        self.open_alarms: list[str] = []
        """The lines of the alarms that concern no job."""
        self.extra_recoveries: list[str] = []
        self._named_until_ms = defaultdict(int)
        self._recovered_jobs: set[str] = set()
        for notification in notifications:
            for line in notification.text.splitlines():
                self._read(line, notification.at_ms)

    def names(self, job: str, due_ms: int) -> bool:
        """Return whether an alert has named a job since a run was due, or was still open then."""
        is_open = job in self.open_jobs or any(job in _unrecorded_jobs(line) for line in self.open_alarms)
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
            self._resolve(recovery["fault"], at_ms)
        else:
            self.open_alarms.append(line)

    def _read_job_line(self, job: str, line: str, at_ms: int) -> None:
        recovery = JOB_RECOVERY.search(line)
        # One line can report both a problem and its end.
        if not recovery or recovery.start() > len(job) + 1:
            self.open_jobs.add(job)
        if "has succeeded since" in line and job in self._recovered_jobs:
            return  # a job that keeps failing recovers only after an hour
        if recovery and job in self.open_jobs:
            self._recovered_jobs.add(job)
            self.open_jobs.remove(job)
            self._named_until_ms[job] = at_ms
        elif recovery:
            self.extra_recoveries.append(line)

    def _resolve(self, fault: str, at_ms: int) -> None:
        """Close the alarm that begins with a fault. The recovery may list other nodes and notes."""
        fault = fault.partition(" (")[0]
        same = [line for line in self.open_alarms if line.startswith(fault)]
        beginnings = {line[: len(fault)]: line for line in self.open_alarms}
        similar = [beginnings[text] for text in get_close_matches(fault, beginnings, n=1, cutoff=0.5)]
        if same or similar:
            alarm = min(same or similar, key=len)
            self.open_alarms.remove(alarm)
            self._named_until_ms.update(dict.fromkeys(_unrecorded_jobs(alarm), at_ms))
        else:
            self.extra_recoveries.append(fault)


def _unrecorded_jobs(alarm: str) -> list[str]:
    """Return the jobs in a crontab's alarm that get no alert of their own, as nothing records their runs."""
    if STOPPED_IS_LEADER_JOB.search(alarm):
        return [IS_LEADER_JOB]
    listed = UNGUARDED_JOBS.search(alarm)
    return listed[1].strip().split(", ") if listed else []
