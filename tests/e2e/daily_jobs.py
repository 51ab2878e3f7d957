"""Daily jobs with `LEADER_CATCH_UP` under real cron, on nodes whose clocks skip to the times that matter."""

import json
import time
from dataclasses import replace
from functools import partial

from leader.base.clock import utc_iso
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode
from tests.support.job_api import status_of
from tests.support.node import CLUSTER, PROJECT
from tests.support.polling import until

LAUNCHER = (PROJECT / "packaging/cron/leader-catch-up").read_text()
LAUNCH = "job", "catch-up", "--timeout=20s"
"""With an option, the command does not wait for the agent's signal."""
LEAD_MINUTES = 20
"""How long after the cluster's start the job backup is due."""
LATE_START_TIMEOUT_S = 150


class DailyJobs:
    """A cluster whose job backup is due once, at `minute`."""

    def __init__(self, cluster: CronCluster) -> None:
        self.cluster = cluster
        self.minute = cluster.next_minute() + LEAD_MINUTES
        self.tick_ms = self.minute * MINUTE_S * 1000
        due = time.localtime(self.minute * MINUTE_S)
        self.crontab = (
            "SHELL=/usr/bin/leader-once\n"
            f"{due.tm_min} {due.tm_hour} * * * root LEADER_JOB=backup LEADER_CATCH_UP=6h; "
            f"echo $LEADER_TICK > {cluster.directory}/tick; record backup\n"
        )

    def prepare(self, node: CronNode) -> None:
        """Install the crontabs and an alert command."""
        command = f'echo "$LEADER_TEXT" >> {self.cluster.directory}/messages'
        node.configure(replace(self.cluster.settings, more=f"[jobs]\non_trouble = {json.dumps([command])}"))
        node.write_crontab(self.crontab)
        node.write_crontab(LAUNCHER, "leader-catch-up")

    def start(self) -> None:
        """Start all nodes, and wait until each has saved what an outage needs."""
        nodes = self.cluster.nodes.values()
        for node in nodes:
            self.prepare(node)
        self.cluster.start()
        for node in nodes:
            until(partial(has_saved_evidence, node, len(nodes)), f"{node} has saved its evidence", 90)
        epoch_key = f"leader:{CLUSTER}:data-epoch"
        for index in range(3):
            until(partial(self.cluster.quorum.execute, index, "HGET", epoch_key, "id"), "a data epoch begins")

    def skip_the_run(self) -> None:
        """Move the clocks to some minutes after the run was due. The next launchers run in 20 s."""
        self.cluster.skip_to_minute(20, at_least=self.minute + 4)

    def stop_crons(self) -> None:
        """Stop cron on every node."""
        for node in self.cluster.nodes.values():
            node.stop_cron()

    def start_crons(self) -> None:
        """Start cron on every node whose agent runs."""
        for node in self.cluster.nodes.values():
            if node.runs:
                node.start_cron()

    def wait_for_miss(self, job: str) -> None:
        """Wait until every node lists the job's only run as missed."""
        for node in self.cluster.nodes.values():
            until(lambda node=node: status_of(node, job).get("recent") == ["missed"], "the miss", 90)

    def skip_to_the_launchers(self) -> None:
        """Shorten the wait for cron's next minute."""
        # Moving the clocks kills the agents, which must not lose a miss that they are still recording.
        self.wait_for_miss("backup")
        self.skip_the_run()

    def assert_one_late_start(self) -> None:
        """Wait for the late start, and check its time, its history and that it stays alone."""
        cluster = self.cluster
        until(lambda: cluster.runs("backup"), "the late start", LATE_START_TIMEOUT_S)
        leader = cluster.nodes[cluster.runs("backup")[0].node]
        until(lambda: status_of(leader, "backup")["recent"] == ["done"], "the run replaces the miss")
        assert (cluster.directory / "tick").read_text().strip() == utc_iso(self.tick_ms)
        header, row = leader.run("jobs", "backup").output.splitlines()[-2:]
        assert dict(zip(header.split(), row.split(), strict=True))["LATE"] != "-"
        for node in cluster.nodes.values():
            assert node.run(*LAUNCH).code == 0
        assert len(cluster.runs("backup")) == 1


def saved(node: CronNode, pattern: str) -> str:
    """Return the text of the matching files in the node's state directory."""
    return "".join(file.read_text() for file in node.state.glob(pattern))


def has_saved_evidence(node: CronNode, candidates: int) -> bool:
    """Return whether the node has saved the checked time, the age of the lines, and the candidates."""
    records = saved(node, "records-*.log")
    if "schedule-checks/" not in records or "line-history/" not in records:
        return False
    return saved(node, "starts-*.json").count('["default",') == candidates and owed_line_count(node) > 0


def owed_line_count(node: CronNode) -> int:
    """Return the number of lines in the latest record of rule R12 on the node's disk."""
    # The last line may be incomplete while the agent appends it.
    *lines, _ = saved(node, "records-*.log").split("\n")
    texts = [line.split(" ", 2)[2] for line in lines if line.startswith("owed-lines/")]
    return len(json.loads(texts[-1])["lines"]) if texts else 0
