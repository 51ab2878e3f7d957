"""Doctor rules for the host, tested with injected faults, and the format of the report."""

from pathlib import Path

import pytest

from leader.cli.doctor import format_report, list_checks
from leader.cli.host_facts import collect_host_facts
from leader.display.table import format_plain
from leader.doctor import DoctorFinding, FindingSeverity, needs_attention
from leader.doctor.this_node import HostDiagnosticData, check_machine


def test_healthy_host_gives_no_findings() -> None:
    """A fact that could not be collected is not a fault."""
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
        (HostDiagnosticData(disabled_units=("leader",)), "host-unit-disabled", "systemctl enable leader"),
        (HostDiagnosticData(file_limit=256), "host-files", "LimitNOFILE=1024"),
        (
            HostDiagnosticData(socket="/s", socket_exists=True, may_use_socket=False),
            "host-socket",
            "[api] group",
        ),
    ],
)
def test_each_host_fault_gives_one_finding_with_remedy(
    facts: HostDiagnosticData, code: str, remedy: str
) -> None:
    """The finding has the fault's code."""
    (finding,) = check_machine(facts)
    assert finding.code == code
    assert remedy in finding.remedy


def test_unsynchronised_clock_is_only_a_note_in_container() -> None:
    """A container cannot fix it, and should still pass. A running chrony may only lack rtcsync."""
    for in_container, severity in ((True, FindingSeverity.INFO), (False, FindingSeverity.WARNING)):
        (finding,) = check_machine(HostDiagnosticData(synchronised=False, in_container=in_container))
        assert finding.severity is severity
        assert "rtcsync" in finding.remedy
        assert ("on the host of this container" in finding.remedy) is in_container


def test_host_facts_are_collected_from_real_kernel(tmp_path: Path) -> None:
    """A missing socket is not reported as forbidden."""
    facts = collect_host_facts(str(tmp_path / "leader.sock"), 0)
    assert facts.file_limit
    assert facts.slept_ms >= 0
    assert not facts.socket_exists
    assert not [finding for finding in check_machine(facts) if finding.code == "host-socket"]


def test_report_groups_findings_and_sorts_by_severity() -> None:
    """Each has its reason and remedy. The last line has the counts and what was checked."""
    info, warning, critical = (
        DoctorFinding(severity, code, f"what-{severity}", "why", "remedy")
        for severity, code in zip(FindingSeverity, ("instance-a", "instance-b", "crontab-c"), strict=True)
    )
    report = format_report([info, critical, warning], ["3 instances"], is_verbose=True)
    assert format_plain(*report).splitlines() == [
        "CRITICAL: the doctor reports 1 critical finding and 1 warning",
        "",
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
        "Found: 1 critical finding, 1 warning, 1 note. Checked: 3 instances.",
    ]
    assert needs_attention([info, warning])


def test_report_abridges_notes_and_counts_crontabs() -> None:
    """Its length does not grow with the number of crontabs. A warning stays complete."""
    files = [f"/etc/cron.d/app{number}" for number in range(30)]
    found = [DoctorFinding(FindingSeverity.INFO, "crontab-a", file, "why", "remedy") for file in files]
    found.append(DoctorFinding(FindingSeverity.WARNING, "crontab-b", "what", "why", "remedy"))
    checked = list_checks(["the agent"], files, ["safeguards"], lists_crontabs=False)
    assert format_plain(*format_report(found, checked)).splitlines() == [
        "WARNING: the doctor reports 1 warning",
        "",
        "Crontabs",
        "  WARNING crontab-b: what",
        "      why: why",
        "      do:  remedy",
        "",
        "Notes (for information; --verbose explains them)",
        "  crontab-a: /etc/cron.d/app0 (and 29 more)",
        "",
        "Found: 1 warning, 30 notes. Checked: the agent; safeguards; 30 crontabs.",
    ]


@pytest.mark.parametrize(("files", "lists_crontabs"), [(["/a"], False), (["/a", "/b"], True)])
def test_crontabs_are_named_if_there_is_one_or_all_are_asked_for(files, lists_crontabs) -> None:
    """That is with --verbose and --json."""
    checked = list_checks(["the agent"], files, ["safeguards"], lists_crontabs=lists_crontabs)
    assert checked == ["the agent", *(f"crontab {file}" for file in files), "safeguards"]


def test_report_with_only_notes_says_nothing_is_wrong() -> None:
    """The exit code then means success."""
    note = DoctorFinding(FindingSeverity.INFO, "instance-a", "what", "why", "remedy")
    assert format_plain(*format_report([], ["3 instances"])) == "Nothing is wrong. Checked: 3 instances.\n"
    assert (
        format_plain(*format_report([note], ["x"])).splitlines()[-1]
        == "Nothing is wrong (1 note). Checked: x."
    )
    assert not needs_attention([note])


def test_terminal_report_with_a_warning_only_counts_notes_and_checks() -> None:
    """They would push the verdict off the screen. A pipe gets them as before."""
    note = DoctorFinding(FindingSeverity.INFO, "host-unsynchronised", "the clock is free", "why", "remedy")
    found = [note, DoctorFinding(FindingSeverity.WARNING, "host-files", "too few", "why", "remedy")]
    on_terminal = format_plain(*format_report(found, ["x"], is_terminal=True))
    assert on_terminal.endswith("Found: 1 warning, 1 note. --verbose shows more.\n")
    assert note.what not in on_terminal
    assert note.what in format_plain(*format_report(found, ["x"]))
    assert note.what in format_plain(*format_report([note], ["x"], is_terminal=True))
