"""A late run has the same conditions as a scheduled one, under Debian's cron, cronie and BusyBox.

Each probe has two lines in one crontab. One is due every minute, and the other has missed its run. So the
first minute of the real cron starts both: one itself, and one through the launcher.
"""

import re
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from leader.base.clock import wall_ms
from tests.chaos.clocks import WallClock, compiled_shim
from tests.packaging.bare import ADDRESSES, PACKAGE
from tests.packaging.debian import INSTALL_TIMEOUT_S, api_document, debian_machines
from tests.packaging.late_run import AGENT_UNIT, FINGERPRINT
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("debian13"),
    pytest.mark.needs("root", "busybox-crond", "gcc", "ip", "nsenter", "unshare"),
    pytest.mark.timeout(900),
]
TIMEOUT_S, POLL_S = 180, 0.5
MISSED_AGO_S, AGENT_BEHIND_S = 900, 1200
"""A miss from before its crontab was written is recorded only after ten minutes."""
SPOOL = "/var/spool/cron/crontabs"
LAUNCHER = "* * * * * leader job catch-up\n"
KINDS = ("scheduled", "late")

PROBE = f"""#!/bin/sh
report={SHARED}/reports/$1
{{
    echo "user: $(id -un) $(id -gn)"
    echo "groups: $(id -Gn)"
    echo "umask: $(umask)"
    echo "limits: $(ulimit -Sn) $(ulimit -Hn) $(ulimit -f)"
    echo "directory: $(pwd)"
    echo "input: $(tr '\\n' '|')"
    env | sed 's/^/$/; s/=/: /'
}} > $report.part
mv $report.part $report
echo "output of $1"
echo "error of $1: größe=1" >&2
case $1 in
failure-*) exit 3 ;;
long-late) exec sleep infinity ;;
esac
"""
SENDMAIL = f"""#!/bin/sh
file=$(mktemp {SHARED}/mail/XXXXXX.part)
{{ echo "Mailer: $(id -un) $*"; cat; }} > $file
mv $file ${{file%.part}}.sent
"""
USERS = """
set -e
groupadd reports
for user in ann bob denied expired; do useradd --create-home --gid users --groups reports $user; done
useradd --create-home --gid users --shell /usr/sbin/nologin service
useradd --gid users homeless
chage --expiredate 1 expired
"""
HARDENING = """
set -e
sed -i '/^UMASK/d' /etc/login.defs
echo 'UMASK 077' >> /etc/login.defs
for file in /etc/pam.d/cron*; do echo 'account required pam_access.so' >> $file; done
echo '-:denied:cron' >> /etc/security/access.conf
printf '%s - nofile %s\\n' ann 701 bob 702 root 703 >> /etc/security/limits.conf
echo PROXY=on >> /etc/environment
"""
BUSYBOX_UNIT = """[Service]
ExecStart=/usr/sbin/crond -f
Environment=DATABASE_URL=production
UMask=0027
"""
RUN_VARIABLES = re.compile(r"\$LEADER_(TICK|RUN|CATCH_UP).*")
"""The variables that describe one run, or enable the late one."""


@dataclass(frozen=True, slots=True)
class Probe:
    """A job, and what cron does with it. `settings` are crontab lines, which also apply to later probes."""

    name: str
    user: str
    settings: str = ""
    is_in_spool: bool = False
    option: str = ""
    refusal: str = ""
    """Part of the launcher's message, if cron refuses the job."""
    is_mailed: bool = True
    has_roots_limits: bool = False
    """Whether the late run has the limits of root's launcher, as the manual says."""

    @property
    def file(self) -> str:
        """The path of its crontab."""
        return f"{SPOOL}/{self.user}" if self.is_in_spool else f"/etc/cron.d/{self.name}"

    def lines(self, missed: time.struct_time) -> str:
        """Return its settings and its two lines."""
        prefix = f"{'' if self.is_in_spool else self.user} {self.option}".strip()
        scheduled, late = (f"{self.name}-{kind}" for kind in KINDS)
        return (
            f"{self.settings}"
            f"* * * * * {prefix} leader once {scheduled} -- probe {scheduled} %one%two\n"
            f"{missed.tm_min} {missed.tm_hour} * * * {prefix} "
            f"leader once {late} --catch-up 1h -- probe {late} %one%two\n"
        )


REPORT = "MAILTO=finance\nMAILFROM=reports@example.org\nCONTENT_TYPE=text/html\nGREETING=hello\n"
PAM_PROBES = (
    Probe("report", "root", REPORT),
    Probe("default", "ann", has_roots_limits=True),
    Probe("silent", "root", 'MAILTO=""\n', is_mailed=False),
    Probe("list", "root", "MAILTO=ann,bob@example.org\nCONTENT_TRANSFER_ENCODING=8bit\n"),
    Probe("encoded", "root", "CONTENT_TRANSFER_ENCODING=quoted-printable\n"),
    Probe("spaced", "root", "MAILTO=ann, bob\n", is_mailed=False),
    Probe("unsafe", "root", "MAILTO=-oQ/tmp\n", is_mailed=False),
    Probe("own-launcher", "bob", LAUNCHER, is_in_spool=True),
    Probe("denied", "denied", refusal="PAM denies cron jobs to denied"),
    Probe("expired", "expired", refusal="PAM denies cron jobs to expired"),
)
PROBES = {
    "cron": (
        *PAM_PROBES,
        Probe("failure", "root"),
        Probe("homeless", "homeless", has_roots_limits=True),
        Probe("spool", "root", is_in_spool=True),
    ),
    # Root's password has aged here, which stops only the lines in root's own crontab.
    "cronie": (
        *PAM_PROBES,
        Probe("failure", "root", option="-n"),
        Probe("success", "root", option="-n", is_mailed=False),
        Probe("expanded", "ann", "MAILTO=team-$TEAM\nMAILFROM=$USER@example.org\n", has_roots_limits=True),
        Probe("homeless", "root", "HOME=/mnt/data\n", refusal="root cannot enter HOME=/mnt/data"),
        Probe("spool", "root", is_in_spool=True, refusal="PAM denies cron jobs to root"),
    ),
    "busybox": (
        Probe("long", "root", LAUNCHER, is_in_spool=True, is_mailed=False),
        Probe("report", "root", "MAILTO=finance\n", is_in_spool=True),
        Probe("default", "ann", "SHELL=/bin/dash\nMAILTO=ann\n", is_in_spool=True),
        Probe("logged", "service", is_in_spool=True, is_mailed=False),
        Probe("homeless", "homeless", is_in_spool=True, is_mailed=False),
        Probe("expired", "expired", is_in_spool=True, is_mailed=False),
    ),
}


@dataclass(frozen=True, slots=True)
class ProbedMachine:
    """A machine with the package, whose cron has the systemd unit `cron`."""

    node: Machine
    cron: str

    @property
    def probes(self) -> tuple[Probe, ...]:
        """The probes for this cron."""
        return PROBES[self.cron]

    def report(self, probe: Probe, kind: str) -> dict[str, str] | None:
        """Return the conditions that a run has seen, or None if it has not run."""
        file = self.node.shared / f"reports/{probe.name}-{kind}"
        if not file.exists():
            return None
        lines = file.read_text().replace(f"{probe.name}-{kind}", "JOB").splitlines()
        return dict(line.split(": ", 1) for line in lines if not RUN_VARIABLES.match(line))

    def mails(self) -> list[str]:
        """Return all mails, each with the mailer's user and arguments in its first line."""
        return [file.read_text() for file in (self.node.shared / "mail").glob("*.sent")]

    def has_mailed(self, text: str) -> bool:
        """Return whether any mail contains the text, which a soft line break may have split."""
        return text in "".join(self.mails()).replace("=\n", "")

    def mail(self, probe: Probe, kind: str) -> list[str] | None:
        """Return the lines of a run's mail, or None if it has sent none."""
        job = f"{probe.name}-{kind}"
        text = next((mail for mail in self.mails() if f"output of {job}\n" in mail), None)
        if text is None:
            return None
        header, _, body = text.replace(job, "JOB").replace(" --catch-up 1h", "").partition("\n\n")
        return [*sorted(header.splitlines()), "", *body.splitlines()]

    def is_complete(self) -> bool:
        """Return whether all expected reports and mails exist."""
        runs = [(probe, kind) for probe in self.probes if not probe.refusal for kind in KINDS]
        return all(self.report(*run) and (self.mail(*run) or not run[0].is_mailed) for run in runs)


def install_cron(node: Machine, cron: str) -> None:
    """Install and configure the cron daemon, without starting it."""
    if cron == "busybox":
        shutil.copy(str(shutil.which("busybox")), node.shared / "busybox")
        node.do(f"rm /usr/sbin/cron; cp {SHARED}/busybox /usr/sbin/crond")
        node.write("/etc/systemd/system/busybox.service", BUSYBOX_UNIT)
    elif cron == "cronie":
        node.do("apt-get install cronie && systemctl stop cronie", within_s=INSTALL_TIMEOUT_S)
        node.write("/etc/default/cronie", "LC_TIME=POSIX\nTEAM=blue\n")
    node.do(HARDENING)


def install_probes(node: Machine, cron: str) -> None:
    """Install the programs and the crontabs."""
    node.do(f"mkdir --mode=777 {SHARED}/reports {SHARED}/mail")
    node.write("/usr/bin/probe", PROBE, 0o755)
    node.write("/usr/sbin/sendmail", SENDMAIL, 0o755)
    missed, crontabs = time.gmtime(wall_ms() // 1000 - MISSED_AGO_S), dict[str, str]()
    for probe in PROBES[cron]:
        crontabs[probe.file] = crontabs.get(probe.file, "") + probe.lines(missed)
    for file, text in crontabs.items():
        node.write(file, text, 0o600 if file.startswith(SPOOL) else 0o644)
        if file.startswith(SPOOL) and cron != "busybox":
            node.do(f"chown {Path(file).name} {file}")


def set_up_agent(node: Machine, probes: tuple[Probe, ...]) -> WallClock:
    """Configure the agent under a clock that is behind, stop it, and return that clock."""
    clock = WallClock(node.shared / "clock", compiled_shim(node.shared))
    clock.set_ahead(-AGENT_BEHIND_S)
    node.write("/etc/systemd/system/leader.service.d/test.conf", AGENT_UNIT)
    users = " ".join({probe.user for probe in probes})
    node.do(f"systemctl daemon-reload && leader setup {ADDRESSES[0]} && leader config set jobs.users {users}")
    node.do("systemctl stop leader")
    return clock


def has_recorded_lines(node: Machine, count: int) -> bool:
    """Return whether the agent has saved all that later proves the runs of `count` probes missed and owed."""
    saved = node.run("cat /var/lib/leader/records-*.log /var/lib/leader/starts-*.json").output
    records = {line.partition("/")[0]: line for line in saved.splitlines()}
    counts = [len(FINGERPRINT.findall(records.get(table, ""))) for table in ("owed-lines", "line-history")]
    return counts == [count, 2 * count] and "schedule-checks" in records and saved.count('-late"') >= count


def miss_the_runs(node: Machine, probes: tuple[Probe, ...], clock: WallClock) -> None:
    """Let the agent lead before the runs were due, and restart it at the real time."""
    node.do("systemctl start leader")
    node.wait_for("leader", partial(has_recorded_lines, node, len(probes)), "the lines are saved", TIMEOUT_S)
    node.do("systemctl stop leader")
    clock.set_ahead(0)
    node.do("systemctl start leader")

    def can_start_all() -> bool:
        runs = api_document(node, "/v1/catch-up")["missed_runs"]
        return sum(not run["obstacle"] for run in runs) == len(probes)

    try:
        until(can_start_all, "all runs can start late", TIMEOUT_S, poll_s=POLL_S)
    except AssertionError as error:
        error.add_note(node.log("leader") + node.run("leader jobs").output)
        raise


@pytest.fixture(
    scope="module",
    params=[pytest.param(cron, marks=pytest.mark.xdist_group(f"late-{cron}")) for cron in PROBES],
)
def probed(request: pytest.FixtureRequest, debian13_root: Path, deb: Path) -> Iterator[ProbedMachine]:
    """Yield a machine on which each probe has been due on schedule, and late."""
    with debian_machines(debian13_root, deb, ADDRESSES[0]) as (node,):
        machine = ProbedMachine(node, request.param)
        node.do(f"apt-get install {SHARED}/{PACKAGE} && systemctl stop cron", within_s=INSTALL_TIMEOUT_S)
        install_cron(node, machine.cron)
        node.do(USERS)
        clock = set_up_agent(node, machine.probes)
        install_probes(node, machine.cron)
        miss_the_runs(node, machine.probes, clock)
        if machine.cron == "cronie":
            node.do("chage --lastday 0 root")
        node.do(f"systemctl start {machine.cron}")
        try:
            until(machine.is_complete, "the probes run", TIMEOUT_S, poll_s=POLL_S)
        except AssertionError as error:
            reports = sorted(file.name for file in (node.shared / "reports").iterdir())
            error.add_note(
                "\n".join([*reports, *machine.mails(), node.log(machine.cron), node.log("leader")])
            )
            raise
        yield machine


def has_no_launcher_process(probed: ProbedMachine) -> bool:
    """Return whether all launchers that cron started have ended. Their children lead no process group."""
    processes = probed.node.do("ps -e -o pid,pgid,args").splitlines()[1:]
    return not any("job catch-up" in line and len(set(line.split()[:2])) == 1 for line in processes)


def test_late_run_has_the_conditions_of_a_scheduled_run(probed: ProbedMachine) -> None:
    """They are the user, groups, umask, limits, directory, input and environment."""
    launchers_limits = (probed.report(probed.probes[0], "scheduled") or {})["limits"]
    for probe in probed.probes:
        if not probe.refusal:
            scheduled, late = (probed.report(probe, kind) or {} for kind in KINDS)
            if probe.has_roots_limits:
                scheduled["limits"] = launchers_limits
            assert late == scheduled, probe.name


def test_hardening_applies_to_the_scheduled_runs(probed: ProbedMachine) -> None:
    """Otherwise the comparison would show nothing."""
    reports = {probe.name: probed.report(probe, "scheduled") or {} for probe in probed.probes}
    default = reports["default"]
    assert (default["user"], default["groups"]) == ("ann users", "users reports")
    if probed.cron == "busybox":
        assert (default["umask"], default["$DATABASE_URL"]) == ("0027", "production")
    else:
        assert (default["umask"], default["$PROXY"], default["input"]) == ("0077", "on", "one|two|")
        assert reports["own-launcher"]["limits"].startswith("702 702")


def test_late_run_is_mailed_like_a_scheduled_run(probed: ProbedMachine) -> None:
    """The mailer's user and arguments, the header and the body are the same, or neither run sends a mail."""
    until(lambda: has_no_launcher_process(probed), "the launchers end", TIMEOUT_S, poll_s=POLL_S)
    for probe in probed.probes:
        scheduled, late = (probed.mail(probe, kind) for kind in KINDS)
        assert late == scheduled, probe.name
        assert (late is not None) == (probe.is_mailed and not probe.refusal), probe.name
        if probed.cron == "busybox" and not probe.is_mailed:
            for kind in KINDS:
                probed.node.wait_for_log("busybox", f"output of {probe.name}-{kind}")


def test_launcher_refuses_the_runs_that_cron_refuses(probed: ProbedMachine) -> None:
    """The launcher's own mail gives the reason."""
    for probe in probed.probes:
        if probe.refusal:
            until(partial(probed.has_mailed, probe.refusal), probe.refusal, TIMEOUT_S)
        has_run = [probed.report(probe, kind) is not None for kind in KINDS]
        assert has_run == [not probe.refusal] * 2, probe.name


def test_launcher_ends_although_a_late_run_continues(probed: ProbedMachine) -> None:
    """BusyBox skips a line that is still running, so a launcher that waited would block all later runs."""
    until(lambda: has_no_launcher_process(probed), "the launchers end", TIMEOUT_S, poll_s=POLL_S)
    assert probed.node.succeeds("pgrep --exact sleep") == (probed.cron == "busybox")
