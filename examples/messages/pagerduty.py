#!/usr/bin/env python3
"""Opens one PagerDuty incident for the cluster, and resolves it when no problem is left.

Run by the agent: on_trouble = ["/usr/local/bin/pagerduty.py KEY_FILE URL"] in [jobs] of leader.toml

KEY_FILE has the key of an Events API v2 integration: give it mode 0640 and the group leader.
URL is https://events.pagerduty.com/v2/enqueue, or the address for your service region.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

# No recovery follows these kinds of problems, so waiting for their end would leave the incident open.
KINDS_WITHOUT_ALERT = {"copy", "incident", "lost-runs", "paused", "port-closed", "server-starting", "unfit"}


def curl(*arguments: str, body: str = "") -> str:
    """Return the output of a request. Exit if it fails, so that the agent retries the notification."""
    command = ["curl", "--fail", "--silent", "--show-error", *arguments]
    result = subprocess.run(command, input=body, stdout=subprocess.PIPE, text=True, check=False)  # noqa: S603
    if result.returncode:
        sys.exit(result.returncode)
    return result.stdout


def has_problems() -> bool:
    """Ask the agent whether any problem must keep the incident open."""
    socket = os.environ["LEADER_SOCKET"]
    report = json.loads(curl("--noproxy", "*", "--unix-socket", socket, "http://localhost/v1/problems"))
    kinds = {problem["kind"] for problem in report["problems"]}
    # When this is a retry, "undelivered" is about this very notification.
    return bool(kinds - KINDS_WITHOUT_ALERT - {"undelivered"})


def main(key_file: str, url: str) -> None:
    """Send the notification in the environment as an event."""
    cluster, summary = os.environ["LEADER_CLUSTER"], os.environ["LEADER_SUMMARY"]
    is_recovery = summary.startswith(f"{cluster}: resolved:")
    # One job's recovery says nothing about the other problems that share the incident.
    if is_recovery and has_problems():
        return
    event = {
        "routing_key": Path(key_file).read_text().strip(),
        "dedup_key": f"leader/{cluster}",
        "event_action": "resolve" if is_recovery else "trigger",
        "payload": {
            "summary": summary,
            "source": os.environ["LEADER_NODE"],
            "severity": "error",
            "custom_details": {"text": os.environ["LEADER_TEXT"]},
        },
    }
    post = ["--header", "Content-Type: application/json", "--data-binary", "@-"]
    status = curl(*post, "--output", os.devnull, "--write-out", "%{http_code}", url, body=json.dumps(event))
    if not status.startswith("2"):  # --fail accepts a redirect, which delivers nothing
        sys.exit(f"the server responded with HTTP status {status}")


if __name__ == "__main__":
    main(*sys.argv[1:])
