"""The leader's cron exists, but calls nothing in the minute of a plain line."""

import pytest

from tests.virtual.agent_views import TWO_NODES
from tests.virtual.failover_mutants import (
    DETECTOR,
    Mutant,
    assert_story_kills,
    for_each_mutant,
    stale_mutants,
)

LINE = "57 1 * * * www-data leader is-leader && invoices\n"
ASKING_LINE = "57 1 * * * root leader is-leader --timeout 1s && cleanup\n"


def restart_across_the_minute(machine):
    """The new daemon skips the minute that has begun."""
    machine.cron.stop()
    machine.cluster.wait(seconds=1)
    machine.cron.start()


FAULTS = {
    "hung": lambda machine: machine.cron.hang(),
    "restarted": restart_across_the_minute,
    "expired password": lambda machine: machine.cron.refused_users.add("www-data"),
}


def start(cluster, crontab):
    """Return the leader and the follower."""
    cluster.start(crontab, TWO_NODES)
    return cluster.leader(), *cluster.followers()


@pytest.mark.parametrize("skew_s", [-2, 2])
@pytest.mark.parametrize("fault", FAULTS)
def test_follower_starts_the_run(cluster, fault, skew_s):
    """Its clock differs from the leader's. A question just before the minute changes nothing."""
    leader, follower = start(cluster, LINE)
    follower.step_clock(skew_s)
    cluster.wait_until("01:56:58")
    leader.output_of("leader is-leader")
    cluster.wait_until("01:56:59.5")
    FAULTS[fault](leader)
    cluster.wait_until("01:57:55")
    assert cluster.job("invoices").nodes == [follower.name]


@pytest.mark.parametrize(("resumed_s", "starter"), [(24, 0), (26, 1)])
def test_slow_cron_keeps_the_leadership_until_second_25(cluster, resumed_s, starter):
    """After that, its late call finds the follower's start."""
    machines = start(cluster, LINE)
    cluster.wait_until("01:56:59.5")
    machines[0].cron.hang()
    cluster.wait_until(f"01:57:{resumed_s}")
    machines[0].cron.resume()
    cluster.wait_until("01:57:55")
    assert cluster.job("invoices").nodes == [machines[starter].name]


def test_yes_without_a_claim_is_not_repeated(cluster):
    """The job starts on a mere yes, as behind a wrapper."""
    leader, _ = start(cluster, LINE)
    leader.cron.refused_users.add("www-data")
    cluster.wait_until("01:57:01")
    leader.output_of("sh -c 'leader is-leader && invoices'")
    cluster.wait_until("01:57:55")
    assert cluster.job("invoices").nodes == [leader.name]


def test_slow_cron_keeps_the_run_of_a_line_that_only_asks(cluster):
    """The follower has long had its no, so a hand-over at second 25 would lose that run."""
    leader, _ = start(cluster, LINE + ASKING_LINE)
    cluster.wait_until("01:56:59.5")
    leader.cron.hang()
    cluster.wait_until("01:57:28")
    leader.cron.resume()
    cluster.wait_until("01:57:55")
    assert (cluster.job("invoices").nodes, cluster.job("cleanup").nodes) == ([leader.name], [leader.name])


def test_cron_that_started_after_the_due_time_hands_over_although_something_asks(cluster):
    """A monitor calls `is-leader`, and a line that only asks is due."""
    leader, follower = start(cluster, LINE + ASKING_LINE)
    cluster.wait_until("01:56:59.5")
    restart_across_the_minute(leader)
    cluster.wait_until("01:57:03")
    leader.output_of("leader is-leader")
    cluster.wait_until("01:57:55")
    assert cluster.job("invoices").nodes == [follower.name]


MUTANTS = {
    test_slow_cron_keeps_the_run_of_a_line_that_only_asks: [Mutant(DETECTOR, "not line.claims_runs")],
    test_cron_that_started_after_the_due_time_hands_over_although_something_asks: [
        Mutant(DETECTOR, "minute_ms != self._cron_start_minute_ms", "True")
    ],
}


def test_every_mutant_still_matches_the_source():
    """A stale mutant is noticed without the slow tests."""
    assert stale_mutants(MUTANTS) == []


@pytest.mark.stage("mutants")
@for_each_mutant(MUTANTS)
def test_story_kills_its_mutant(cluster, story, mutant):
    """The stories above would notice each of these bugs."""
    assert_story_kills(cluster, story, mutant)
