"""Each fault of a machine, planted in what it says; and how findings are shown."""

from pathlib import Path

import pytest

from leader.cli.doctor import format_report
from leader.cli.host_facts import collect_host_facts
from leader.doctor import DoctorFinding, FindingSeverity, needs_attention
from leader.doctor.this_node import HostDiagnosticData, check_machine
from leader.tui.table import format_plain


def test_nothing_is_found_on_a_sound_machine() -> None:
    """What a machine does not say is not held against it."""
    assert check_machine(HostDiagnosticData()) == []
    assert (
        check_machine(HostDiagnosticData("tsc", synchronised=True, file_limit=1024, socket_exists=True)) == []
    )


@pytest.mark.parametrize(
    ("facts", "code", "remedy"),
    [
        (HostDiagnosticData(clock_source="hpet"), "host-clock-source", "clocksource=tsc"),
        (HostDiagnosticData(synchronised=False), "host-unsynchronised", "start chrony or systemd-timesyncd"),
        (HostDiagnosticData(slept_ms=61_000), "host-suspended", "systemctl mask sleep.target"),
        (HostDiagnosticData(missing_watchdog="/dev/watchdog"), "host-watchdog", "modprobe softdog"),
        (HostDiagnosticData(file_limit=256), "host-files", "LimitNOFILE=1024"),
        (
            HostDiagnosticData(socket="/s", socket_exists=True, may_use_socket=False),
            "host-socket",
            "[api] group",
        ),
    ],
)
def test_each_fault_of_a_machine_is_told_with_its_remedy(
    facts: HostDiagnosticData, code: str, remedy: str
) -> None:
    """One finding, of that code, that says what to do."""
    (finding,) = check_machine(facts)
    assert finding.code == code
    assert remedy in finding.remedy


def test_a_clock_that_cannot_be_mended_from_a_container_is_a_note() -> None:
    """So the doctor can find a container well; where chrony runs, it may only have to tell the kernel."""
    for in_container, severity in ((True, FindingSeverity.INFO), (False, FindingSeverity.WARNING)):
        (finding,) = check_machine(HostDiagnosticData(synchronised=False, in_container=in_container))
        assert finding.severity is severity
        assert "rtcsync" in finding.remedy
        assert ("on the host of this container" in finding.remedy) is in_container


def test_this_machine_says_what_there_is_to_judge(tmp_path: Path) -> None:
    """Its kernel answers; a socket that is not there is none that is forbidden."""
    facts = collect_host_facts(str(tmp_path / "leader.sock"), 0)
    assert facts.file_limit
    assert facts.slept_ms >= 0
    assert not facts.socket_exists
    assert not [finding for finding in check_machine(facts) if finding.code == "host-socket"]


def test_findings_stand_in_groups_and_the_worst_first() -> None:
    """Each with its why and what to do; at the end how many, and what was checked."""
    info, warning, critical = (
        DoctorFinding(severity, code, f"what-{severity}", "why", "remedy")
        for severity, code in zip(FindingSeverity, ("instance-a", "instance-b", "crontab-c"), strict=True)
    )
    assert format_plain(*format_report([info, critical, warning], ["3 instances"])).splitlines() == [
        "Redis servers",
        "  WARNING instance-b: what-warning",
        "      why: why",
        "      do:  remedy",
        "  INFO instance-a: what-info",
        "      why: why",
        "      do:  remedy",
        "",
        "Crontabs",
        "  CRITICAL crontab-c: what-critical",
        "      why: why",
        "      do:  remedy",
        "",
        "Found: 1 critical, 1 warning, 1 note. Checked: 3 instances.",
    ]
    assert needs_attention([info, warning])


def test_a_note_alone_is_nothing_wrong() -> None:
    """One line reassures; the exit code is that of success."""
    note = DoctorFinding(FindingSeverity.INFO, "instance-a", "what", "why", "remedy")
    assert format_plain(*format_report([], ["3 instances"])) == "Nothing is wrong. Checked: 3 instances.\n"
    assert (
        format_plain(*format_report([note], ["x"])).splitlines()[-1]
        == "Nothing is wrong (1 note). Checked: x."
    )
    assert not needs_attention([note])
