"""The status of all jobs has each node's name once, in the agent, on the socket and in the client."""

import json
import tracemalloc
from dataclasses import replace

import pytest

from leader.api import job_control
from leader.api.queries import ReadOnlyAgentClient
from leader.base.documents import decode_document
from leader.base.steps import run_at_once
from leader.http_server.http import json_line
from leader.jobs.history.status_builder import ClusterCrontabLines
from leader.model.job_status import JobStatus, JobStatusReport
from leader.model.node_groups import NODE_GROUPS_QUERY, expand_node_groups, with_node_groups
from tests.unit.problems.safeguard_examples import healthy_state

JOBS = 100


def report_of(nodes: int) -> JobStatusReport:
    """Return a report in which only web0 has the job `extra`, and all nodes have the other jobs."""
    node = healthy_state().inventories["a"]
    *common, extra = (replace(node.inventory.lines[0], job=job) for job in (*map(str, range(JOBS)), "extra"))
    first, other = (
        replace(
            node, status=replace(node.status, digest=digest), inventory=replace(node.inventory, lines=lines)
        )
        for digest, lines in (("1", (*common, extra)), ("2", tuple(common)))
    )
    lines = ClusterCrontabLines([replace(other if n else first, node=f"web{n}") for n in range(nodes)])
    return JobStatusReport("web0", 0, tuple(JobStatus(*key, lines.views(key, 0)) for key in lines.jobs))


def compact_body(report: JobStatusReport) -> bytes:
    """Return the response to a request with the query."""
    return json_line(run_at_once(with_node_groups(report)))


def count_node_tuples(report: JobStatusReport) -> int:
    """Count the distinct objects in which the lines keep their nodes."""
    return len({id(line.nodes) for job in report.jobs for line in job.lines})


def test_lines_on_the_same_nodes_share_one_sorted_tuple() -> None:
    """This also holds for a line that is in several different crontabs."""
    report = report_of(3)
    assert {job.lines[0].nodes for job in report.jobs} == {("web0", "web1", "web2"), ("web0",)}
    assert count_node_tuples(report) == 2


def test_compact_form_names_each_node_once_and_decodes_to_the_same_report() -> None:
    """The decoded lines share their tuples too."""
    report = report_of(3)
    body = compact_body(report)
    assert body.count(b'"web2"') == 1
    decoded = decode_document(JobStatusReport, expand_node_groups(json.loads(body)))
    assert (decoded, count_node_tuples(decoded)) == (report, 2)


def test_documented_form_is_left_unchanged() -> None:
    """The status of one job has this form."""
    body = json_line(report_of(3))
    assert expand_node_groups(json.loads(body)) == json.loads(body)


@pytest.mark.parametrize("line", [{"nodes": 1}, {"nodes": ["a"]}, {}, None])
def test_invalid_index_is_a_value_error(line: object) -> None:
    """Clients report it like any other invalid response."""
    with pytest.raises(ValueError, match="not the jobs of an agent"):
        expand_node_groups({"node_groups": [["a"]], "jobs": [{"lines": [line]}]})


def test_memory_of_a_command_hardly_grows_with_the_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """With the documented form, 300 nodes need about ten times as much as 3."""

    def peak_bytes(nodes: int) -> int:
        report = report_of(nodes)
        bodies = {"": json_line(report), NODE_GROUPS_QUERY: compact_body(report)}
        monkeypatch.setattr(
            job_control, "send_request", lambda _, url, *__: (200, bodies[url.partition("?")[2]])
        )
        tracemalloc.start()
        try:
            assert job_control.fetch_job_status(ReadOnlyAgentClient("/socket")) == report
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(300) < 1.5 * peak_bytes(3)
