"""The check with which the manual's patch day ends each machine's turn."""

import re

from tests.support.pages import blocks


def missing_status_lines(status: str) -> list[str]:
    """Return the lines of step 4 that an output of `leader status` lacks, whichever node has which role."""
    (expected,) = blocks("text", "Patch day")
    return [line for line in expected.splitlines() if _without_names(line) not in _without_names(status)]


def _without_names(text: str) -> str:
    return re.sub(r"web\d", "NODE", text)
