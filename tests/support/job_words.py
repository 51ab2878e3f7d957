"""The wording of a job's problem, for tests that do not derive it from a cluster's state."""

from leader.base.sentence import Sentence


def job_words(name: str, outcome: str) -> dict[str, str]:
    """Return the fields `fault` and `outcome`, as `job_problem` sets them."""
    return {"fault": Sentence(t"{name:job} {outcome}"), "outcome": outcome}
