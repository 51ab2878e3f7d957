"""A rolling upgrade from the previous release, while an alert is open for each of its tables.

Only `second-starts` is left out: it needs a split, and its alerts have no recovery.

The node `worker` leads and has most of the faults, but no alert command. The nodes `a` and `b` are paused,
and the first of them that runs is the sender. So the sender's version can change while every fault lasts.
The different commands raise one more alert, which stays open throughout the upgrade.
"""

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest

from leader.records.model import SharedRecord
from tests.e2e.daily_jobs import saved
from tests.e2e.released import shared_release
from tests.integration.long_leases import LONG_LEASE_S, seeded_quorum
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.job_api import run_job
from tests.support.polling import always, until
from tests.support.processes import Process, spawn
from tests.support.receivers import ALERT_TIMEOUT_S, BATCH_DELAY_S, WITHOUT_LONG_ALERT_DELAYS
from tests.support.services import DaemonCopies, daemon_copies

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs("git"), pytest.mark.timeout(1500)]

RELEASED_TABLES = {
    "drift": "alerts",
    "failed": "alerts",
    "undelivered": "node-alerts",
    "config-refused": "alerts-v3",
    "no-spare": "alerts-v4",
    "service-down": "declared-alerts",
    "slow": "slow-runs",
}
"""The table in which the previous release stores each kind."""
ALARMS = (
    "the [jobs] settings differ",
    "pay failed",
    "alerts cannot be delivered by b",
    "the configuration file on worker cannot be reloaded",
    "no node can take over default from worker",
    "service worker is down",
    "report is slow",
)
RECOVERIES = (
    "pay has recovered",
    "resolved: an on_trouble command works again on b",
    "resolved: the configuration of worker is valid again",
    "resolved: another node can take over the jobs again",
    "resolved: service worker runs again",
    "report has ended its slow run",
)
QUIET_S = 2 * BATCH_DELAY_S
"""Long enough for a new agent to settle and send a false recovery, or for another to take over."""


@dataclass
class AlertUpgrade:
    """Three nodes that begin with the previous release, and have not started."""

    cluster: Cluster
    copies: DaemonCopies
    worker: Node
    a: Node
    b: Node
    slow_run: Process | None = None

    def start(self) -> None:
        """Start the agents, so that `worker` leads."""
        self.worker.start()
        until(self.worker.leads, "worker leads")
        self.cluster.settle()

    def upgrade(self, node: Node) -> None:
        """Give a node the current version, and restart its agent if that runs."""
        node.program = sys.executable, "-c", WITHOUT_LONG_ALERT_DELAYS
        if node.runs:
            assert node.stop() == 0
            node.start()

    def cause_faults(self) -> None:
        """Cause one problem of each kind, and wait until all nodes know that its alarm was delivered."""
        worker, directory = self.worker, self.cluster.directory
        for node in (self.a, self.b):
            assert node.run("pause").code == 0
        run_job(worker, "pay", 3)
        (directory / "second-command").unlink()
        worker.config.write_text(f"no_such_key = 1\n{worker.config.read_text()}")
        (self.copies.directory / "worker.broken").touch()
        self.copies.begin(worker)
        job = "sh", "-c", f"until test -e {directory}/report-may-end; do sleep 1; done"
        command = worker.command("once", "--slow-after", "1s", "report", "--", *job)
        log = directory / "report.log"
        self.slow_run = spawn(command, worker.base_environment(), log, group=self.cluster.group.id)
        until(lambda: len(self.lines()) >= len(ALARMS), "all alarms arrive", 2 * ALERT_TIMEOUT_S, poll_s=1)
        for node in self.cluster.nodes.values():
            until(lambda node=node: self._has_all_deliveries(node), f"{node} has saved the deliveries")

    def repair_faults(self) -> None:
        """End all problems, and wait for their recoveries."""
        directory = self.cluster.directory
        (directory / "second-command").symlink_to("/bin/true")
        (directory / "report-may-end").touch()
        assert self.slow_run.wait(ALERT_TIMEOUT_S) == 0
        (self.copies.directory / "worker.broken").unlink()
        self.worker.configure(self.worker.settings)
        run_job(self.worker, "pay")
        count = len(ALARMS) + len(RECOVERIES)
        # The service must work first, or it would move to the spare node.
        until(lambda: len(self.lines()) >= count - 1, "the recoveries arrive", 2 * ALERT_TIMEOUT_S, poll_s=1)
        self.copies.begin(self.b)
        assert self.b.run("resume").code == 0
        until(lambda: len(self.lines()) >= count, "the last recovery arrives", ALERT_TIMEOUT_S, poll_s=1)

    def lines(self) -> list[str]:
        """Return the delivered lines. Each begins with its sender."""
        return (self.cluster.directory / "alerts").read_text().splitlines()

    def expect_no_message(self) -> None:
        """Fail if a further line arrives."""
        lines = self.lines()
        always(lambda: self.lines() == lines, f"nothing follows {lines}", QUIET_S)

    def expect_each_message_once(self, *, alarms_from: Node, recoveries_from: Node) -> None:
        """Fail unless the lines are exactly the alarms, and then the recoveries, from these senders."""
        expected = [f"{alarms_from}: {text}" for text in ALARMS]
        expected += [f"{recoveries_from}: {text}" for text in RECOVERIES]
        lines = self.lines()
        starts = [next((start for start in expected if line.startswith(start)), line) for line in lines]
        assert sorted(starts) == sorted(expected), lines

    def tables(self) -> set[tuple[str, str]]:
        """Return the kind and table of each stored alert."""
        return {
            (alert["problem"]["kind"], path.partition("/")[0]) for path, alert in alerts_of(self.b).items()
        }

    def _has_all_deliveries(self, node: Node) -> bool:
        return sum(bool(alert["deliveries"]) for alert in alerts_of(node).values()) >= len(ALARMS)


def alerts_of(node: Node) -> dict[str, dict]:
    """Return the last saved version of each alert, by its path."""
    records = map(SharedRecord.from_line, saved(node, "records-*.log").splitlines())
    alerts = (record for record in records if '"deliveries":' in record.text and record.is_intact())
    return {record.path: json.loads(record.text) for record in sorted(alerts)}


@pytest.fixture
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AlertUpgrade]:
    """Provide the cluster. Node b has a second alert command, whose program a test can remove."""
    release = shared_release(tmp_path_factory)
    with seeded_quorum() as quorum, short_directory() as directory, daemon_copies() as copies:
        (directory / "alerts").touch()
        (directory / "second-command").symlink_to("/bin/true")
        append = f'echo "$LEADER_TEXT" | sed "s/^/$LEADER_NODE: /" >>{directory}/alerts'
        commands = {"worker": [], "a": [append], "b": [append, f"{directory}/second-command"]}
        settings = Settings(quorum.urls, f"{LONG_LEASE_S}s")
        with Cluster(directory, settings, "", quorum) as cluster:
            for name, own in commands.items():
                node = cluster.add(name, replace(settings, more=f"[jobs]\non_trouble = {json.dumps(own)}"))
                node.program = release.python, "-P", "-c", WITHOUT_LONG_ALERT_DELAYS
            copies.program = release.command
            copies.allow_stop()
            yield AlertUpgrade(cluster, copies, **cluster.nodes)


@pytest.mark.parametrize("first", ["a", "b"], ids=["upgraded sender", "released sender"])
def test_released_alerts_get_one_recovery_each_and_stay_in_their_tables(
    nodes: AlertUpgrade, first: str
) -> None:
    """One node is upgraded while the alerts are open, and the others after their recoveries."""
    nodes.start()
    nodes.cause_faults()
    assert nodes.tables() == set(RELEASED_TABLES.items())
    upgraded = nodes.cluster.nodes[first]
    nodes.upgrade(upgraded)
    nodes.expect_no_message()
    nodes.repair_faults()
    for node in nodes.cluster.others(upgraded):
        nodes.upgrade(node)
    nodes.expect_no_message()
    nodes.expect_each_message_once(alarms_from=nodes.a, recoveries_from=nodes.a)
    assert nodes.tables() == set(RELEASED_TABLES.items())


def test_released_node_ends_new_alerts_once_and_leaves_them_in_their_table(nodes: AlertUpgrade) -> None:
    """It would itself have stored five of them in other tables."""
    nodes.upgrade(nodes.a)
    nodes.start()
    nodes.cause_faults()
    nodes.expect_no_message()
    assert nodes.a.stop() == 0
    nodes.repair_faults()
    nodes.a.start()  # its saved alerts are still open
    nodes.upgrade(nodes.b)
    nodes.expect_no_message()
    nodes.expect_each_message_once(alarms_from=nodes.a, recoveries_from=nodes.b)
    assert nodes.tables() == {(kind, "alerts") for kind in RELEASED_TABLES}
    unclosed = [alert["problem"]["kind"] for alert in alerts_of(nodes.a).values() if not alert["is_closed"]]
    assert unclosed == ["drift"]
