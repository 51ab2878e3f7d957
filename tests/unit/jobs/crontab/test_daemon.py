"""Finding the cron daemon and its running jobs, in a fake /proc."""

import os
from types import SimpleNamespace

import psutil
import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.jobs.crontab import daemon
from leader.jobs.crontab.daemon import (
    TICK_NS,
    CronDaemonMonitor,
    CronJobProcess,
    busybox_spool_option,
    cron_time_zone,
    has_unknown_scheduler,
    process_and_ancestors,
    process_start_time,
    running_cron_jobs,
)
from leader.model.node_cron import CronDaemonObservation

OWN_UID, OTHER_UID = 54321, 54322
OWN_NAMESPACE = "own"


class FakeProc:
    """A process table with only `init` in it at first."""

    def __init__(self) -> None:
        self.processes = {}
        self.add(1, "init", parent=0)

    def add(self, pid, command, *, parent=1, uid=0, **details) -> None:
        """Add a process. By default, it leads its group, and has started at the tick `pid`."""
        words = command.split()
        defaults = {"name": words[0].rpartition("/")[2].lower(), "group": pid, "start": pid, "state": "S"}
        defaults |= {"namespace": OWN_NAMESPACE, "depth": 1, "environ": dict}
        self.processes[pid] = SimpleNamespace(
            pid=pid,
            parent=parent,
            cmdline=lambda: words,
            uids=lambda: SimpleNamespace(real=uid),
            username=lambda: f"user{uid}",
            **defaults | details,
        )

    def read(self, pid, name: str) -> bytes:
        """Return the content of /proc/PID/NAME, or nothing if there is no such process."""
        if pid == "self":
            return b"Name:\tleader\nNSpid:\t7\nNSsid:\t7\n"
        if not (each := self.processes.get(pid)):
            return b""
        return {
            "comm": f"{each.name}\n",
            "stat": f"{pid} ({each.name}) {each.state} {each.parent} {each.group} {'0 ' * 16}{each.start}",
            "status": f"Name:\t{each.name}\nNSpid:{'\t7' * each.depth}\nNSsid:\t7\n",
        }[name].encode()

    def has_own_namespace(self, path: str, _own_path: str) -> bool:
        """Compare /proc/PID/ns/pid with that of this process. A namespace of None cannot be inspected."""
        namespace = self.processes[int(path.split("/")[2])].namespace
        if namespace is None:
            raise PermissionError
        return namespace == OWN_NAMESPACE


@pytest.fixture
def proc(monkeypatch):
    """Replace the machine's processes, as the module `daemon` sees them."""
    proc = FakeProc()
    monkeypatch.setattr(daemon, "_read_proc", proc.read)
    monkeypatch.setattr(psutil, "pids", lambda: sorted(proc.processes))
    monkeypatch.setattr(psutil, "Process", proc.processes.__getitem__)
    path = SimpleNamespace(samefile=proc.has_own_namespace)
    monkeypatch.setattr(
        daemon, "os", SimpleNamespace(fsdecode=os.fsdecode, geteuid=lambda: OWN_UID, path=path)
    )
    return proc


@pytest.mark.parametrize(
    ("command", "details", "is_daemon"),
    [
        ("/usr/sbin/cron -f", {}, True),
        ("busybox crond", {}, True),
        ("crond", {"uid": OWN_UID}, True),
        ("crond", {"namespace": None}, True),
        ("crond", {"uid": OTHER_UID}, False),
        ("crond", {"namespace": "container"}, False),
        ("crond", {"namespace": None, "depth": 2}, False),
        ("crond", {"state": "Z"}, False),
        ("/usr/sbin/CRON -f", {}, False),
        ("busybox grep crond", {}, False),
        ("man cron", {}, False),
    ],
)
def test_only_a_cron_of_root_or_this_user_in_this_namespace_is_the_daemon(proc, command, details, is_daemon):
    """Anyone can name a process `cron`, and its copy CRON can outlive the daemon."""
    proc.add(10, command, **details)
    assert CronDaemonMonitor().is_running() is is_daemon


def test_daemon_and_jobs_are_unknown_if_proc_hides_other_users(proc):
    """With `hidepid`, even the first process is invisible."""
    proc.processes.clear()
    assert (CronDaemonMonitor().is_running(), running_cron_jobs()) == (None, None)


def test_monitor_keeps_its_daemon_until_that_process_ends(proc, monkeypatch):
    """A process that gets the same ID has another start time."""
    monkeypatch.setattr(clock, "now_ns", lambda: 20 * TICK_NS + 5000 * MILLISECOND_NS)
    monkeypatch.setattr(clock, "wall_ms", lambda: 60_000)
    monitor = CronDaemonMonitor()
    assert monitor.daemon is None
    proc.add(20, "cron")
    assert monitor.is_running()
    proc.add(10, "cron", start=9999)
    assert (monitor.is_running(), monitor.daemon) == (True, CronDaemonObservation(20, 55_000, 60_000, 20))
    proc.add(20, "sleep", start=21)
    assert (monitor.is_running(), monitor.daemon) == (True, CronDaemonObservation(10, 60_000, 60_000, 9999))
    del proc.processes[10]
    assert (monitor.is_running(), monitor.daemon) == (False, None)


def test_monitor_of_leader_cron_watches_only_the_scheduler(proc):
    """A cron daemon in the same container does not run its lines."""
    proc.add(10, "cron")
    proc.add(20, "leader cron")
    monitor = CronDaemonMonitor(20)
    assert (monitor.is_running(), monitor.daemon.pid) == (True, 20)
    del proc.processes[20]
    assert monitor.is_running() is False


@pytest.mark.parametrize(
    ("command", "spool", "is_unknown"),
    [
        ("sleep", None, False),
        ("supercronic /app/crontab", None, True),
        ("crond -f", "", False),
        ("crond -c -n", "", False),
        ("crond -c /etc/crontabs/", "/etc/crontabs", False),
        ("busybox crond -fc/app", "/app", True),
        ("crond -c /etc/crontabs -c /app", "/app", True),
    ],
)
def test_scheduler_is_unknown_if_it_reads_another_directory(proc, command, spool, is_unknown):
    """BusyBox's last option -c counts, and cronie's has no value."""
    proc.add(10, command)
    assert (busybox_spool_option(), has_unknown_scheduler()) == (spool, is_unknown)


def deny_access():
    """Fail like the reading of another user's environment."""
    raise psutil.AccessDenied


@pytest.mark.parametrize(
    ("environ", "zone"), [(lambda: {"TZ": "JST-9"}, "JST-9"), (dict, ""), (deny_access, None)]
)
def test_time_zone_comes_from_the_environment_of_the_daemon(proc, environ, zone):
    """A daemon without `TZ` differs from one whose environment is unreadable."""
    proc.add(10, "cron", environ=environ)
    assert cron_time_zone() == zone


@pytest.fixture
def busy_cron(proc):
    """Provide a cron whose copy runs the job 30 with two children, and a BusyBox that runs the job 60."""
    proc.add(10, "/usr/sbin/cron -f")
    proc.add(20, "/usr/sbin/CRON -f", parent=10, group=10)
    proc.add(21, "sendmail root", parent=20, group=10)
    proc.add(30, "/bin/sh -c dump", parent=20, uid=OTHER_UID)
    proc.add(31, "gzip", parent=30, group=30, start=100)
    proc.add(32, "dump", parent=30, group=30, start=99)
    proc.add(40, "busybox ash")
    proc.add(41, "vi", parent=40)
    proc.add(50, "busybox crond")
    proc.add(60, "report", parent=50)


@pytest.mark.usefixtures("busy_cron")
def test_running_jobs_are_the_children_of_cron_that_lead_a_process_group():
    """Cron's copies and sendmail stay in cron's group. The oldest child need not have the lowest ID."""
    assert running_cron_jobs() == [
        CronJobProcess(30, "sh", f"user{OTHER_UID}", ("/bin/sh", "-c", "dump"), 30 * TICK_NS, (32, "dump")),
        CronJobProcess(60, "report", "user0", ("report",), 60 * TICK_NS),
    ]


@pytest.mark.usefixtures("busy_cron")
def test_job_that_contains_the_caller_is_left_out():
    """A drain that cron has started would otherwise wait for itself."""
    assert list(process_and_ancestors(31)) == [31, 30, 20, 10, 1]
    assert [job.pid for job in running_cron_jobs(except_pid=31)] == [60]


def test_start_time_is_found_behind_a_name_with_parentheses_and_spaces(proc):
    """A process chooses its own name."""
    proc.add(10, "job", name="a) Z (b", start=777)
    assert (process_start_time(10), process_start_time(11)) == (b"777", b"")
