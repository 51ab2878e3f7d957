"""Personal lines count for a dead cron only if every candidate has one, and none has any other line."""

from dataclasses import replace

import pytest

from leader.jobs.cron_failover.personal_lines import state_by_personal_lines
from leader.model.cron_readiness import CronReadiness
from leader.model.node_cron import NodeCronSnapshot
from tests.unit.jobs.cron_failover.line_examples import PERSONAL, SYSTEM, node


@pytest.mark.parametrize(
    ("own", "other", "state"),
    [
        pytest.param(node(PERSONAL), node(PERSONAL), CronReadiness.READY, id="all have one"),
        pytest.param(node(PERSONAL, running=False), node(PERSONAL), CronReadiness.NO_DAEMON, id="dead cron"),
        pytest.param(node(PERSONAL, running=None), node(PERSONAL), CronReadiness.UNKNOWN, id="hidden cron"),
        pytest.param(node(PERSONAL), node(), CronReadiness.UNKNOWN, id="only here"),
        pytest.param(node(), node(PERSONAL), CronReadiness.UNKNOWN, id="only there"),
        pytest.param(node(PERSONAL), NodeCronSnapshot("b"), CronReadiness.UNKNOWN, id="unknown there"),
        pytest.param(node(PERSONAL), node(PERSONAL, SYSTEM), CronReadiness.NO_LINES, id="root's is missing"),
        pytest.param(node(), node(), CronReadiness.NO_LINES, id="none"),
        pytest.param(*[node(replace(PERSONAL, election="other"))] * 2, CronReadiness.NO_LINES, id="election"),
        pytest.param(*[node(replace(PERSONAL, is_claiming=False))] * 2, CronReadiness.NO_LINES, id="asking"),
    ],
)
def test_personal_line_neither_chooses_the_leader_nor_hides_a_missing_crontab(own, other, state):
    """`UNKNOWN` causes no hand-over, and attracts none."""
    assert state_by_personal_lines("default", own, [other]) is state
