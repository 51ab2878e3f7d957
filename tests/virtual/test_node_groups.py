"""The agent serves the status of all jobs in the documented form, and in the compact one on request."""

from leader.base.documents import decode_document
from leader.display.screen_data import SECTIONS, read_screen_data, screen_data_target
from leader.model.job_status import JobStatusReport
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


def test_screen_data_has_the_compact_form_and_only_the_requested_sections(cluster):
    """It decodes to the jobs of the public route."""
    cluster.start("0 3 * * * root leader once pay -- pay\n", names=("web1", "web2"))
    node = cluster.leader()
    document = node.get(screen_data_target(["jobs"]))
    assert [name for name in SECTIONS if name in document] == ["jobs"]
    assert len(document["jobs"]["node_groups"]) == 1
    public = decode_document(JobStatusReport, node.get("/v1/job-status"))
    assert read_screen_data(document).jobs.jobs == public.jobs
