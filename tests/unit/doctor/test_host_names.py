"""A terminal gets the doctor's findings with short names, and a pipe with exact ones."""

import errno
import re
import socket
from dataclasses import replace

from leader.cli.doctor import format_report
from leader.doctor import DoctorFinding
from leader.doctor.probe import RedisClockOffset
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.model.cron_readiness import CronReadiness, CronReadinessReport
from tests.support.finding_codes import finding_codes
from tests.unit.display.health_examples import verdict_of
from tests.unit.display.rendering import render
from tests.unit.doctor.cluster_faults import (
    DOMAIN,
    OTHER,
    PROCESSES,
    SECOND_SERVER,
    SERVER,
    VIEW,
    agent_findings,
    failure,
    inventory_findings,
    node_findings,
    server_findings,
)
from tests.unit.doctor.probe_examples import NOW_MS

INFO_OF_A_BAD_SERVER = {
    **dict.fromkeys(("total_system_memory", "used_memory", "connected_clients", "maxclients"), "100"),
    "maxmemory_policy": "allkeys-lru",
    "rdb_last_bgsave_status": "err",
    "latest_fork_usec": "9000000",
    "connected_slaves": "1",
}
SERVER_FAULTS = (
    {"failure": failure("READONLY")},
    {"failure": failure(OSError(errno.ECONNREFUSED, ""))},
    {"failure": failure(OSError(errno.EHOSTUNREACH, ""), "first")},
    {"failure": failure(socket.gaierror(-2, "unknown"))},
    {"missing_rules": "+time", "server": "Redis 5.0.0", "connect_ns": 10**11},
    {"info": INFO_OF_A_BAD_SERVER, "certificate_expiry_ms": NOW_MS, "process": PROCESSES[SECOND_SERVER]},
    {"clocks": (RedisClockOffset(0, 1), RedisClockOffset(9000, 1))},
    {"configuration": QuorumCompatibilityKey(7, "other", 5000), "configured_by": OTHER},
)
NODE_FAULTS = (
    {"age_ms": 99_000},
    {"has_namesake": True, "sees_majority": False, "version": "0.1", "paused": True, "ahead_s": 60},
    {"generation": 2, "readiness": {"default": CronReadinessReport(CronReadiness.NO_DAEMON)}},
    {"generation": 5},
    {"priorities": {}, "processes": {}},
    {"processes": {SERVER: "another", "r9:6379/0": "p9"}},
    {"processes": {"r9:6379/0": "p9"}, "unresolved": (SERVER,)},
)


def report(found: list[DoctorFinding], width: int | None) -> str:
    """Return the verbose report of the first node."""
    verdict = replace(verdict_of(), view=VIEW)
    return render(*format_report(found, [], verdict, is_verbose=True), width=width)


def test_terminal_shortens_every_name_except_in_commands_and_urls() -> None:
    """The faults cause each finding about servers and nodes that has a name."""
    found = [*agent_findings(), *inventory_findings(), *(*node_findings(**fault) for fault in NODE_FAULTS)]
    for are_hosts_known in (False, True):
        found += (*server_findings(are_hosts_known=are_hosts_known, **fault) for fault in SERVER_FAULTS)
    node_codes = {code for code in finding_codes() if code.startswith("node-")}
    assert node_codes - {finding.code for finding in found} == {"node-other-cluster"}
    text = report(found, width=1000)
    assert [line for line in text.splitlines() if re.search(rf"(?<![@/])web\d{DOMAIN}", line)] == []
    assert f"--ssh USER@web1{DOMAIN}" in text
    piped = report(found, width=None)
    assert [finding.what for finding in found if finding.what not in piped] == []


def test_finding_about_crontabs_keeps_exact_names() -> None:
    """It may quote a file, in which the name is written in full."""
    found = inventory_findings(time_zone_group=0, scan_errors=[{"code": "unreadable", "file": "/x"}])
    assert f"incomplete on {OTHER}" in report(found, width=1000)
