"""Step 4 of the manual's patch day passes only once the next machine can be drained and rebooted."""

import re

import pytest

from tests.support.patch_day import missing_status_lines
from tests.virtual.agent_views import TWO_NODES
from tests.virtual.service_helpers import start


def failed_checks(machine) -> list[str]:
    """Return the lines of step 4 that this machine does not show."""
    return missing_status_lines(machine.terminal_output("leader status"))


@pytest.mark.parametrize("fault", ["nodes are ready", "service worker"])
def test_check_fails_while_a_node_is_paused_or_lacks_a_service(cluster, fault):
    """Neither is a problem for `leader health` on another node."""
    start(cluster)
    patched, following = cluster.followers()
    assert failed_checks(following) == []
    if fault == "service worker":
        patched.stop_service()
    else:
        patched.output_of("leader pause --drain")
    cluster.wait(seconds=10)
    (line,) = failed_checks(following)
    assert fault in line


def test_check_fails_until_a_restarted_server_can_vote(cluster):
    """As soon as it passes, the leadership survives the loss of another server."""
    leader = start(cluster)
    patched, following = cluster.followers()
    patched.server.kill()
    cluster.wait(seconds=15)
    patched.server.start()
    cluster.wait_for(lambda: "3 of 3 Redis servers respond" in following.output_of("leader status"))
    assert "cannot vote yet" in following.output_of("leader status")
    (line,) = failed_checks(following)
    assert "to spare" in line
    cluster.wait_for(lambda: not failed_checks(following), within_s=20, step_s=0.1)
    following.power_off()
    cluster.wait(seconds=20)
    assert (cluster.leader(), len(cluster.daemon().starts)) == (leader, 1)


def test_status_shows_no_pause_immediately_after_resume(cluster):
    """The node's entry in the registry still has it."""
    start(cluster, services=(), names=TWO_NODES, lease="30s")
    (node,) = cluster.followers()
    before = node.terminal_output("leader status")
    node.output_of("leader pause")
    cluster.wait(seconds=30)
    node.output_of("leader resume")
    after = node.terminal_output("leader status")
    assert re.sub(r"led for \w+", "", after) == re.sub(r"led for \w+", "", before)
