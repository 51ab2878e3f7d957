"""The safeguards of real agents: each fault is visible on the other node, and its remedy ends it."""

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.job_api import request, run_job
from tests.support.polling import always, until
from tests.support.receivers import start_with_short_minutes
from tests.support.schemas import check

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]
LINE = "0 0 29 2 * root leader once rare -- true\n"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Provide three Redis servers and no nodes yet. Alerts are appended to a file."""
    with quorum_of(3) as quorum, short_directory() as directory:
        (directory / "alerts").touch()
        command = f'echo "$LEADER_TEXT" >>{directory}/alerts'
        settings = Settings(quorum.urls, "4s", more=f"[jobs]\non_trouble = {json.dumps([command])}\n")
        with Cluster(directory, settings, "", quorum) as started:
            yield started


def start_pair(cluster: Cluster) -> tuple[Node, Node]:
    """Start nodes a and b with minutes of one second, and return the leader and the follower."""
    for name in "ab":
        start_with_short_minutes(cluster.nodes.get(name) or cluster.add(name))
    leader = cluster.settle()
    return leader, cluster.others(leader)[0]


def safeguard(node: Node, name: str) -> dict[str, Any]:
    """Return one safeguard as a node reports it."""
    return next(entry for entry in request(node, "/v1/safeguards")[1]["safeguards"] if entry["name"] == name)


def has_problem(node: Node, kind: str) -> bool:
    """Return whether a node lists a problem of this kind."""
    return any(problem["kind"] == kind for problem in request(node, "/v1/problems")[1]["problems"])


def wait_for_alert(cluster: Cluster, text: str) -> None:
    """Wait for an alert that contains this text."""
    until(lambda: text in (cluster.directory / "alerts").read_text(), f"the alert {text!r} arrives", 90)


def run(node: Node, *arguments: str) -> str:
    """Run a command with the node's configuration file, and return all its output."""
    result = node.run(*arguments, "--config", str(node.config), within_s=120)
    return result.output + result.stderr


def provide_ssh(cluster: Cluster, source: Node, target: Node) -> None:
    """Give `source` an `ssh` that runs the remote side of `leader quorum` for `target` on this machine."""
    variables = " ".join(f"{k}={v}" for k, v in target.base_environment().items() if k.startswith("LEADER_"))
    program = cluster.directory / "bin/ssh"
    program.parent.mkdir()
    serve = f"{sys.executable} -m leader quorum --serve --config {target.config}"
    program.write_text(f"#!/bin/sh\nexec env {variables} {serve}\n")
    program.chmod(0o755)
    source.environment["PATH"] = f"{program.parent}:/usr/bin:/bin"


def test_missing_alert_program_is_reported_before_any_alert_needs_it(
    cluster: Cluster, tmp_path: Path
) -> None:
    """Only node b lacks the program. Installing it ends the warning without a reload."""
    cluster.settings = replace(cluster.settings, more='[jobs]\non_trouble = ["notify"]\n')
    script = f'#!/bin/sh\necho "$LEADER_TEXT" >>{cluster.directory}/alerts\n'

    def install_program(name: str) -> None:
        (tmp_path / name / "notify").touch(0o755)
        (tmp_path / name / "notify").write_text(script)

    for name in "ab":
        (tmp_path / name).mkdir()
        cluster.add(name).environment["PATH"] = f"{tmp_path / name}:/usr/bin:/bin"
    install_program("a")
    start_pair(cluster)
    a, b = cluster.nodes.values()
    until(lambda: has_problem(a, "undelivered"), "the other node lists the problem")
    for node in (a, b):
        assert "by b: on_trouble command 1 lacks the program notify" in node.run("health").output
    assert "WARNING safeguard-off: alert delivery is off" in run(b, "doctor")
    wait_for_alert(cluster, "alerts cannot be delivered by b")
    install_program("b")
    wait_for_alert(cluster, "resolved: alerts cannot be delivered by b")
    assert safeguard(a, "alert-delivery")["state"] == "on"


def test_rejected_spare_is_visible_on_the_leader_and_the_named_command_repairs_it(cluster: Cluster) -> None:
    """Its lease was edited, and its agent restarted."""
    leader, follower = start_pair(cluster)
    assert safeguard(leader, "spare-leader")["state"] == "on"
    follower.stop()
    follower.configure(replace(follower.settings, lease="5s"))
    follower.start()
    until(lambda: has_problem(leader, "barred"), "the leader lists the problem")
    command = f"leader quorum --ssh USER@{follower}"
    assert command in leader.run("health").output
    status = leader.run("status", "--timeout", "10s").output
    assert [line for line in status.splitlines() if line.startswith(f"{follower} ") and " rejected " in line]
    assert f"spare leader is off: the Redis servers reject {follower}" in status
    check(json.loads(leader.run("status", "--safeguards", "--json", "--timeout", "10s").output), "safeguards")
    wait_for_alert(cluster, f"{follower} cannot become leader")

    provide_ssh(cluster, leader, follower)
    assert "Done" in run(leader, *command.split()[1:])
    until(lambda: safeguard(leader, "spare-leader")["state"] == "on", "the spare is back")
    wait_for_alert(cluster, f"resolved: {follower} cannot become leader")


def test_unfinished_quorum_change_is_visible_on_the_forgotten_node(cluster: Cluster) -> None:
    """The command warns about the long lease first, and about a missing program before it changes a file."""
    cluster.settings = replace(cluster.settings, more='[jobs]\non_trouble = ["no-such-notifier"]\n')
    leader, follower = start_pair(cluster)
    output = run(follower, "quorum", "--lease", "60s")
    assert output.startswith("Warning: with this change, crash survival is off")
    assert output.index(f"lacks the program no-such-notifier on {follower}") < output.index("Step 1 of 2")
    assert "not finished yet" in output
    until(lambda: has_problem(leader, "quorum-change"), "the leader lists the problem")
    assert f"continue it on {follower} (leader quorum --ssh USER@{leader})" in leader.run("health").output
    assert "Done" in run(follower, "quorum", "--abort")
    until(lambda: not has_problem(leader, "quorum-change"), "the problem ends")


def test_scan_that_is_no_longer_complete_warns_on_the_other_node_also_after_a_restart(
    cluster: Cluster,
) -> None:
    """The scan of node b was never complete, which is only displayed."""
    unresolved = "@daily root leader once $JOB -- true\n"
    install_crontab(cluster.add("a"), LINE)
    install_crontab(cluster.add("b"), LINE + unresolved)
    start_pair(cluster)
    a, b = cluster.nodes.values()
    until(lambda: safeguard(a, "missed-run-detection")["state"] == "off", "the line of b is displayed")
    always(lambda: not has_problem(a, "scan-incomplete"), "it is no problem", 1)

    # A scan that was never seen complete would only be displayed too.
    own_records = a.state / "records-test.log"
    until(lambda: "scan-histories/a " in own_records.read_text(), "a has recorded its complete scan")
    crontab = Path(a.environment["LEADER_CRON_ROOT"], "etc/cron.d/jobs")
    complete = crontab.read_text()
    crontab.write_text(complete + unresolved)
    wait_for_alert(cluster, "the crontab scan on a is no longer complete: the guard at /etc/cron.d/jobs:4")
    # If the record of the delivery died with node a, no resolution would be due.
    records = b.state / "records-test.log"
    until(
        lambda: re.search(r'node-alerts/.*"deliveries":\{"', records.read_text()), "b knows of the delivery"
    )
    a.kill()
    start_with_short_minutes(a)
    until(lambda: has_problem(a, "scan-incomplete") and has_problem(b, "scan-incomplete"), "it still warns")
    assert "resolved: the crontab scan" not in (cluster.directory / "alerts").read_text()
    crontab.write_text(complete)
    wait_for_alert(cluster, "resolved: the crontab scan on a")


def test_follower_shows_what_blocks_the_cron_failover_of_the_leader(cluster: Cluster) -> None:
    """Hooks are a choice, so nothing warns."""
    hooks = '[elections.default]\non_gained = ["true"]\n'
    cluster.settings = replace(cluster.settings, more=cluster.settings.more + hooks)
    leader, follower = start_pair(cluster)
    assert safeguard(follower, "cron-failover")["state"] == "unused"
    # Without a gap there would be one attempt, and a timeout would leave a missed run.
    assert run_job(leader, "report", gap_ms=45_000) == "yours"
    until(lambda: safeguard(follower, "cron-failover")["state"] == "off", "the follower learns of the hooks")
    (reason,) = safeguard(follower, "cron-failover")["reasons"]
    assert (reason["nodes"], "hooks" in reason["message"]) == ([leader.name], True)
    assert follower.run("health").code == 0
