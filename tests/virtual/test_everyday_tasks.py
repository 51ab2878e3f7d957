"""The crontabs of the manual's everyday tasks. `packaging/test_everyday_tasks.py` has their commands."""

import tomllib

import pytest

from tests.support.pages import blocks
from tests.virtual.agent_views import ONE_NODE, TWO_NODES


def crontab_of(section: str) -> str:
    """Return a section's crontab with a user column, and with each job due every other minute."""
    (block,) = blocks("crontab", section)
    guard, *lines = block.splitlines(keepends=True)
    return guard + "".join(f"*/2 * * * * root {line.split(maxsplit=5)[5]}" for line in lines)


def test_flaky_jobs_raise_no_alert(cluster):
    """One is retried, and the other waits for its next run."""
    upload, rates = cluster.job("upload"), cluster.job("fetch-rates")
    upload.exit_code = rates.exit_code = 1
    cluster.start(crontab_of("A flaky job"), TWO_NODES)
    cluster.wait_for(lambda: upload.finished and rates.finished, within_s=240)
    upload.exit_code = rates.exit_code = 0
    cluster.wait(minutes=1)
    assert (len(upload.starts), len(rates.starts)) == (2, 1)
    cluster.wait(minutes=4)
    assert not cluster.alerts.received


def test_slow_run_raises_an_alert_and_continues(cluster):
    """The limit is shortened to a minute. A clear ends the problem."""
    (block,) = blocks("crontab", "Slow runs")
    backup = cluster.job("backup")
    backup.duration_s = 3600
    cluster.start(block.replace("LEADER_JOB", "root LEADER_JOB").replace("30m", "1m"), ONE_NODE)
    cluster.wait_until("02:04")
    assert [sent.jobs for sent in cluster.alerts.take()] == [("backup",)]
    assert "backup is cleared" in cluster.leader().output_of("leader job clear backup")
    assert not cluster.leader().problems()
    assert not backup.finished


@pytest.mark.stage("everyday", feature="priorities")
def test_preferred_node_takes_over_and_returns_after_a_pause(cluster):
    """The priority alone moves nothing."""
    (block,) = blocks("sh", "Preferring one node")
    raise_priority, preempt = (line.partition("#")[0] for line in block.splitlines())
    cluster.start("", TWO_NODES)
    other, preferred = cluster.leader(), *cluster.followers()
    preferred.output_of(raise_priority)
    cluster.wait(minutes=2)
    assert cluster.leader() is other
    for machine in (other, preferred):
        machine.output_of(preempt)
    cluster.wait(minutes=2)
    assert cluster.leader() is preferred
    preferred.output_of("leader pause")
    cluster.wait(minutes=1)
    assert cluster.leader() is other
    preferred.output_of("leader resume")
    cluster.wait(minutes=2)
    assert cluster.leader() is preferred


def test_jobs_of_two_elections_run_on_different_nodes(cluster):
    """While web2 is away, the other node runs both."""
    section = "Spreading jobs over nodes"
    elections = tomllib.loads(*blocks("toml", section))["elections"]
    swapped = dict(zip(elections, reversed(elections.values()), strict=True))
    cluster.start("", TWO_NODES)
    web1, web2 = cluster.leader(), *cluster.followers()
    for machine, tables in ((web1, swapped), (web2, elections)):
        for name, table in tables.items():
            for key, value in table.items():
                machine.output_of(f"leader config set elections.{name}.{key} {str(value).lower()}")
    cluster.write_crontab(crontab_of(section))
    mail, index = cluster.job("mail"), cluster.job("index")
    cluster.wait(minutes=5)
    assert (mail.nodes[-1], index.nodes[-1]) == (web1.name, web2.name)
    web2.output_of("leader pause")
    cluster.wait(minutes=3)
    assert mail.nodes[-1] == index.nodes[-1] == web1.name
