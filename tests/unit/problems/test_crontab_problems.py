"""Critical crontab findings as problems of the cluster."""

from dataclasses import replace

from leader.doctor import FindingSeverity
from leader.model.inventory import CrontabIssue
from leader.problems.crontab_problems import DESCRIPTIONS
from leader.problems.problem_rules import find_problems
from tests.support.doctor import check_text
from tests.unit.doctor.crontab_cases import CASES
from tests.unit.problems.safeguard_examples import healthy_state


def problems_for(*findings: CrontabIssue) -> list[tuple[str, str]]:
    """Return the message and location of each problem, if both nodes publish these findings."""
    state = healthy_state()
    inventories = {
        name: replace(node, inventory=replace(node.inventory, findings=findings))
        for name, node in state.inventories.items()
    }
    return [
        (problem.message, problem.location)
        for problem in find_problems(replace(state, inventories=inventories))
    ]


def test_finding_is_described_in_words_once_for_each_file() -> None:
    """The location is that of its first line."""
    findings = (CrontabIssue("crontab-user-refused", "/etc/cron.d/app", number) for number in (3, 4, 5))
    assert problems_for(*findings) == [("on a, b, a job's user is not in [jobs] users", "/etc/cron.d/app:3")]


def test_unknown_finding_is_reported_by_its_code() -> None:
    """It comes from a newer node."""
    assert problems_for(CrontabIssue("crontab-new", "/etc/crontab")) == [
        ("leader doctor reports crontab-new on a, b", "/etc/crontab")
    ]


def test_each_critical_finding_of_the_example_crontabs_has_a_description() -> None:
    """Otherwise an alert would show only its code."""
    findings = (
        finding for case in CASES for finding in check_text(case.name, case.broken, case.elections, case.host)
    )
    assert {
        finding.code for finding in findings if finding.severity is FindingSeverity.CRITICAL
    } <= DESCRIPTIONS.keys()
