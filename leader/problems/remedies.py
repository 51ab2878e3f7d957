"""The one remedy of a problem, which `top`, `status`, the page and the doctor show."""

from leader.problems.kinds import DOCTOR, STATUS
from leader.problems.model import Problem


def remedy_of(problem: Problem) -> str:
    """Return what to do about a problem: a command or a short instruction."""
    command = DOCTOR if problem.command == STATUS else problem.command
    return problem.remedy or command or problem.properties.remedy
