"""The agent serves the status of all jobs in the documented form, and in the compact one on request."""

from leader.model.node_groups import NODE_GROUPS_QUERY
from tests.support import schemas
from tests.virtual.agent_views import TWO_NODES


def test_job_status_lists_node_groups_only_on_request(cluster):
    """Other programs still get the names in each line."""
    cluster.start("@yearly root leader once pay -- pay\n@yearly root leader once mail -- mail\n", TWO_NODES)
    cluster.wait(seconds=45)
    names = sorted(machine.name for machine in cluster.machines)
    documented = cluster.leader().get("/v1/job-status")
    schemas.check(documented, "job-status")
    assert [job["lines"][0]["nodes"] for job in documented["jobs"]] == [names, names]
    compact = cluster.leader().get(f"/v1/job-status?{NODE_GROUPS_QUERY}")
    assert [job["lines"][0]["nodes"] for job in compact["jobs"]] == [0, 0]
    assert compact["node_groups"] == [names]
