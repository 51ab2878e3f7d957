"""The manual's recipes for a job at 9:00 in New York, under Debian's cron on a machine that uses UTC.

All services and jobs share one shifted clock. Between two visited days, cron and the agent are stopped.
"""

import json
import time
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest

from leader.base.clock import wall_ms
from tests.chaos.clocks import WallClock, compiled_shim
from tests.packaging.installed import configure, installed, wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.support.pages import blocks
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron", "gcc"),
    pytest.mark.timeout(900),
]
SECTION, NEW_YORK = "Another time zone", ZoneInfo("America/New_York")
DAY, STARTUP, TIMEOUT_S = timedelta(days=1), timedelta(seconds=30), 300
CLOCK_VARIABLES = f"LD_PRELOAD={SHARED}/clock_shim.so CHAOS_CLOCK={SHARED}/clock"
SLEEP = '#!/bin/sh\n[ "$1" = 1h ] || exec /usr/bin/real-sleep "$@"\necho 1 hour > /run/slept\n'
REPORT = f"""#!/bin/sh
TZ=America/New_York date --date "now $(cat /run/slept)" '+%F %H:%M' >> {SHARED}/reports
: > /run/slept
"""
"""`sleep 1h` returns at once, and the report adds that hour to the time that it records."""
LOCAL_CRONTAB = "SHELL=/usr/bin/leader-once\n0 9 * * * LEADER_JOB=report LEADER_CATCH_UP=6h /srv/report\n"


class ShiftedNode:
    """A packaged node whose date can be set."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self._clock = WallClock(machine.shared / "clock", compiled_shim(machine.shared))
        machine.write("/etc/systemd/system/service.d/clock.conf", f"[Service]\nEnvironment={CLOCK_VARIABLES}")
        machine.write("/etc/environment", CLOCK_VARIABLES.replace(" ", "\n") + "\n")
        machine.do("ln -sf /usr/share/zoneinfo/Etc/UTC /etc/localtime; mv /usr/bin/sleep /usr/bin/real-sleep")
        machine.write("/usr/bin/sleep", SLEEP, 0o755)
        machine.write("/srv/report", REPORT, 0o755)
        machine.do(f"touch /run/slept {SHARED}/reports; rm -f /etc/crontab")
        machine.do("systemctl daemon-reload; systemctl restart 'redis@*'")
        configure(machine)

    def do(self, command: str) -> str:
        """Run a command under the shifted clock."""
        return self.machine.do(f"{CLOCK_VARIABLES} {command}")

    def install_crontab(self, text: str) -> None:
        """Install root's crontab."""
        self.machine.write("/run/crontab", text)
        self.machine.do("crontab /run/crontab")

    def restart_before(self, moment: datetime) -> None:
        """Stop cron and the agent, and start them shortly before that time."""
        self.machine.do("systemctl stop cron leader")
        self._clock.set_ahead((moment - STARTUP).timestamp() - wall_ms() / 1000)
        self.machine.do("systemctl start cron leader")
        wait_until_leader(self.machine)

    def wait_for_report(self, day: date) -> str:
        """Wait for a day's only report and its result, and return its time in New York."""
        file = self.machine.shared / "reports"
        try:
            until(lambda: str(day) in file.read_text(), f"the report of {day} runs", TIMEOUT_S, poll_s=0.5)
        except AssertionError as error:
            error.add_note(self.do("leader jobs report") + self.machine.log("leader"))
            raise
        until(lambda: "done" in self.states_on(day), "its result is recorded", poll_s=0.5)
        (line,) = (line for line in file.read_text().splitlines() if str(day) in line)
        return line.split()[1]

    def wait_for_schedule_check(self) -> None:
        """Wait until missed runs are detected, which begins when an agent has first run for a minute."""
        is_saved = "grep -q ^schedule-checks /var/lib/leader/records-test.log"
        until(lambda: self.machine.succeeds(is_saved), "the schedules are checked", TIMEOUT_S, poll_s=1)

    def states_on(self, day: date) -> list[str]:
        """Return the states of the report's runs on that day."""
        runs = json.loads(self.do(f"leader job runs report --on {day} --json"))["runs"]
        return [run["state"] for run in runs]


@pytest.fixture
def shifted(deb: Path) -> Iterator[ShiftedNode]:
    """Boot a node whose agent and cron do not run yet."""
    with installed(deb) as machine:
        yield ShiftedNode(machine)


def at(day: date, hour: int) -> datetime:
    """Return a full hour in New York."""
    return datetime(day.year, day.month, day.day, hour, tzinfo=NEW_YORK)


def clock_changes() -> list[date]:
    """Return the two days on which New York changes its clocks next year, when all files are old."""
    days = (date(time.gmtime().tm_year + 1, 1, 1) + number * DAY for number in range(365))
    return [day for day in days if at(day, 0).utcoffset() != at(day, 9).utcoffset()]


@pytest.mark.parametrize("recipe", ["all-jobs", "one-job"])
def test_report_runs_at_nine_in_new_york_across_both_clock_changes(shifted: ShiftedNode, recipe: str) -> None:
    """Each day has one run in the history. Of two runs that an outage misses, the second starts late."""
    (commands,), (crontab,) = blocks("sh", SECTION), blocks("crontab", SECTION)
    if recipe == "all-jobs":
        shifted.machine.do(commands)
    shifted.install_crontab(LOCAL_CRONTAB if recipe == "all-jobs" else crontab)

    spring, autumn = clock_changes()
    days = (spring - DAY, spring, autumn - DAY, autumn)
    for day in days:
        shifted.restart_before(at(day, 9) if recipe == "all-jobs" else at(day, 13).replace(tzinfo=UTC))
        assert shifted.wait_for_report(day) == "09:00"

    shifted.wait_for_schedule_check()
    shifted.restart_before(at(autumn + 2 * DAY, 11))
    assert "11:00" <= shifted.wait_for_report(autumn + 2 * DAY) <= "11:05"
    assert [shifted.states_on(day) for day in days] == [["done"]] * len(days)
    assert shifted.states_on(autumn + DAY) == ["missed"]
    assert "Nothing is wrong" in shifted.do("leader doctor")


def test_zone_variables_in_a_crontab_move_no_job(shifted: ShiftedNode) -> None:
    """The line runs at 9:00 UTC, and only its command sees the zone."""
    settings = "TZ=America/New_York\nCRON_TZ=America/New_York\n"
    shifted.install_crontab(settings + LOCAL_CRONTAB.replace("/srv/report", "date > /run/date; /srv/report"))
    day, _ = clock_changes()
    shifted.restart_before(at(day, 9).replace(tzinfo=UTC))
    assert shifted.wait_for_report(day) == "05:00"
    assert "EDT" in shifted.do("cat /run/date")
