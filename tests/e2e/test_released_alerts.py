"""Alerts and mutes in a cluster of one released agent and one current agent."""

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.e2e.daily_jobs import saved
from tests.e2e.released import RELEASES_WITH_RECORDS, Release, install_release
from tests.integration.long_leases import LONG_LEASE_S, seeded_quorum
from tests.support.agents import Cluster, Node, Settings, hung, short_directory
from tests.support.example_jobs import install_crontab
from tests.support.job_api import problem_kinds, request, run_job
from tests.support.polling import always, until
from tests.support.receivers import ALERT_TIMEOUT_S, BATCH_DELAY_S, WITHOUT_LONG_ALERT_DELAYS

pytestmark = [pytest.mark.slow, pytest.mark.needs("git"), pytest.mark.timeout(720)]

AS_SERVER_HOST = "from leader.setup import addresses; addresses.hosts_server = lambda _servers: True"
"""Servers on loopback otherwise count as a development setup."""


@dataclass
class MixedCluster:
    """Two nodes whose agents have not started. An alert command fails if the file `refuses-NODE` exists."""

    cluster: Cluster
    release: Release
    old: Node
    new: Node

    def start(self, leader: Node) -> None:
        """Start both agents, so that this one leads."""
        leader.start()
        until(leader.leads, f"{leader} leads")
        self.cluster.settle()

    def alerts(self, text: str = "") -> list[str]:
        """Return the delivered lines that contain a text."""
        return [line for line in (self.cluster.directory / "alerts").read_text().splitlines() if text in line]

    def wait_for_alert(self, text: str) -> None:
        until(lambda: self.alerts(text), f"{text!r} arrives", ALERT_TIMEOUT_S)


@pytest.fixture
def mixed(commit: str, tmp_path: Path) -> Iterator[MixedCluster]:
    """Provide the cluster, with the release that the test's parameter names."""
    release = install_release(tmp_path, commit)
    with seeded_quorum() as quorum, short_directory() as directory:
        command = f'test ! -e {directory}/refuses-$LEADER_NODE && echo "$LEADER_TEXT" >>{directory}/alerts'
        settings = Settings(
            quorum.urls, f"{LONG_LEASE_S}s", more=f"[jobs]\non_trouble = {json.dumps([command])}"
        )
        with Cluster(directory, settings, "", quorum) as cluster:
            old, new = cluster.add("old"), cluster.add("new")
            old.program = release.command
            yield MixedCluster(cluster, release, old, new)


@pytest.mark.parametrize("commit", ["c08ba84"])
def test_health_and_test_alert_handle_an_agent_without_alerts(mixed: MixedCluster) -> None:
    """`leader health` applies the problem rules itself."""
    node = mixed.old
    node.configure(Settings(node.settings.urls, "4s"))
    node.start()
    node.program = mixed.new.program
    until(node.leads, "the node leads")
    assert node.run("health").code == 0
    run_job(node, "pay", 3)
    assert "WARNING - job pay failed on old" in node.run("health").output
    assert "older version" in node.run("config", "test-alert").stderr


@pytest.mark.parametrize("commit", ["f38bcfb"])
def test_node_takes_over_from_released_leader_whose_command_fails(mixed: MixedCluster) -> None:
    """The released agent publishes no failure. It stops its retries once the alert is delivered."""
    (mixed.cluster.directory / "refuses-old").touch()
    mixed.start(leader=mixed.old)
    run_job(mixed.old, "pay", 1)
    until(lambda: "undelivered" in problem_kinds(mixed.old), "its delivery fails", ALERT_TIMEOUT_S)
    mixed.wait_for_alert("pay failed")
    until(lambda: "undelivered" not in problem_kinds(mixed.old), "the released agent sees the delivery")
    assert len(mixed.alerts("pay failed")) == 1


@pytest.mark.parametrize("commit", ["d89e9ed2"])
def test_released_node_ignores_the_mute_and_no_alert_is_lost_or_repeated(mixed: MixedCluster) -> None:
    """Once it leads, it sends the held alerts. It leaves the mute's record alone."""
    old, new = mixed.old, mixed.new

    def fail_job(job: str) -> None:
        run_job(new, job, 3)
        until(lambda: f"{job} failed" in (old.state / "records-test.log").read_text(), "the alert is raised")

    mixed.start(leader=new)
    assert "too old" in new.run("mute", "--for", "2h", f"--socket={old.socket}").stderr
    assert "older version of leader on old ignores mutes" in new.run("mute", "--for", "2h").stderr
    fail_job("pay")
    assert new.run("step-down", "--force", "--to", "old").code == 0
    mixed.wait_for_alert("pay failed on new")
    assert mixed.cluster.quorum.execute(0, "HEXISTS", "leader:test:records", "mutes/cluster") == b":1\r\n"

    assert new.run("step-down", "--force", "--to", "new", f"--socket={old.socket}").code == 0
    until(new.leads, "the new node leads")
    run_job(new, "pay")
    fail_job("mail")
    assert new.run("mute", "--off").code == 0
    mixed.wait_for_alert("mail failed on new")
    mixed.wait_for_alert("pay has recovered")
    assert len(mixed.alerts()) == 3


@pytest.mark.parametrize("commit", ["d89e9ed2"])
def test_refused_file_is_alerted_once_beside_an_older_leader(mixed: MixedCluster) -> None:
    """The older node would send and resolve the alert if it could see it."""
    node, text = mixed.new, "configuration file on new"
    node.program = sys.executable, "-c", WITHOUT_LONG_ALERT_DELAYS
    mixed.start(leader=mixed.old)
    node.config.write_text(f"no_such_key = 1\n{node.config.read_text()}")
    mixed.wait_for_alert(text)
    mixed.release.check_schema(request(node, "/v1/problems")[1], "problems")
    always(lambda: len(mixed.alerts(text)) == 1, "it is neither resolved nor repeated", BATCH_DELAY_S)
    node.configure(node.settings)
    mixed.wait_for_alert("resolved: ")
    assert [line.startswith("resolved") for line in mixed.alerts(text)] == [False, True]


@pytest.mark.parametrize("commit", ["4214a6f6"])
def test_stopped_released_agent_is_alerted_once_whichever_release_leads(mixed: MixedCluster) -> None:
    """One released node runs throughout. The other leads when it returns, but cannot send the recovery."""
    old, new, text = mixed.old, mixed.new, "no node can take over jobs from new"
    new.program = sys.executable, "-c", AS_SERVER_HOST + WITHOUT_LONG_ALERT_DELAYS
    for node in (old, new):
        node.configure(replace(node.settings, elections={"default": 0, "jobs": 1}))
    other = mixed.cluster.add("other", replace(new.settings, elections={"default": 1, "jobs": 0}))
    other.program = old.program
    for node in (other, old, new):
        node.start()
    until(lambda: "candidates/cluster" in saved(new, "records-*.log"), "the candidates are recorded")
    old.stop()
    mixed.wait_for_alert(f"{text}: the agent has stopped on old")
    mixed.release.check_schema(request(new, "/v1/problems")[1], "problems")
    assert text in old.run("health", f"--socket={new.socket}").output
    always(lambda: len(mixed.alerts()) == 1, "it is neither resolved nor repeated", BATCH_DELAY_S)

    old.start()
    until(
        lambda: new.run("step-down", "jobs", "--force", "--to", "old").code == 0, "the released agent leads"
    )
    mixed.wait_for_alert(f"again; was: {text}")
    assert len(mixed.alerts()) == 2


@pytest.mark.parametrize("commit", ["4214a6f6", "8675ac3c"])
def test_ignored_file_is_alerted_once_although_the_released_node_takes_over(mixed: MixedCluster) -> None:
    """That node sees only an invalid line, under the same key."""
    line = "0 3 29 2 * root leader once pay -- true\n"
    for node in (mixed.old, mixed.new):
        install_crontab(node, f"{line}*/10 * * * root true\n")
    mixed.start(leader=mixed.new)
    mixed.wait_for_alert("1 job has stopped: pay")
    until(lambda: '"deliveries":{"' in saved(mixed.old, "records-*.log"), "the delivery is recorded")
    assert mixed.new.run("step-down", "--force", "--to", "old").code == 0
    always(lambda: len(mixed.alerts()) == 1, "it is neither resolved nor repeated", 1.5 * BATCH_DELAY_S)
    for node in (mixed.old, mixed.new):
        crontab = node.directory / "cron/etc/cron.d/jobs"
        crontab.write_text(crontab.read_text().partition(line)[0] + line)
    mixed.wait_for_alert("resolved: ")
    # These nodes have no cron daemon, which is a problem of its own once the file is repaired.
    assert [line.startswith("resolved") for line in mixed.alerts("invalid schedule")] == [False, True]


@pytest.mark.parametrize("commit", ["4214a6f6"])
def test_lost_majority_beside_a_released_node_gets_each_recovery_once(mixed: MixedCluster) -> None:
    """The released node sends its own recovery, so the current leader must not send that too."""
    mixed.start(leader=mixed.new)
    until(
        lambda: '["new","old"]' in saved(mixed.old, "records-*.log"),
        "both nodes are chosen as senders",
        ALERT_TIMEOUT_S,
    )
    with hung(mixed.cluster.quorum, 2):
        for name in ("old", "new"):
            mixed.wait_for_alert(f"{name} reports: no majority")
    until(lambda: len(mixed.alerts("resolved: ")) == 2, "both recoveries arrive", 2 * ALERT_TIMEOUT_S)
    always(lambda: len(mixed.alerts()) == 4, "neither is repeated", BATCH_DELAY_S)


@pytest.mark.parametrize("commit", RELEASES_WITH_RECORDS)
def test_open_alert_outlasts_an_upgrade_and_gets_one_recovery(mixed: MixedCluster) -> None:
    """The upgraded agent has time to settle, to resolve the alert and to send that."""
    node = mixed.old
    node.start()
    until(node.leads, "the node leads")
    run_job(node, "pay", 3)
    mixed.wait_for_alert("pay failed")
    until(lambda: '"deliveries":{"' in saved(node, "records-*.log"), "the delivery is recorded")
    node.stop()
    node.program = mixed.new.program
    node.start()
    always(lambda: len(mixed.alerts()) == 1, "it is neither resolved nor repeated", 2 * BATCH_DELAY_S)
    run_job(node, "pay")
    mixed.wait_for_alert("pay has recovered")
    assert len(mixed.alerts()) == 2


@pytest.mark.parametrize("commit", ["4214a6f6", "8675ac3c"])
def test_released_follower_sends_no_held_recovery_and_no_second_message(mixed: MixedCluster) -> None:
    """It would take over any notification that looks overdue. `rates` heals before its alert."""
    mixed.start(leader=mixed.new)
    for job in ("pay", "mail", "rates"):
        run_job(mixed.new, job, 3)
    always(lambda: not saved(mixed.new, "records-*.log").count('"deliveries":{"'), "the alerts wait", 30)
    run_job(mixed.new, "rates")
    mixed.wait_for_alert("and has succeeded since")
    run_job(mixed.new, "pay")
    always(lambda: len(mixed.alerts()) == 3, "the recovery waits", ALERT_TIMEOUT_S)
    run_job(mixed.new, "mail")
    mixed.wait_for_alert("has recovered")
    assert mixed.alerts()[3:] == ["mail has recovered", "pay has recovered"]


@pytest.mark.parametrize("commit", ["4214a6f6", "8675ac3c"])
def test_paused_spare_is_alerted_once_while_a_released_node_leads(mixed: MixedCluster) -> None:
    """That node does not detect the problem."""
    mixed.new.program = sys.executable, "-c", WITHOUT_LONG_ALERT_DELAYS
    mixed.start(leader=mixed.old)
    assert mixed.new.run("pause").code == 0
    mixed.wait_for_alert("no node can take over default from old: new is paused")
    always(lambda: len(mixed.alerts()) == 1, "it is neither resolved nor repeated", 2 * BATCH_DELAY_S)
    assert mixed.new.run("resume").code == 0
    mixed.wait_for_alert("resolved: ")
    assert len(mixed.alerts()) == 2
