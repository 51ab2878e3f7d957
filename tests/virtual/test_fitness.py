"""A node that fails its health check, by a command or a resource limit, does not lead."""

import json

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES


def shell_check(script) -> str:
    """Return the settings of a health check that runs this script."""
    return f"[fitness]\ncommand = {json.dumps(['/bin/sh', '-c', script])}"


@pytest.mark.stage("everyday", feature="health checks")
def test_unhealthy_leader_hands_over_and_can_lead_again_after_its_recovery(cluster, tmp_path):
    """All nodes show the command's last output line, and each change is logged once."""
    script = f'echo "$LEADER_NODE is ill" >&2; ! test -e {tmp_path}/$LEADER_NODE'
    cluster.start(names=TWO_NODES, more=shell_check(script))
    old, (other,) = cluster.leader(), cluster.followers()
    (tmp_path / old.name).touch()
    cluster.wait(minutes=1)
    assert cluster.leader() is other
    assert old.get("/v1/status")["unfit"].endswith(f"exited with 1: {old} is ill")
    (entry,) = (entry for entry in other.get("/v1/status")["nodes"] if entry["name"] == old.name)
    assert (entry["fit"], "is ill" in entry["reason"]) == (False, True)
    assert entry["vitals"]["memory_percent"] > 0

    (tmp_path / old.name).unlink()
    cluster.wait(minutes=1)
    assert old.log.count("is unhealthy") == old.log.count("is healthy again") == 1
    assert not old.get("/v1/status")["unfit"]
    other.stop_agent()
    cluster.wait_for(old.leads)


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ('command = ["/no/such/command"]', "/no/such/command cannot be started (No such file or directory)"),
        ('command = ["/etc/passwd"]', "/etc/passwd cannot be started (Permission denied)"),
        ('min_free_disk = { "/" = "100%" }', "less than min_free_disk 100%"),
        ('required_mounts = ["/no/such/mount"]', "nothing is mounted at /no/such/mount"),
    ],
)
def test_node_whose_first_check_fails_never_leads_and_says_why(cluster, setting, reason):
    """A broken machine must not take the lead at its boot."""
    cluster.start(names=ONE_NODE, more=f"[fitness]\n{setting}")
    (node,) = cluster.machines
    assert reason in node.get("/v1/status")["elections"][0]["reason"]
    assert "this node leads" not in node.log


def test_status_shows_each_reason_when_all_nodes_are_unhealthy(cluster):
    """An operator sees that the quorum is not the cause, and what to repair on each node."""
    cluster.start(names=TWO_NODES, more=shell_check('echo "the array of $LEADER_NODE is gone"; exit 3'))
    status = cluster.machines[0].run("leader status").output
    assert "nobody leads default" in status
    for name in TWO_NODES:
        (row,) = (line for line in status.splitlines() if line.startswith(f"{name} "))
        assert " unfit " in row
        assert row.endswith(f"  the health check /bin/sh exited with 3: the array of {name} is gone")
