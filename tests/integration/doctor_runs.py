"""Run `leader doctor` on a real node, and read its findings."""

import json

from tests.support.agents import Node

HOST_FINDINGS = ("host-", "configuration-note", "instance-slow", "agent-frozen")
"""Prefixes of findings that a busy or unusual test machine can cause in any test."""

Findings = dict[str, list[dict[str, str]]]


def run_doctor(node: Node, *options: str) -> Findings:
    """Run the doctor on this node, and return its findings by code, without those about the host."""
    asked = node.run("doctor", "--json", "--config", str(node.config), *options)
    assert asked.stderr == ""
    found: Findings = {}
    for finding in json.loads(asked.output)["findings"]:
        # These clusters have no alert command, and often no spare.
        is_off_by_choice = (finding["code"], finding["severity"]) == ("safeguard-off", "info")
        if not (finding["code"].startswith(HOST_FINDINGS) or is_off_by_choice):
            found.setdefault(finding["code"], []).append(finding)
    return found
