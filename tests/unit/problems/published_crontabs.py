"""The problems of a cluster whose nodes publish a crontab."""

from dataclasses import replace

from leader.model.inventory import CrontabIssue
from leader.problems.problem_rules import find_problems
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
