"""The compact form of `/v1/job-status`, which lists each group of nodes only once.

The documented form names all nodes that have a line. With 300 nodes and 2,000 lines, those are 600,000 names
in 28 MB, and a client needs ten times as much memory to parse them. But nearly all lines are on the same
nodes. So this program's own commands add the internal query `?node-groups`, and get

    {"node_groups": [["web1", "web2"]], "jobs": [{"lines": [{"nodes": 0, …}], …}], …}

in which a line's `nodes` is an index into `node_groups`.
"""

from typing import Any

from leader.base.steps import Steps, collect
from leader.model.job_status import JobStatus, JobStatusReport

NODE_GROUPS_QUERY = "node-groups"


def with_node_groups(report: JobStatusReport) -> Steps[dict[str, object]]:
    """Return the compact form of a report."""
    indexes: dict[tuple[str, ...], int] = {}

    def compact(job: JobStatus) -> dict[str, object]:
        lines = [vars(line) | {"nodes": indexes.setdefault(line.nodes, len(indexes))} for line in job.lines]
        return vars(job) | {"lines": lines}

    jobs = yield from collect(compact, report.jobs)
    return vars(report) | {"jobs": jobs, "node_groups": list(indexes)}


def expand_node_groups(document: dict[str, Any]) -> dict[str, Any]:
    """Replace each index with its group, in place, and return the document. The lines share these tuples.

    A document in any other form is returned as it is.

    Raises:
        ValueError: the document is invalid.
    """
    if "node_groups" not in document:
        return document
    try:
        groups = list(map(tuple, document.pop("node_groups")))
        for job in document["jobs"]:
            for line in job["lines"]:
                line["nodes"] = groups[line["nodes"]]
    except (LookupError, TypeError) as error:
        raise ValueError(f"not the jobs of an agent: {error}") from error
    return document
