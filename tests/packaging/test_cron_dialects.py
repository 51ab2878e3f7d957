"""The cron dialects, compared with the real crons of Debian 12 and 13 and with cronie.

Cron logs what it rejects and runs `@reboot` lines when it starts, so only a few tests wait for a minute.
"""

import os
import pwd
import re
import select
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from leader.base.clock import wall_ms
from leader.base.durations import DAY_S
from leader.cli.crontabs import doctor_host
from leader.jobs.crontab.acceptance import link_problem
from leader.jobs.crontab.crontab_file import load_crontab
from leader.jobs.crontab.detection import detect_cron
from leader.jobs.crontab.dialects import parse_schedule
from leader.jobs.crontab.execution.job_context import cron_environment
from leader.jobs.crontab.execution.manual_run import split_command
from leader.jobs.crontab.job_lines import read_job_lines
from leader.jobs.crontab.late_users import RELOAD_MARGIN_MS, last_absence_ms, loaded_by_ms
from leader.jobs.crontab.parser import CronHostEnvironment
from leader.jobs.crontab.service import read_cron_service
from leader.jobs.inventory.reload_tracker import CronProcess
from leader.model.job_status import JobStatus
from tests.integration.unusual_crontabs import VALID_LINE, crontabs
from tests.packaging.machine import HOST_ROOT, SHARED, Machine, machine
from tests.support.doctor import check_text
from tests.support.polling import until
from tests.support.reloads import FIXED_MTIME, ReloadScans, swap_link

pytestmark = [
    pytest.mark.stage("debian13"),
    pytest.mark.needs("root", "cron", "nsenter", "unshare"),
    pytest.mark.timeout(600),
]
TIMEOUT_S = 150
SPOOL = "/var/spool/cron/crontabs"
LOADED = "true all crontabs are loaded"
"""A command that cron logs when it starts it, which is after it has logged all rejections."""
REJECTION = re.compile(r"\) (?:ERROR|WRONG|NUMBER|CAN'T OPEN|BAD|bad|missing|too many|getpwnam)")
OPTIONS = ("-n true", "-n\t true", "-n", "-n ", "-ntrue", "-n -n true", "-q true", "- true")


@dataclass
class RealCron:
    """A machine with a cron service, whose syslog messages arrive at `syslog`."""

    node: Machine
    unit: str
    syslog: socket.socket
    log: list[str] = field(default_factory=list)

    @property
    def root(self) -> Path:
        """The machine's root directory, as this process sees it."""
        return Path(f"/proc/{self.node.first}/root")

    def host(self) -> CronHostEnvironment:
        """Return the doctor's view of the machine."""
        return replace(doctor_host(), cron=detect_cron(self.root), root=self.root)

    def write(self, name: str, text: str) -> None:
        """Write a file without starting a process, since there are hundreds."""
        file = self.root / name.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text.encode())
        file.chmod(0o600)

    def start(self) -> None:
        """Start cron, and wait until it has loaded the crontabs."""
        self.write("/etc/crontab", f"@reboot root {LOADED}\n")
        self.node.do(f"systemctl start {self.unit}")
        self.wait_for_log(f"CMD ({LOADED})")

    def wait_for_log(self, text: str) -> None:
        """Read the log up to the next message that contains the text."""
        while select.select([self.syslog], [], [], TIMEOUT_S)[0]:
            self.log.append(self.syslog.recv(65536).decode(errors="replace"))
            if text in self.log[-1]:
                return
        raise AssertionError(f"cron has not logged {text!r}: {self.log[-20:]}")

    def rejects(self, name: str) -> bool:
        """Return whether cron has logged an error for the file with this base name."""
        mention = re.compile(rf"[/*(]{re.escape(name)}\)")
        return any(name in line and mention.search(line) and REJECTION.search(line) for line in self.log)

    def wait_for_end_of_jobs(self) -> None:
        """Wait until all jobs of the current minute have ended."""
        daemon = self.node.shown(self.unit, "MainPID")
        until(lambda: not self.node.succeeds(f"pgrep --parent {daemon}"), "all jobs end", TIMEOUT_S)

    def schedule_advice(self, schedule: str) -> str:
        """Return the doctor's remedies for a guarded line's schedule."""
        found = check_text("/etc/cron.d/jobs", f"{schedule} root leader once a -- true\n", (), self.host())
        return " ".join(each.remedy for each in found if each.code in ("crontab-never", "crontab-schedule"))

    def output(self, name: str) -> str:
        """Wait for the file that a job moves into the shared directory, and return its text."""
        file = self.node.shared / name

        def exists() -> bool:
            # A full syslog socket would block cron.
            while select.select([self.syslog], [], [], 0)[0]:
                self.log.append(self.syslog.recv(65536).decode(errors="replace"))
            return file.exists()

        until(exists, f"cron runs the job {name}", TIMEOUT_S)
        return file.read_text()


def save_as(name: str) -> str:
    """Return the end of a command that publishes its output atomically."""
    return f"> {SHARED}/{name}.part; mv {SHARED}/{name}.part {SHARED}/{name}"


@pytest.fixture(params=["debian12", "debian13", "cronie"])
def cron(request: pytest.FixtureRequest, debian13_root: Path) -> Iterator[RealCron]:
    """Boot a machine without crontabs, on which cron is not started yet."""
    unit = "cronie" if request.param == "cronie" else "cron"
    with (
        machine(HOST_ROOT if request.param == "debian12" else debian13_root) as node,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog,
    ):
        if unit == "cronie":
            node.do("apt-get install --yes --no-install-recommends cronie", within_s=TIMEOUT_S)
        node.do(f"systemctl stop {unit}; rm -f /etc/cron.d/* {SPOOL}/* /run/cron*.reboot")
        syslog.bind(str(node.shared / "log"))
        node.do(f"chmod 777 {SHARED} {SHARED}/log; ln -sf {SHARED}/log /dev/log")
        # cronie skips the jobs of a user whose home directory is missing.
        node.do("mkdir -p /var/www")
        yield RealCron(node, unit, syslog)


def test_doctor_reports_exactly_the_syntax_that_cron_rejects(cron: RealCron) -> None:
    """Cron reads some 900 files with unusual schedules, variables, users, commands and options."""
    files = crontabs()
    files |= {f"option-{at}": f"* * * * * root {text}\n{VALID_LINE}" for at, text in enumerate(OPTIONS)}
    if cron.unit == "cronie":
        # Except as a minute, this range exceeds its field, and cronie's random choice decides the outcome.
        files = {name: text for name, text in files.items() if " 0~59" not in text}
    for name, text in files.items():
        cron.write(f"/etc/cron.d/{name}", text)
    cron.start()
    # Stop it before the next minute starts a job from each file.
    cron.node.do(f"systemctl kill --signal KILL {cron.unit}; systemctl stop {cron.unit}")
    host = cron.host()

    def is_reported(name: str) -> bool:
        found = check_text(f"/etc/cron.d/{name}", files[name], (), host)
        if not host.cron.caches_unknown_users:
            # This cron looks up the user only when the line is due, so it logs nothing now.
            found = [finding for finding in found if finding.code != "crontab-user-unknown"]
        return any(f"{host.cron.name} ignores the" in finding.why for finding in found)

    rejected = set(filter(cron.rejects, files))
    wrong = [
        f"cron {'rejects' if name in rejected else 'accepts'} {name}: {text.removesuffix(VALID_LINE)[:60]!r}"
        for name, text in files.items()
        if (name in rejected) != is_reported(name)
    ]
    assert not wrong, "\n".join(wrong)
    assert len(rejected) > len(files) // 4


def test_range_that_ends_on_day_zero_never_runs_and_is_reported(cron: RealCron) -> None:
    """Each range is meant to cover the whole week, so today's weekday does not matter."""
    for days in ("mon-sun", "1-0", "1-7"):
        cron.write(f"/etc/cron.d/{days}", f"* * * * {days} root echo ran {save_as(days)}\n")
    cron.start()
    assert cron.output("1-7") == "ran\n"
    assert cron.schedule_advice("* * * * 1-7") == ""
    cron.wait_for_end_of_jobs()
    for days in ("mon-sun", "1-0"):
        assert not (cron.node.shared / days).exists()
        assert not cron.rejects(days)
        assert f"{days} as 1-7" in cron.schedule_advice(f"* * * * {days}")


@pytest.mark.parametrize("cron", ["cronie"], indirect=True)
def test_weekdays_of_a_range_and_its_warning_match_cronie(cron: RealCron) -> None:
    """Cronnext has the daemon's parser, and is asked about each day of one week."""
    sunday_s = 3 * DAY_S  # 4 January 1970
    expected = {
        "sat-sun": (set(), "sat-sun as 6-7"),
        "mon-sun": (set(), "mon-sun as 1-7"),
        "6-0": (set(), "6-0 as 6-7"),
        "wed,sat-sun": ({3}, "sat-sun as 6-7"),
        "6-7": ({6, 0}, ""),
    }
    for days, (weekdays, advice) in expected.items():
        schedule = f"0 6 * * {days}"
        cron.write("/var/lib/weekly", f"{schedule} true\n")
        listing = cron.node.do(
            f"for day in 0 1 2 3 4 5 6; do start=$(({sunday_s} + day * {DAY_S})); "
            f"TZ=UTC cronnext -t $start -q $((start + {DAY_S})) /var/lib/weekly; done; true"
        )
        started = {(int(at_s) - sunday_s) // DAY_S for at_s in re.findall(r"next: (\d+)", listing)}
        parsed = parse_schedule(schedule, detect_cron(cron.root))
        assert parsed is not None
        assert started == parsed.days_of_week == weekdays, (days, listing)
        remedy = cron.schedule_advice(schedule)
        assert advice in remedy if advice else not remedy


def test_tz_moves_no_schedule_and_gets_a_note(cron: RealCron) -> None:
    """The crontab's zone is twelve hours ahead of cron's. Each line has two hours, in case one ends."""
    cron.write(f"/etc/systemd/system/{cron.unit}.service.d/zone.conf", "[Service]\nEnvironment=TZ=UTC0\n")
    cron.node.do("systemctl daemon-reload")
    hour = int(cron.node.do("date --utc +%H"))
    text = "TZ=NZST-12\n" + "".join(
        f"* {first % 24},{(first + 1) % 24} * * * root date +\\%Z {save_as(name)}; leader is-leader\n"
        for name, first in (("unmoved", hour), ("moved", hour + 12))
    )
    cron.write("/etc/cron.d/zone", text)
    cron.start()
    assert cron.output("unmoved") == "NZST\n"
    cron.wait_for_end_of_jobs()
    assert not (cron.node.shared / "moved").exists()
    assert "crontab-zone-ignored" in {
        each.code for each in check_text("/etc/cron.d/zone", text, (), cron.host())
    }


def test_link_rules_match_cron(cron: RealCron) -> None:
    """Each file is either logged as rejected, or its job runs."""
    links = {
        "/etc/cron.d/hard": "ln {target} {name}",
        "/etc/cron.d/symbolic": "ln -sr {target} {name}",
        "/etc/cron.d/foreign": "ln -sr {target} {name}; chown -h www-data {name}",
        "/etc/cron.d/both": "ln -sr {target} {name}; ln {target} {target}.second",
        f"{SPOOL}/root": "ln {target} {name}",
        f"{SPOOL}/daemon": "chown daemon {target}; ln -sr {target} {name}",
    }
    for name, command in links.items():
        job, user = Path(name).name, "" if name.startswith(SPOOL) else "root"
        cron.write(f"/var/lib/{job}.cron", f"@reboot {user} echo ran {save_as(job)}\n")
        cron.node.do(command.format(target=f"/var/lib/{job}.cron", name=name))
    cron.start()
    dialect = detect_cron(cron.root)
    for name in links:
        problem = link_problem(name, (cron.root / name.lstrip("/")).stat(), dialect, cron.root)
        assert bool(problem) == cron.rejects(Path(name).name), (name, cron.log)
        if not problem:
            assert cron.output(Path(name).name) == "ran\n"


def test_manual_run_has_the_command_and_environment_of_cron(
    cron: RealCron, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This covers the default PATH, PAM's variables, cronie's `-n`, and the `TZ` of the service."""
    option = "-n" if cron.unit == "cronie" else ""
    jobs = {
        "system-root": ("/etc/cron.d/first", "root"),
        "system-user": ("/etc/cron.d/second", "www-data"),
        "spool-root": (f"{SPOOL}/root", ""),
    }
    for job, (file, user) in jobs.items():
        cron.write(file, f"@reboot {user} {option} env {save_as(job)}; exit; leader once {job} -- true\n")
    (cron.root / "etc/environment").write_text("PROXY=on\nPATH=/usr/bin:/opt/bin\n")
    cron.write(f"/etc/systemd/system/{cron.unit}.service.d/zone.conf", "[Service]\nEnvironment=TZ=JST-9\n")
    cron.node.do("systemctl daemon-reload")
    cron.start()

    daemon_environment = cron.node.do(f"cat /proc/{cron.node.shown(cron.unit, 'MainPID')}/environ")
    assert f"TZ={read_cron_service(cron.root).environment['TZ']}" in daemon_environment.split("\0")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(cron.root))
    monkeypatch.setattr("leader.jobs.crontab.host.detect_cron", lambda: detect_cron(cron.root))
    for job, (file, user) in jobs.items():
        actual = dict(line.split("=", 1) for line in cron.output(job).splitlines())
        (line,) = read_job_lines(file, JobStatus(job))
        expected = cron_environment(line, pwd.getpwnam(user or "root"))
        assert split_command(line)[0].startswith("env ")
        for name in ("PATH", "PROXY", "SHELL", "HOME", "LOGNAME", "USER"):
            assert expected.get(name) == actual.get(name), (job, name)


@pytest.mark.parametrize("cron", ["debian13", "cronie"], indirect=True)
def deploy_in_three_ways(cron: RealCron, release: str, schedule: str) -> None:
    """Swap a link, overwrite a spool file, and write a file with a fixed mtime."""
    cron.write(f"/srv/{release}/crontab", f"{schedule} root echo ran {save_as('linked')}\n")
    swap_link(cron.root / "srv/current", release)
    cron.write(f"{SPOOL}/root", f"{schedule} echo ran {save_as('spooled')}\n")
    cron.write("/etc/cron.d/fixed", f"{schedule} root echo ran {save_as('fixed')}\n")
    os.utime(cron.root / "etc/cron.d/fixed", FIXED_MTIME)


def test_late_user_and_changed_files_are_reported_if_cron_ignores_them(cron: RealCron) -> None:
    """A copy of the file that is touched after the user was created runs on every cron.

    That touch also makes cron reload the other changed files, except the one that has kept its mtime.
    """
    deploy_in_three_ways(cron, "old", "0 0 30 2 *")
    (cron.root / "etc/cron.d/linked").symlink_to("../../srv/current/crontab")
    text = "* * * * * late echo ran {}\n"
    for name in ("untouched", "touched"):
        cron.write(f"/etc/cron.d/{name}", text.format(save_as(name)))
    cron.start()
    started_ms = wall_ms()
    scans = ReloadScans(cron.root, detect_cron(cron.root))
    scans.process = CronProcess("cron", started_ms)
    assert not scans.unloaded()
    until(lambda: wall_ms() > started_ms + RELOAD_MARGIN_MS + 1000, "the margin for loading has passed")
    deploy_in_three_ways(cron, "new", "* * * * *")
    cron.node.do("useradd --create-home late; touch /etc/cron.d/touched")
    assert scans.unloaded() == {"/etc/cron.d/fixed"}

    def is_reported(name: str) -> bool:
        status = (cron.root / "etc/cron.d" / name).stat()
        host = replace(
            cron.host(),
            is_late_user=lambda user, file: loaded_by_ms(file, started_ms) < last_absence_ms(cron.root, user),
        )
        return bool(load_crontab(f"/etc/cron.d/{name}", text, host, status=status).late_user_entries)

    assert not is_reported("touched")
    ignored = {"fixed", "untouched"} if is_reported("untouched") else {"fixed"}
    for name in {"touched", "untouched", "linked", "spooled"} - ignored:
        assert cron.output(name) == "ran\n"
    cron.wait_for_end_of_jobs()
    assert not [name for name in ignored if (cron.node.shared / name).exists()]
