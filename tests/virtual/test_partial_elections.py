"""A crontab that all nodes have may use an election that only some of them have."""

from dataclasses import replace

import pytest

from tests.virtual.agent_views import TWO_NODES, findings

LINE = "0 2 * * * root leader is-leader && invoices\n"
VACUUM = "* * * * * root leader is-leader db && vacuum\n"
FILE, REMEDY = "/etc/cron.d/jobs", "leader config set elections.db.priority 0"


def summaries(cluster) -> list[str]:
    """Return the summary of each notification so far."""
    return [sent.summary for sent in cluster.alerts.received]


@pytest.mark.parametrize("elections", [{}, {"default": 100, "db": 0}], ids=["unlisted", "control"])
def test_job_that_runs_in_another_nodes_election_is_not_called_unable_to_start(cluster, elections):
    """Only web1 takes part in `db`, but both have the crontab."""
    cluster.start(LINE, TWO_NODES, lease="20s")
    for machine, own in zip(cluster.machines, ({"default": 100, "db": 100}, elections), strict=True):
        machine.configure(replace(machine.settings, elections=own))
        machine.reload_agent()
    cluster.write_crontab(f"{LINE}{VACUUM}")
    cluster.wait_until("02:02:30")
    assert len(cluster.job("vacuum").starts) >= 5
    assert not [text for text in summaries(cluster) if "cannot start" in text]
    assert "exits 2 on every node" not in cluster.machines[1].run("leader doctor").output


def test_node_that_lacks_an_election_is_named_and_the_advice_ends_the_alert(cluster):
    """The problem, the alert and the doctor agree. The job stays on the nodes that had the election."""
    cluster.start(LINE)
    *members, lacking = cluster.machines
    for machine in members:
        machine.output_of("leader config set elections.db.priority 100")
    cluster.write_crontab(f"{LINE}{VACUUM}")
    cluster.wait_until("02:02:30")
    fault = f"the election db is not configured on {lacking}"
    (alert,) = cluster.alerts.expect(REMEDY)
    assert alert.summary.endswith(f"{fault}, but {FILE} uses it")
    for machine in cluster.machines:
        (problem,) = machine.problems()
        assert fault in problem
        assert REMEDY in problem
    finding = findings(lacking)["crontab-election"]
    assert finding["what"].endswith(f"is not configured on {lacking}")
    assert finding["remedy"].endswith(REMEDY)

    lacking.output_of(REMEDY)
    cluster.wait(minutes=3)
    (recovery,) = cluster.alerts.take()
    assert recovery.summary.endswith(f"the fault in {FILE} is gone")
    assert "crontab-election" not in findings(lacking)
    assert cluster.leader("db") in members


def test_job_of_an_election_that_no_node_has_cannot_start(cluster):
    """The doctor offers the elections that exist."""
    cluster.start(f"{LINE}{VACUUM}", TWO_NODES)
    cluster.wait_until("02:02:30")
    (alert,) = cluster.alerts.expect("unknown election")
    assert f"a job in {FILE} cannot start" in alert.summary
    finding = findings(cluster.leader())["crontab-election"]
    assert finding["why"] == "leader is-leader exits 2 on every node"
    assert finding["remedy"].endswith("default")
