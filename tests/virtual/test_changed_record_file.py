"""Someone empties the file of shared records under a running agent, to free up space."""

import pytest

from tests.support.agents import CLUSTER
from tests.support.foreign_changes import empty
from tests.virtual.agent_views import ONE_NODE


@pytest.mark.parametrize("is_killed", [False, True])
def test_job_stays_disabled_after_a_restart_with_empty_servers(cluster, is_killed):
    """The agent rewrites the file when it stops, and within a minute even if no record changes."""
    cluster.start("0 2 * * * root leader once pay -- pay\n", ONE_NODE)
    (machine,) = cluster.machines
    machine.output_of("leader job disable pay")
    cluster.wait_until("01:58:20")
    empty(machine.state / f"records-{CLUSTER}.log")
    if is_killed:
        cluster.wait(seconds=65)
        machine.agent.kill()
    else:
        machine.stop_agent()
    assert "changed by another program, and is rewritten" in machine.log
    for server in cluster.servers:
        server.start()
    machine.start_agent()
    cluster.wait_until("02:00:40")
    assert machine.leads()
    assert cluster.job("pay").minutes == []
