"""No crontab can harm the scan of another, or the doctor's reading of it."""

import os
import signal
from dataclasses import replace

import pytest

from leader.cli import crontab_files
from leader.cli.crontabs import shell_syntax_error
from leader.cli.scan import size_share
from leader.doctor.cron.lint import critical_findings
from leader.jobs.crontab import isolation, scanner
from leader.jobs.crontab.dialects import CRONIE
from leader.jobs.crontab.isolation import IsolatedFailure, map_isolated
from leader.jobs.crontab.resolve import resolve_call
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import MAX_ISSUES, CrontabIssue
from leader.model.schedule import UTC
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import HOST, SPOOL

pytestmark = pytest.mark.stage("process")  # starts many processes

GUEST, PERMITTED, ROOT = (f"{SPOOL}/{user}" for user in ("nobody", "daemon", "root"))
LATER = f"{SPOOL}/sys"
"""A permitted user's crontab that is read after the others."""
GOOD = "0 4 * * * leader once backup -- true\n"


def spin(*_):
    """Use the CPU forever."""
    while True:
        pass


FAULTS = {
    "crash": lambda: 1 // 0,
    "memory": lambda: bytes(2 * isolation.MAX_EXTRA_MEMORY_BYTES),
    "kill": lambda: os.kill(os.getpid(), signal.SIGKILL),
    "spin": spin,
}
"""No known text has these effects, so the parser of `leader once FAULT` is given them."""


def resolve_with_faults(command, arguments):
    """Parse a call, and fail in the way that its job name says."""
    FAULTS.get(arguments[0] if arguments else "", str)()
    return resolve_call(command, arguments)


@pytest.fixture
def tree(tmp_path, monkeypatch):
    """Provide good crontabs of root and another permitted user, and short CPU limits."""
    for module in (scanner, crontab_files):
        monkeypatch.setattr(module, "MAX_UNPRIVILEGED_CPU_S", 0.3)
        monkeypatch.setattr(module, "MAX_CPU_S", 1.0)
    made = CrontabTree(tmp_path)
    made.write(GOOD, ROOT)
    made.write(GOOD.replace("true", "false"), LATER)
    return made


def host_of(tree):
    """Return a machine with cronie, whose parser has the faults above."""
    return replace(HOST, cron=CRONIE, root=tree.root, resolve_call=resolve_with_faults)


def scan(tree):
    """Return the inventory as the agent receives it."""
    found = scanner.CrontabScanner(tree.root, host_of(tree), ("default",), UTC, critical_findings, size_share)
    return decode_inventory(encode_inventory(found.scan()))


def files_of(inventory):
    """Return the crontabs that have lines in an inventory."""
    return {line.file for line in inventory.lines}


@pytest.mark.parametrize("fault", FAULTS)
def test_failing_crontab_hides_no_other(tree, fault):
    """Only a permitted user's crontab makes the inventory incomplete."""
    for name in (GUEST, PERMITTED):
        tree.write(GOOD.replace("backup", fault), name)
    inventory = scan(tree)
    assert files_of(inventory) == {ROOT, LATER}
    assert [error.file for error in inventory.scan_errors] == [PERMITTED]


@pytest.mark.parametrize("name", [GUEST, f"{SPOOL}/sync"])
@pytest.mark.parametrize("fault", ["crash", "spin"])
def test_doctor_reports_failing_crontab_and_checks_the_others(tree, name, fault):
    """It still finds the conflict between a crontab before the failing one and a crontab after it."""
    tree.write(GOOD.replace("backup", fault), name)
    host = host_of(tree)
    files = [crontab_files.read_file(str(host.path(each)), host) for each in (ROOT, name, LATER)]
    found = {finding.code: finding.what for finding in crontab_files.check_files(files, (), host)}
    assert found["crontab-unreadable"].startswith(f"{name} cannot be checked")
    assert found["crontab-same-job"].startswith(f"{LATER}:1: {ROOT}, line 1 has the same job name")


def test_guests_line_collides_with_no_other_crontab(tree):
    """The guest starts no job, so the doctor has nothing to say about root's line."""
    tree.write(GOOD.replace("true", "false"), GUEST)
    host = host_of(tree)
    files = [crontab_files.read_file(str(host.path(name)), host) for name in (GUEST, ROOT)]
    assert "crontab-same-job" not in {finding.code for finding in crontab_files.check_files(files, (), host)}


def test_line_with_final_backslash_is_scanned(tree):
    """Cron does not continue the line, and the shell takes the backslash for a character."""
    tree.write("0 4 * * * leader once report -- true && make \\\n", PERMITTED)
    inventory = scan(tree)
    assert (files_of(inventory), inventory.is_complete) == ({ROOT, LATER, PERMITTED}, True)


@pytest.mark.parametrize("name", [GUEST, PERMITTED])
def test_time_zone_beyond_a_day_affects_only_its_line(tree, name):
    """The agent would reject an inventory with such an offset."""
    tree.write(f"{GOOD}CRON_TZ=AAA24:30\n{GOOD}", name)
    inventory = scan(tree)
    assert files_of(inventory) == {ROOT, LATER, name}
    assert inventory.scan_errors == ((CrontabIssue("unresolved", name, 3),) if name == PERMITTED else ())


@pytest.mark.parametrize("name", [GUEST, PERMITTED])
def test_crontab_that_overfills_the_inventory_is_left_out(tree, monkeypatch, name):
    """Each schedule is listed with its text, however long that is."""
    monkeypatch.setattr("leader.cli.scan.MAX_INVENTORY_BYTES", 10_000)
    tree.write("0," * 6000 + GOOD, name)
    inventory = scan(tree)
    assert files_of(inventory) == {ROOT, LATER}
    assert inventory.scan_errors == ((CrontabIssue("too-large", name),) if name == PERMITTED else ())


def test_many_findings_of_one_crontab_displace_no_others(tree):
    """The longest list is cut."""
    bad = "0 4 * * * leader is-leader; true\n"
    tree.write(bad * (MAX_ISSUES + 1), PERMITTED)
    tree.write(bad, ROOT)
    assert {finding.file for finding in scan(tree).findings} >= {PERMITTED, ROOT}


def test_hanging_item_fails_before_the_deadline(monkeypatch):
    """It uses no CPU, like a path on a file system that does not respond. Its share is made tiny here."""
    monkeypatch.setattr(isolation, "TIMEOUT_SHARE", 0.0001)
    results = map_isolated(lambda _: signal.pause(), [1], max_cpu_s=60, timeout_s=1000)
    assert list(results) == [IsolatedFailure.TIMEOUT]


@pytest.mark.needs("bash")
def test_shell_that_never_finishes_its_check_is_ended(monkeypatch):
    """The time that bash needs for this line doubles with each level. Only its CPU limit ends it here."""
    monkeypatch.setattr("leader.cli.crontabs.SHELL_TIMEOUT_S", None)
    line = "a"
    for _ in range(40):
        line = f"for (($({line});;)) do :;done"
    assert shell_syntax_error("bash", line) == ""
