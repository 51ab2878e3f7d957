"""The plain line of a personal crontab claims its runs, but its owner cannot harm other users' jobs.

The owner is `nobody`, who is not in `jobs.users`. Node a leads first, and the stories begin at 02:01:30.
"""

import pytest

from tests.virtual.failover import ONCE_LINE, leaders, missed_minutes, start_ranked, starts
from tests.virtual.failover_mutants import (
    PERSONAL,
    Mutant,
    assert_story_kills,
    for_each_mutant,
    stale_mutants,
)

LINE = "* * * * * leader is-leader && report\n"


def start(cluster, system_crontab="", *, names="ab", having_the_line="ab", line=LINE):
    """Start machines without preemption, install the personal crontab, and return them."""
    machines = start_ranked(cluster, dict.fromkeys(names, system_crontab), election="")
    for machine in machines:
        if machine.name in having_the_line:
            machine.write_crontab(line, "nobody")
    cluster.wait_until("02:01:30")
    return machines


def test_dead_cron_hands_over_if_every_candidate_has_only_personal_lines(cluster):
    """No run is lost."""
    a, b = start(cluster)
    cluster.wait_until("02:01:59")
    a.cron.stop()
    cluster.wait_until("02:02:50")
    assert (leaders(b), starts(cluster, "report")) == ("a b", ["02:01 a", "02:02 b"])


def test_dead_cron_causes_no_handover_if_a_candidate_has_no_personal_line(cluster):
    """Its owner could otherwise choose the next leader. The waiting call reports the miss."""
    a, b, _ = start(cluster, names="abc")
    a.cron.stop()
    cluster.wait_until("02:02:50")
    assert (leaders(b), missed_minutes(b)) == ("a", ["02:02"])


def test_personal_line_does_not_hide_that_the_leader_has_lost_the_system_crontab(cluster):
    """Root's job moves as it would without that line."""
    a, _ = start(cluster, ONCE_LINE)
    a.remove_crontab()
    cluster.wait_until("02:02:30")
    assert starts(cluster, "sync") == ["02:01 a", "02:02 b"]


def test_waiting_call_of_a_personal_line_is_no_evidence_of_a_hung_cron(cluster):
    """Its owner can make that call at any time. Root's job is not due."""
    a, b = start(cluster, "0 3 * * * root leader once backup -- backup\n")
    a.cron.hang()
    cluster.wait_until("02:03:50")
    assert (leaders(b), missed_minutes(b)) == ("a", ["02:02", "02:03"])


def test_personal_line_delays_no_handover_and_loses_no_run(cluster):
    """The first step-down comes while it is due, and the drain while its job is running."""
    cluster.job("report").duration_s = 50
    a, b = start(cluster)
    cluster.wait_until("02:02:00")
    a.output_of("leader step-down")
    assert cluster.time == "02:02:00"
    cluster.wait_until("02:02:20")
    b.output_of("leader step-down --drain")
    assert (cluster.time, starts(cluster, "report")) == ("02:02:20", ["02:01 a", "02:02 b"])


def test_personal_line_cannot_take_the_runs_of_another_job_by_its_name(cluster):
    """Both are due in the same minutes."""
    start(cluster, ONCE_LINE, line=LINE.replace("leader", "LEADER_JOB=sync leader", 1))
    cluster.wait_until("02:02:30")
    assert starts(cluster, "sync") == starts(cluster, "report") == ["02:01 a", "02:02 a"]


MUTANTS = {
    test_dead_cron_hands_over_if_every_candidate_has_only_personal_lines: [
        Mutant(PERSONAL, "CronReadiness.NO_DAEMON", "CronReadiness.UNKNOWN")
    ],
    test_dead_cron_causes_no_handover_if_a_candidate_has_no_personal_line: [
        Mutant(PERSONAL, "not all(has_personal_line) or ", "")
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
