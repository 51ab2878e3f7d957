"""Replicas of `leader cron`: the real timetable and agent, and a model of the scheduler's process.

The agents scan the same lines from /etc/cron.d.
`unit/jobs/crontab/test_scheduler_file.py` shows that a scan of the real copy gives the scheduler's lines.
"""

from functools import partial
from pathlib import Path

from leader.api.scheduler_call import DUE_VARIABLE
from leader.base import clock
from leader.base.durations import MILLISECOND_NS, MINUTE_MS
from leader.jobs.crontab.time_zones import machine_zone
from leader.jobs.scheduler.timetable import Timetable
from tests.support.scheduler import parse_lines
from tests.virtual.harness import shell
from tests.virtual.harness.cron import Cron
from tests.virtual.harness.process import current_process, sleep


class TimetableCron(Cron):
    """Calls the lines as `leader cron` does."""

    def __init__(self, machine, text: str, zone: str) -> None:
        super().__init__(machine)
        self._lines, self.time_zone = parse_lines(text), zone

    def _run(self) -> None:
        environment = self._machine.environment
        timetable = Timetable(self._lines, lambda _: machine_zone(Path("/"), self.time_zone), clock.wall_ms())
        while True:
            sleep(min(1000, MINUTE_MS - clock.wall_ms() % MINUTE_MS) / 1000)
            progress = timetable.advance(clock.wall_ms(), clock.now_ns() // MILLISECOND_NS)
            while timetable.pending:
                line, due_ms = timetable.pending.popleft()
                guard = partial(shell.run, ["leader-once", "-c", line.command])
                current_process().spawn(guard, environment | {DUE_VARIABLE: str(due_ms)})
            if progress.is_new_minute and Path(f"{self._machine.socket}.catch-up").exists():
                current_process().spawn(partial(shell.run, ["leader", "job", "catch-up"]), environment)


def start_replica(cluster, name: str, text: str, zone: str = "UTC", clock_offset_s: float = 0, volume=None):
    """Start a replica whose crontab is `text`, with `{user}` in the place of the user column.

    The directory `volume` becomes its state directory.
    """
    machine = cluster.install_machine(name)
    if volume:
        volume.rename(machine.state)
    machine.cron.stop()
    machine.write_crontab("SHELL=/usr/bin/leader-once\n" + text.format(user="root"))
    machine.step_clock(clock_offset_s)
    machine.cron = TimetableCron(machine, text.format(user=""), zone)
    machine.cron.start()
    machine.start_agent()
    return machine


def begin_stop(replica) -> None:
    """Call no further minute, and hand over, as after SIGTERM. The agent keeps running."""
    replica.cron.hang()
    assert replica.request("/v1/drain-and-pause", {"before_exit": True})[0] == 200
