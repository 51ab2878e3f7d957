"""Who reads the copy of the crontab of `leader cron`, and what they find in it."""

import os
from dataclasses import replace

import pytest

from leader.cli.crontabs import check_installed_crontabs
from leader.cli.scan import scan
from leader.errors import Refused
from leader.jobs.crontab.container.scheduler_file import (
    find_scheduler_crontab,
    publish_scheduler_crontab,
    scheduler_file,
)
from leader.jobs.crontab.job_lines import read_guarded_lines
from leader.jobs.inventory.wire import decode_inventory
from leader.model.inventory import CrontabScanSettings
from leader.model.schedule import UTC
from tests.support.inventories import CrontabTree
from tests.support.scheduler import NAME, parse_lines, scheduler_crontab

TEXT = "30 2 * * * LEADER_CATCH_UP=1h /srv/backup\nCRON_TZ=Europe/Berlin\n30 2 * * * /srv/report"
OTHER_UID = 4321


@pytest.fixture
def socket(directory) -> str:
    """Provide the socket of a running scheduler."""
    path = directory / "leader.sock"
    publish_scheduler_crontab(scheduler_crontab(TEXT, path))
    return str(path)


def give_to_other_user(socket: str) -> None:
    """Make the copy and its directory those of another account."""
    for path in (scheduler_file(socket), scheduler_file(socket).parent):
        os.chown(path, OTHER_UID, OTHER_UID)


@pytest.mark.parametrize("name", [NAME, "/etc/crontab", "/etc/cron.d/app.bak", "/etc/crontabs/nobody"])
def test_scanner_finds_exactly_the_schedulers_lines_wherever_the_original_is(socket, tmp_path, name):
    """The image's other crontabs have no cron, and the launcher needs no line."""
    tree = CrontabTree(tmp_path)
    tree.write(f"* * * * * root leader once other --socket {socket} -- true\n", "/etc/cron.d/other")
    publish_scheduler_crontab(scheduler_crontab(TEXT, socket, name, zone="Asia/Kolkata"))
    reply = scan(tree.root, CrontabScanSettings(socket, ["default"], [], "", os.geteuid()))
    inventory = decode_inventory(reply.split("\n")[1])
    assert (inventory.scan_errors, inventory.findings) == ((), ())
    assert [(line.job, line.schedule) for line in inventory.lines] == [
        (line.job, line.schedule) for line in parse_lines(TEXT)
    ]
    assert [line.zone.name for line in inventory.lines] == ["Asia/Kolkata", "Europe/Berlin"]
    assert inventory.lines[0].has_launcher


def test_only_the_owner_can_read_the_copy(socket):
    """Its commands may contain secrets."""
    assert scheduler_file(socket).stat().st_mode & 0o077 == 0


def test_agent_cannot_name_another_file_than_the_copy(socket):
    """The agent gives the launcher and `job run` only a file's name."""
    assert len(read_guarded_lines(NAME, UTC, socket)) == 2
    with pytest.raises(Refused, match="does not load"):
        read_guarded_lines("/etc/crontab", UTC, socket)


@pytest.mark.needs("root")
def test_root_starts_no_line_of_another_users_copy(socket):
    """Root is told which user to be."""
    give_to_other_user(socket)
    with pytest.raises(Refused, match=f"user {OTHER_UID}"):
        read_guarded_lines(NAME, UTC, socket)


@pytest.mark.needs("root")
def test_planted_copy_does_not_replace_a_machines_crontab(socket, tmp_path, monkeypatch):
    """The agent's account has given its copy the name of a real crontab."""
    tree, name = CrontabTree(tmp_path), "/etc/cron.d/jobs"
    tree.write("0 3 * * * root leader once real -- true\n", name)
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tree.root))
    publish_scheduler_crontab(scheduler_crontab(TEXT, socket, name))
    give_to_other_user(socket)
    assert [local.guard.job for local in read_guarded_lines(name, UTC, socket)] == ["real"]


@pytest.mark.parametrize("mode", [0o720, 0o702])
@pytest.mark.parametrize("name", [".", "leader.sock.cron"])
def test_copy_that_others_can_change_starts_no_line(socket, directory, name, mode):
    """That holds for the file and for its directory."""
    (directory / name).chmod(mode)
    with pytest.raises(Refused, match="other users"):
        read_guarded_lines(NAME, UTC, socket)


def test_copy_of_an_ended_scheduler_is_ignored(socket):
    """Another process has its ID now."""
    publish_scheduler_crontab(replace(find_scheduler_crontab(socket), start_time="1"))
    assert find_scheduler_crontab(socket) is None


def test_doctor_gives_no_advice_that_needs_an_unguarded_line(socket):
    """Under a system cron, it would send each of these lines to another file."""
    text = r"""
        0 1 * * * [ "$(date +\%d)" = 01 ] && report
        0 2 * * * find /tmp -mtime +7 -delete
        0 3 * * * apt-get update
        0 4 * * * psql -Atc 'select pg_is_in_recovery()' | grep -q f && vacuumdb
    """
    publish_scheduler_crontab(scheduler_crontab(text, socket))
    remedies = " ".join(finding.remedy for finding in check_installed_crontabs([NAME], None, socket))
    assert "|| exit 0" in remedies
    assert not [word for word in ("guard", "cron.d", "MAILTO", "systemctl") if word in remedies]
