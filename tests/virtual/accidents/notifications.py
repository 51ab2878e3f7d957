"""Read the notifications as a person on call would: which alarms are open, and which jobs were named."""

import re
from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime
from difflib import get_close_matches
from math import inf

from leader.base.durations import MINUTE_MS, SECOND_MS
from tests.virtual.accidents.faults import Fault
from tests.virtual.accidents.workload import JOBS, with_program_names
from tests.virtual.harness.alerts import Notification

ALERT_DELAY_MS = 4 * MINUTE_MS
"""An alert waits a minute for others, and is at most three minutes late."""
EVENT = re.compile(r"started \S+ late|no node has a guarded crontab line|^(will|waiting to) start late")
RECOVERY = re.compile(r"(?:resolved|no longer monitored): .*; was: (?P<fault>.*)")
UNGUARDED_JOBS = re.compile(r"now runs? (?:on every node|unguarded on [^:]+): ([^(]+)")
JOB_RECOVERY = re.compile(
    r"has recovered|has run again|has succeeded since"
    r"|was \w+ by an operator|was not \w+ after all|is no longer"
)
SLOW_RUN = re.compile(r"is slow on|has ended its slow run")
SERVER_NAME = re.compile(r"\d+\.\d+\.\d+\.\d+:\d+|(?<=the Redis server on )web\d")
NODES = r"(?P<nodes>web\d(?:, web\d)*)"
ALARMS = {
    f"cron is not running on {NODES}": Fault.CRON,
    f"cron on {NODES} did not start a due job": Fault.CRON,
    f"cron on {NODES} (?:ignores|may ignore) /etc/cron.d/jobs[: ]": Fault.CRONTAB,
    f"cancels the guard of /etc/cron.d/jobs on {NODES}": Fault.CRONTAB,
    f"on {NODES}, cron may have overlooked a change": Fault.CRONTAB,
    f"no crontab on {NODES} has a job": Fault.CRONTAB,
    "no node has a guarded crontab line": Fault.CRONTAB,
    r"crontabs (?:of \w+ )?differ between": Fault.DRIFT,
    f"is missing or not executable on {NODES}": Fault.PROGRAM,
    f"the configuration file on {NODES} cannot be reloaded": Fault.CONFIGURATION,
    f"the disk of {NODES} is full": Fault.DISK,
    f"{NODES} moved to another": Fault.MOVED,
    f"two agents run under the name {NODES}": Fault.NAMESAKE,
    f"alerts cannot be delivered by {NODES}": Fault.ALERT_COMMAND,
    f"{NODES} reports: (?:no majority|this node cannot sync)": Fault.NO_MAJORITY,
    f"{NODES} (?:is|are) down, and ": Fault.AGENT,
    f"{NODES} and its Redis server are down": Fault.AGENT,
    "^(?:Redis server|the Redis server on) ": Fault.SERVER,
    "nobody leads": Fault.NO_CANDIDATE,
    "no node can take over": Fault.NO_SPARE,
}
"""By the words of an alarm, the fault that it reports. Each node that they name must have that fault."""
TIME = re.compile(r" at (\d{4}-\S+Z)")


class AlarmLog:
    """The state after a series of notifications."""

    def __init__(self, notifications: Sequence[Notification], jobs: Sequence[str] = JOBS) -> None:
        self.open_jobs: dict[str, int] = {}
        """The jobs with an open alarm about a lost or failed run, and the time of that run."""
        self.slow_jobs: set[str] = set()
        """The jobs with an open alarm about a slow run, which has a recovery of its own."""
        self.open_alarms: list[str] = []
        """The lines of the alarms that concern no job."""
        self.extra_recoveries: list[str] = []
        self._jobs = jobs
        self._sent_ms: dict[str, int] = {}
        self._closed_periods: dict[str, list[tuple[int, int]]] = defaultdict(list)
        self._recovered_jobs: set[str] = set()
        for notification in notifications:
            for line in with_program_names(notification.text).splitlines():
                self._read(line, notification.at_ms)

    def names(self, job: str, due_ms: int, next_good_ms: float = inf) -> bool:
        """Return whether an alarm covers a bad run, given when the job's next good run was due.

        An alarm covers the time from the run that it reports until its recovery.
        The obvious rule is that the bad run must lie in that time.
        But after an outage, an alarm reports only the last of a series of missed runs.
        So it also covers the earlier runs, back to the last good one.
        """
        opened_ms = [self._sent_ms[line] for line in self.open_alarms if job in _unrecorded_jobs(line)]
        still_open = min([self.open_jobs.get(job, inf), *opened_ms]), inf
        periods = *self._closed_periods[job], still_open
        return any(since_ms < next_good_ms and due_ms <= until_ms for since_ms, until_ms in periods)

    def _read(self, line: str, at_ms: int) -> None:
        job = line.partition(" ")[0]
        if EVENT.search(line):
            for name in self._jobs:
                if re.search(rf"{name}\b", line):
                    self._closed_periods[name].append((at_ms, at_ms))
            if job in self.open_jobs:  # a late start is the recovery of a missed run
                self._closed_periods[job].append((self.open_jobs.pop(job), at_ms))
        elif SLOW_RUN.search(line) or (job in self.slow_jobs and "by an operator" in line):
            self._read_slow_run_line(job, line)
        elif job in self._jobs:
            self._read_job_line(job, line, at_ms)
        elif recovery := RECOVERY.match(line):
            self._resolve(recovery["fault"], at_ms)
        else:
            self.open_alarms.append(line)
            self._sent_ms[line] = at_ms

    def _read_slow_run_line(self, job: str, line: str) -> None:
        if "is slow on" in line:
            self.slow_jobs.add(job)
        if job not in self.slow_jobs:
            self.extra_recoveries.append(line)
        elif "has ended" in line or "by an operator" in line:
            self.slow_jobs.remove(job)

    def _read_job_line(self, job: str, line: str, at_ms: int) -> None:
        recovery = JOB_RECOVERY.search(line)
        # One line can report both a problem and its end.
        if not recovery or recovery.start() > len(job) + 1:
            self.open_jobs[job] = min(self.open_jobs.get(job, at_ms), reported_time_ms(line) or at_ms)
        if "has succeeded since" in line and job in self._recovered_jobs:
            return  # a job that keeps failing recovers only after an hour
        if recovery and job in self.open_jobs:
            self._recovered_jobs.add(job)
            self._closed_periods[job].append((self.open_jobs.pop(job), at_ms))
        elif recovery:
            self.extra_recoveries.append(line)

    def _resolve(self, fault: str, at_ms: int) -> None:
        """Close the alarm that begins with a fault. Its counts and notes may have changed since."""
        alarms = [line for line in self.open_alarms if _have_common_subject(line, fault)]
        fault = fault.partition(" (")[0]
        same = [line for line in alarms if line.startswith(fault)]
        beginnings = {line[: len(fault)]: line for line in alarms}
        similar = [beginnings[text] for text in get_close_matches(fault, beginnings, n=1, cutoff=0.5)]
        if same or similar:
            alarm = min(same or similar, key=len)
            self.open_alarms.remove(alarm)
            for job in _unrecorded_jobs(alarm):
                self._closed_periods[job].append((self._sent_ms[alarm], at_ms))
        else:
            self.extra_recoveries.append(fault)


def read_alarm(line: str) -> tuple[Fault | None, set[str]]:
    """Return the fault that a line reports, and the nodes that it blames."""
    for words, fault in ALARMS.items():
        if match := re.search(words, line):
            return fault, set(re.findall(r"\w+", match.groupdict().get("nodes", "")))
    return None, set()


def reported_time_ms(line: str) -> int:
    """Return the time of the run that a line reports, or 0."""
    time = TIME.search(line)
    return int(datetime.fromisoformat(time[1]).timestamp()) * SECOND_MS if time else 0


def _have_common_subject(alarm: str, fault: str) -> bool:
    """Return whether two texts blame a common node or Redis server, or both blame none.

    The lists need not be equal: one alarm can cover several nodes, and its recovery names the last of them.
    """
    first, second = (read_alarm(text)[1].union(SERVER_NAME.findall(text)) for text in (alarm, fault))
    return first == second or bool(first & second)


def _unrecorded_jobs(alarm: str) -> list[str]:
    """Return the jobs in a crontab's alarm that get no alert of their own, as nothing records their runs."""
    listed = UNGUARDED_JOBS.search(alarm)
    return listed[1].strip().split(", ") if listed else []
