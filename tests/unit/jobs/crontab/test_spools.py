"""Only the spool directory that the installed cron reads has crontabs."""

from dataclasses import replace

import pytest

from leader.errors import Refused
from leader.jobs.crontab import daemon, host, job_lines
from leader.jobs.crontab.detection import detect_cron
from leader.jobs.crontab.dialects import BUSYBOX
from leader.jobs.crontab.ownership import CRON_SPOOLS
from leader.model.schedule import UTC
from tests.support.doctor import check_file
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.cron_files import DEBIAN_BINARY, install
from tests.unit.jobs.crontab.crontab_tree import HOST, scan

DEBIAN_SPOOL, RED_HAT_SPOOL, SUSE_SPOOL, ALPINE_SPOOL = CRON_SPOOLS
BUSYBOX_BINARY = {"bin/busybox": f"BusyBox v1.36\0crond\0{RED_HAT_SPOOL}\0{DEBIAN_SPOOL}\0"}


def cronie(spool):
    """Return the files of a cronie that was built with this spool directory."""
    return {"usr/sbin/crond": f"\0cronie 1.7.2\0{spool}\0/etc/crontab\0"}


@pytest.mark.parametrize(
    ("files", "spools"),
    [
        (DEBIAN_BINARY, [DEBIAN_SPOOL]),
        (BUSYBOX_BINARY, [DEBIAN_SPOOL]),
        *((cronie(spool), [spool]) for spool in CRON_SPOOLS),
        (cronie("/usr/local/var/spool/cron"), CRON_SPOOLS),
    ],
    ids=["debian", "busybox", *CRON_SPOOLS, "unknown"],
)
def test_lines_of_another_crons_spool_are_never_started(tmp_path, monkeypatch, files, spools):
    """The scanner omits them, the launcher's reader refuses them, and the doctor reports them."""
    tree, cron = CrontabTree(tmp_path), detect_cron(install(tmp_path, files))
    machine = replace(HOST, cron=cron, root=tmp_path)
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(job_lines, "local_host", lambda: machine)
    for spool in CRON_SPOOLS:
        path = tree.write("0 4 * * * leader once report -- true\n", f"{spool}/root")
        codes = {finding.code for finding in check_file(str(path), (), machine)}
        assert ("crontab-ignored-name" in codes) == (spool not in spools)
        if spool in spools:
            assert job_lines.read_guarded_lines(f"{spool}/root", UTC)
        else:
            with pytest.raises(Refused, match="cron does not load"):
                job_lines.read_guarded_lines(f"{spool}/root", UTC)
    assert [line.file for line in scan(tree, cron).lines] == [f"{spool}/root" for spool in spools]


def test_spool_that_is_a_link_is_scanned_once_under_its_targets_name(tmp_path):
    """This is Alpine's layout."""
    install(tmp_path, BUSYBOX_BINARY | {"etc/crontabs/root": "0 4 * * * leader once report -- true\n"})
    tree = CrontabTree(tmp_path)
    link = tmp_path / DEBIAN_SPOOL.lstrip("/")
    link.rmdir()
    link.symlink_to("../../../etc/crontabs")
    assert [line.file for line in scan(tree, detect_cron(tmp_path)).lines] == [f"{ALPINE_SPOOL}/root"]


@pytest.mark.parametrize(
    ("command", "spools"),
    [
        ("crond -f", (DEBIAN_SPOOL,)),
        ("crond -f -c /etc/crontabs/ -l 8", (ALPINE_SPOOL,)),
        ("busybox crond -fc/etc/crontabs", (ALPINE_SPOOL,)),
        ("crond -c /srv/crontabs", ()),
        ("", CRON_SPOOLS),
    ],
)
def test_busybox_option_replaces_the_compiled_spool(monkeypatch, command, spools):
    """While no daemon runs, its next options are unknown."""
    monkeypatch.setattr(host, "detect_cron", lambda: replace(BUSYBOX, spools=(DEBIAN_SPOOL,)))
    monkeypatch.setattr(daemon, "_cron_daemons", lambda: [(None, command.split())] if command else [])
    assert host.local_host().cron.spools == spools
    assert daemon.has_unknown_scheduler() == (not spools)
