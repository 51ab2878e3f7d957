"""Without a majority, the screens name the consequence."""

from dataclasses import replace

import pytest

from leader.tui.status import quorum_line
from tests.unit.tui.test_every_problem import screens
from tests.unit.tui.test_health import ALL_HEALTHY, verdict_of


@pytest.mark.parametrize("tolerates", [-1, 0])
def test_screens_say_that_no_job_can_start_only_without_a_majority(tolerates):
    """The line about the Redis servers is also in the details of one election."""
    verdict = verdict_of(replace(ALL_HEALTHY, tolerates=tolerates))
    for text in (*screens(verdict).values(), quorum_line(verdict.view).text):
        assert ("no job can start here" in text) == (tolerates < 0)
