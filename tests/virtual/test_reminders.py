"""`leader health` and `leader doctor` mention the jobs that no longer run, without a warning."""

from leader.base.durations import DAY_S
from tests.virtual.alerting import RARE, health

GUARD = "SHELL=/usr/bin/leader-once\n"


def test_job_is_mentioned_while_it_is_disabled_without_an_end(cluster):
    """A disable with an end cannot be forgotten."""
    cluster.start(RARE, ["web1"])
    node = cluster.leader()
    node.output_of("leader job disable rare --for 1h")
    assert "rare" not in health(node)
    node.output_of("leader job disable rare")
    assert "; rare is disabled until `leader job enable rare` |" in node.output_of("leader health")
    assert "rare is disabled until `leader job enable rare`" in node.run("leader doctor").output
    node.output_of("leader job enable rare")
    assert "rare" not in health(node)


def test_named_job_is_mentioned_for_a_day_after_its_removal(cluster):
    """One name looks generated. A clear dismisses the reminder, and a restart does not."""
    names = "LEADER_JOB=billing", "LEADER_JOB=db-statistics", ""
    cluster.start(GUARD + "".join(f"* * * * * root {name} work\n" for name in names), ["web1"])
    node = cluster.leader()
    cluster.wait(minutes=1)
    node.write_crontab(RARE)
    cluster.wait(minutes=1)
    node.restart_agent()
    cluster.wait(minutes=1)
    assert "; billing, db-statistics left all crontabs" in node.output_of("leader health")
    node.output_of("leader job clear billing")
    node.step_clock(DAY_S - 600)
    ending = "shown for a day, or until `leader job clear db-statistics`"
    assert f"; db-statistics left all crontabs ({ending})" in health(node)
    node.step_clock(600)
    assert "db-statistics" not in health(node)


def test_job_that_moves_to_another_election_is_not_mentioned_as_removed(cluster):
    """Its disable stays in the old election, so it runs again."""
    line = "* * * * * root LEADER_JOB=index LEADER_ELECTION={} index\n"
    cluster.start(GUARD + line.format("default"), ["web1"], more="[elections.default]\n[elections.batch]")
    node = cluster.leader()
    cluster.wait(minutes=1)
    node.output_of("leader job disable index")
    node.write_crontab(GUARD + line.format("batch"))
    cluster.wait(minutes=1)
    assert "index" not in health(node)
    assert cluster.job("index").minutes == ["01:56", "01:57"]
    node.write_crontab(RARE)
    cluster.wait(minutes=1)
    assert "; index left all crontabs" in health(node)
