"""The stages that the CI scripts and the Makefile run."""

import re

from tests.support.processes import PROJECT


def default_stages(script: str) -> list[str]:
    """Return the stages that a CI script runs without arguments."""
    (names,) = re.findall(r"^stages=\((.*)\)$", (PROJECT / script).read_text(), re.MULTILINE)
    return names.split()


def soak_stages() -> list[str]:
    """Return the stages that `make soak` runs."""
    (names,) = re.findall(r"^SOAK_STAGES = (.*)$", (PROJECT / "Makefile").read_text(), re.MULTILINE)
    return names.split()
