"""A failing job whose line was removed while a node was dead."""

from tests.virtual.agent_views import TWO_NODES
from tests.virtual.alerting import RARE, expect_after, health

PAY = "56 1 * * * root leader once pay -- pay\n"


def test_failure_names_the_dead_node_that_keeps_its_line_until_it_is_forgotten(cluster):
    """While a running node has the line too, the next run may succeed, so there is no such advice."""
    cluster.job("pay").exit_code = 3
    cluster.start(RARE + PAY, names=())
    survivor, _, dead = (cluster.add_machine(name, is_new=False) for name in (*TWO_NODES, "web3"))
    cluster.wait(minutes=3)
    cluster.alerts.expect("pay failed")
    dead.power_off()
    cluster.machines.remove(dead)
    cluster.wait(minutes=6)
    assert "pay failed" in health(survivor)
    assert "forget" not in health(survivor)

    cluster.write_crontab(RARE)
    cluster.wait(seconds=20)
    advice = "no running node has its line, and web3 is down (if for good, run: leader forget web3)"
    assert advice in health(survivor)
    survivor.output_of("leader forget web3")
    expect_after(cluster, 1, "pay is no longer scheduled")
    assert health(survivor).startswith("LEADER OK")
