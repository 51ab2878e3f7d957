"""The doctor's report says each fault once, whether the agent or the doctor has found it."""

import errno
from dataclasses import replace

import pytest

from leader.cli.doctor import format_report
from leader.doctor import DoctorFinding
from leader.doctor.inventory import check_drift
from leader.doctor.safeguards import check_safeguards
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.model.cron_readiness import CronReadiness, CronReadinessReport
from leader.model.inventory import NOT_RELOADED
from leader.problems.kinds import ProblemKind, ProblemVariant
from leader.problems.model import Problem
from leader.problems.safeguards import Safeguard, SafeguardName, SafeguardState
from leader.redis_client.failures import RedisErrorContext, explain_timeout
from tests.support.doctor import check_text
from tests.unit.display.health_examples import verdict_of
from tests.unit.display.problem_faults import transmitted
from tests.unit.display.rendering import render
from tests.unit.doctor.cluster_faults import (
    OTHER,
    OWN,
    SERVER,
    THIRD,
    VIEW,
    agent_findings,
    failure,
    inventory_findings,
    node_findings,
    server_findings,
)
from tests.unit.doctor.crontab_cases import HOST

STOPPED = Problem(
    ProblemKind.SERVER_DOWN, "r1 is stopped", advice="start r1", subject=SERVER, variant="refused"
)
NO_MAJORITY = Problem(ProblemKind.NO_MAJORITY, "no majority", own_remedy="start r1")
REFUSED = failure(OSError(errno.ECONNREFUSED, ""))
TIMEOUT = explain_timeout(RedisErrorContext(SERVER, "", "prod"), "answering", 5)
AGENT_FAULT = "the agent's words"


def report(problems: list[Problem], *found: DoctorFinding) -> str:
    """Return the piped report of the first node."""
    verdict = verdict_of()
    view = replace(verdict.view, node=VIEW.node)
    verdict = transmitted(
        replace(verdict, view=view, report=replace(verdict.report, problems=tuple(problems)))
    )
    return render(*format_report(found, ["the agent"], verdict, is_verbose=True), width=None)


def crontab_findings(line: str, **host: object) -> list[DoctorFinding]:
    """Check the crontab /x, which has one line."""
    return check_text("/x", f"* * * * * leader is-leader && {line}\n", (), replace(HOST, **host))


def pick(code: str, found: list[DoctorFinding]) -> DoctorFinding:
    """Return the finding with this code."""
    return next(finding for finding in found if finding.code == code)


@pytest.mark.parametrize("cause", [REFUSED, failure(OSError(errno.EHOSTUNREACH, "")), TIMEOUT])
def test_finding_about_a_listed_server_only_adds_its_impact_and_code(cause) -> None:
    """It is counted neither in the first line nor in the last."""
    (finding,) = server_findings(failure=cause)
    assert report([STOPPED], finding) == (
        "WARNING: cluster prod has 1 problem\n"
        "- r1 is stopped\n"
        f"      why: {finding.why} (instance-{cause.kind})\n"
        "      do:  start r1\n\n"
        "Found: 1 problem of the cluster. Checked: the agent.\n"
    )


@pytest.mark.parametrize(
    ("problem", "fault"),
    [
        (replace(STOPPED, subject="r2"), {"failure": REFUSED}),
        (STOPPED, {"failure": failure("WRONGPASS")}),
        (STOPPED, {"connect_ns": 10**11}),
    ],
)
def test_finding_about_another_server_or_fault_stays(problem: Problem, fault: dict) -> None:
    """The agent may have an earlier configuration than the file that the doctor reads."""
    (other,) = server_findings(**fault)
    text = report([problem], other)
    assert text.startswith(
        "WARNING: cluster prod has 1 problem, and the doctor reports 1 warning\n- r1 is stopped"
    )
    assert f"{other.code}: {other.what}" in text


def test_lost_majority_absorbs_the_findings_about_its_causes_and_consequences() -> None:
    """Without a majority, every other node looks cut off or gone."""
    found = *server_findings(failure=REFUSED), *node_findings(sees_majority=False), *node_findings(99_000)
    text = report([NO_MAJORITY, STOPPED], *found)
    assert (text.count("start r1"), text.count("r1 is stopped"), text.count("doctor")) == (1, 1, 0)
    assert "(instance-refused, node-minority, node-gone)" in text


SCAN_OFF = Safeguard(SafeguardName.MISSED_RUNS, SafeguardState.OFF)
FULL_DISK = Problem(ProblemKind.DISK_FULL, "it is full", node=OTHER)
RESTATED = [
    ("instance-replica", server_findings(failure=failure("READONLY")), "server-down", "variant", "replica"),
    ("node-gone", node_findings(99_000), "no-spare", "nodes", (THIRD, OTHER)),
    ("node-aside", node_findings(paused=True), "no-leader", "nodes", (OTHER,)),
    ("node-twin", node_findings(has_namesake=True), "node-twin", "node", OTHER),
    ("node-step", node_findings(generation=2), "quorum-change", "", ""),
    *(
        (
            "node-cron-not-ready",
            node_findings(readiness={"default": CronReadinessReport(state)}),
            kind,
            "node",
            OTHER,
        )
        for state, kind in [
            (CronReadiness.NO_DAEMON, "cron-down"),
            (CronReadiness.NO_COMMAND, "command-missing"),
        ]
    ),
    ("agent-leaderless", agent_findings(), "no-leader", "election", "default"),
    ("agent-paused", agent_findings(), "paused", "", ""),
    ("agent-unfit", agent_findings(), "unfit", "", ""),
    ("agent-frozen", agent_findings(), "incident", "", ""),
    ("crontab-no-cron", crontab_findings("job", is_cron_stopped=True), "cron-down", "node", OWN),
    (
        "crontab-inventory-incomplete",
        inventory_findings(scan_errors=[{"code": "unreadable", "file": "/x"}]),
        *("scan-incomplete", "node", OTHER),
    ),
    ("safeguard-off", list(check_safeguards([SCAN_OFF], [])), "scan-incomplete", "", ""),
    ("safeguard-weakened", list(check_safeguards([], [FULL_DISK])), "disk-full", "node", OTHER),
]
REPLACED = [
    ("instance-rights", server_findings(missing_rules="+time"), "server-down", "subject", SERVER),
    (
        "instance-other-configuration",
        server_findings(configuration=QuorumCompatibilityKey(7, "other", 5000)),
        *("barred", "node", OWN),
    ),
    ("node-other-generation", node_findings(generation=5), "barred", "node", OTHER),
    ("node-other-list", node_findings(processes={"r9:6379/0": "p"}), "barred", "node", OTHER),
    ("node-other-server", node_findings(processes={SERVER: "another"}), "barred", "node", OTHER),
    ("node-time-zones", inventory_findings(), "drift", "variant", ProblemVariant.TIME_ZONES),
    ("crontab-percent", crontab_findings("date +%F"), "crontab", "subject", "crontab-percent /x"),
    (
        NOT_RELOADED,
        inventory_findings(findings=[{"code": NOT_RELOADED, "file": "/x"}]),
        *("crontab", "subject", f"{NOT_RELOADED} /x"),
    ),
]


@pytest.mark.parametrize("case", [*RESTATED, *REPLACED], ids=lambda case: case[0])
def test_either_the_problem_or_the_finding_is_shown(case) -> None:
    """Both are shown if the problem is of another kind, or lacks the field that the finding names."""
    code, found, kind, field, value = case
    finding, subject = pick(code, found), SERVER if kind == "server-down" else ""
    problem = Problem(kind, AGENT_FAULT, own_remedy="repair it", subject=subject)

    def shown(problem: Problem) -> tuple[bool, bool]:
        text = report([problem], finding)
        return AGENT_FAULT in text, f"{code}: {finding.what}" in text

    same = replace(problem, **{field: value}) if field else problem
    assert shown(same) == (case in RESTATED, case in REPLACED)
    assert report([same], finding).partition("\n")[0].endswith(": cluster prod has 1 problem")
    assert shown(replace(same, kind=ProblemKind.COPY)) == (True, True)
    assert not field or shown(replace(same, **{field: () if field == "nodes" else ""})) == (True, True)


def test_problem_that_only_refers_to_the_doctor_gives_way_to_its_finding() -> None:
    """Without such a finding it is shown, but without its remedy."""
    problem = Problem(ProblemKind.NO_LEADER, AGENT_FAULT, election="default")
    finding = pick("agent-leaderless", agent_findings())
    text = report([problem], finding)
    assert (AGENT_FAULT in text, finding.remedy in text) == (False, True)
    text = report([problem])
    assert (AGENT_FAULT in text, "do:" in text) == (True, False)


@pytest.mark.parametrize("node", [OWN, OTHER])
def test_advice_to_run_the_doctor_is_shown_only_for_another_node(node: str) -> None:
    """On this node, the reader has just done that."""
    problem = Problem(ProblemKind.CRONTAB, AGENT_FAULT, own_remedy="run the doctor there", doctor_node=node)
    assert ("run the doctor there" in report([problem])) == (node == OTHER)


def test_drift_of_time_zones_is_left_to_the_finding_that_names_them() -> None:
    """Any other drift is a warning of its own."""
    zones = Problem(ProblemKind.DRIFT, "the zones differ", variant=ProblemVariant.TIME_ZONES)
    problems = zones, Problem(ProblemKind.DRIFT, "the lines differ")
    assert [finding.what for finding in check_drift(problems, inventory_findings())] == ["the lines differ"]
    assert len(check_drift(problems, [])) == 2
