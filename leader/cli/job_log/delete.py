"""`leader job logs --delete`: saying where a job's output is gone, and where it may remain."""

import json
from dataclasses import asdict

from leader.api.job_control import delete_job_output
from leader.api.queries import AgentClientBase
from leader.base.sanitize import looks_generated
from leader.cli.job_argument import fetch_names
from leader.cli.output import print_note
from leader.errors import Refused


def delete_output(agent: AgentClientBase, name: str, election: str | None, *, as_json: bool) -> int:
    """Delete a job's output so far, and return the exit code: 0 only if no copy remains."""
    result = delete_job_output(agent, name, election)
    if as_json:
        print(json.dumps(asdict(result)))
    elif result.erased_nodes:
        shown = fetch_names(agent, name).shown_name(name) if looks_generated(name) else name
        print(f"the output of {shown} so far is deleted on {', '.join(result.erased_nodes)}", flush=True)
    for remaining in result.remaining:
        print_note(remaining.reason)
    return Refused.exit_code if result.remaining else 0
