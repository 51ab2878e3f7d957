"""Which nodes can take over a leader's scheduled jobs. The stories in virtual time compare real crontabs."""

import pytest

from leader.election.rules.events import CandidateNode
from leader.jobs.service_failover.cron_comparison import LeaderCron
from leader.model.cron_readiness import CronReadiness, CronReadinessReport
from tests.unit.jobs.missed_runs.states import MOVED, OTHER, PAY, node


def is_covered(own: str, other: str, external_jobs=()) -> bool:
    """Compare the leader's cron with that of node b."""
    report = CronReadinessReport(CronReadiness(other))
    leader = LeaderCron("default", "a", CronReadiness(own), dict(external_jobs), {})
    return leader.is_covered_by(CandidateNode("b", 100, True, True, 0, policy_report=report))


@pytest.mark.parametrize(
    ("better", "worse"),
    [("ready", "unknown"), ("unknown", "silent"), ("silent", "no-daemon"), ("unknown", "no-lines")],
)
def test_target_has_a_cron_that_is_no_worse(better, worse):
    """Equal states suffice, as in a cluster without crontabs."""
    assert not is_covered(better, worse)
    assert all(is_covered(*pair) for pair in ((worse, better), (worse, worse), (better, better)))


def test_target_calls_every_job_of_the_leaders_timers():
    """Such a job is in no crontab."""
    assert is_covered("ready", "ready", {"report": ("b",)})
    assert not is_covered("ready", "ready", {"report": ("b",), "backup": ("c",)})


@pytest.mark.parametrize(
    ("leader", "other", "expected"),
    [
        pytest.param(node("a", PAY), node("b", PAY, OTHER), True, id="further line"),
        pytest.param(node("a", PAY, OTHER), node("b", PAY), False, id="missing line"),
        pytest.param(node("a", PAY), node("b", MOVED), False, id="other schedule"),
        pytest.param(node("a", PAY), node("b", PAY, cron_running=False), False, id="dead cron there"),
        pytest.param(node("a", PAY, cron_running=False), node("b"), True, id="dead cron here"),
    ],
)
def test_target_has_every_line_that_the_leaders_cron_runs(leader, other, expected):
    """With `follow_cron = false`, no node reports its readiness."""
    cron = LeaderCron("default", "a", CronReadiness.UNKNOWN, {}, {"a": leader, "b": other})
    assert cron.is_covered_by(CandidateNode("b", 100, True, True, 0)) is expected
