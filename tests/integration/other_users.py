"""Requests and commands as other users than root."""

import grp
import json
import subprocess

from tests.support.agents import Node, ProcessResult
from tests.support.processes import run

GUEST, JOB_USER, OPERATOR = 54_321, 65_534, 54_322
"""User IDs. The second is nobody, and the third gets the API group."""
API_GROUP = grp.getgrgid(1)


def post(node: Node, uid: int, path: str, body: object = None) -> tuple[int, str]:
    """Send a request as this user, and return the status and the rest of the response."""
    command = [
        "curl",
        "-si",
        "--unix-socket",
        str(node.socket),
        "-d",
        json.dumps(body or {}),
        f"http://a{path}",
    ]
    groups = [API_GROUP.gr_gid] if uid == OPERATOR else []
    response = subprocess.check_output(command, user=uid, group=uid, extra_groups=groups, text=True)
    return int(response.split()[1]), response


NOBODY = 65_534

READS = "-all,+dac_read_search"
"""Lets another user run root's Python. It grants no socket access, which needs write permission."""


def run_as_nobody(node: Node, *words: str, groups: str = "") -> ProcessResult:
    """Run a command as the user nobody, with only these supplementary groups."""
    who = [f"--reuid={NOBODY}", f"--regid={NOBODY}", f"--groups={groups}" if groups else "--clear-groups"]
    setpriv = ["setpriv", *who, f"--inh-caps={READS}", f"--ambient-caps={READS}"]
    return run([*setpriv, *node.command(*words)], node.base_environment())
