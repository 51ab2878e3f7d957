"""The doctor's first line covers both the cluster's problems and its own findings."""

from dataclasses import replace

import pytest

from leader.cli.doctor import format_report
from leader.display.table import format_plain
from leader.doctor import DoctorFinding, FindingSeverity
from leader.problems.verdict import PENDING_MESSAGE
from tests.unit.display.examples import DEFAULT
from tests.unit.display.health_examples import job, verdict_of

HEALTHY = verdict_of()
FAILING_JOB = verdict_of(jobs=(replace(job("failed", 0), in_trouble=True),))
LEADERLESS = verdict_of(elections=(replace(DEFAULT, leader=""),))
PENDING = replace(HEALTHY, is_pending=True)


@pytest.mark.parametrize("is_terminal", [True, False])
@pytest.mark.parametrize(
    ("verdict", "severities", "headline"),
    [
        (HEALTHY, "info", "OK: cluster prod has no problems"),
        (HEALTHY, "info warning", "WARNING: the doctor reports 1 warning"),
        (HEALTHY, "warning critical", "CRITICAL: the doctor reports 1 critical finding and 1 warning"),
        (FAILING_JOB, "info", "WARNING: cluster prod has 1 problem"),
        (
            FAILING_JOB,
            "critical",
            "CRITICAL: cluster prod has 1 problem, and the doctor reports 1 critical finding",
        ),
        (LEADERLESS, "warning", "CRITICAL: cluster prod has 1 problem, and the doctor reports 1 warning"),
        (PENDING, "warning", f"WARNING: the doctor reports 1 warning; {PENDING_MESSAGE}"),
        (None, "critical", "CRITICAL: the doctor reports 1 critical finding"),
    ],
)
def test_first_line_has_the_worst_severity(verdict, severities, headline, is_terminal):
    """Notes do not count. The cluster's problems stay listed."""
    found = [
        DoctorFinding(FindingSeverity(name), "host-a", "what", "why", "do") for name in severities.split()
    ]
    first, *rest = format_plain(*format_report(found, ["x"], verdict, is_terminal=is_terminal)).splitlines()
    assert first == headline
    assert not any("no problems" in line for line in rest)
    assert sum(line.startswith("- ") for line in rest) == (len(verdict.problems) if verdict else 0)
