"""A cluster under real cron in which one node still runs version 0.3."""

import json
import sys
from dataclasses import replace

import pytest

from tests.e2e.released import shared_release
from tests.support.cron_cluster import RecordedRun, cron_cluster, needs_cron_cluster
from tests.support.job_api import problem_kinds
from tests.support.polling import until
from tests.support.receivers import ALERT_TIMEOUT_S, WITHOUT_LONG_ALERT_DELAYS
from tests.support.watch import LeaderMonitor

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.needs("git"), pytest.mark.timeout(720)]

CRONTAB = """\
* * * * * root leader is-leader && record plain
SHELL=/usr/bin/leader-once
* * * * * root record once
"""
WARNING = "c runs leader 0.3.0"


def test_one_node_leads_each_run_starts_once_and_the_old_node_is_named(tmp_path_factory):
    """A current node leads, then the old one, and after its crash a current one again."""
    release = shared_release(tmp_path_factory, "d89e9ed2")
    with cron_cluster(CRONTAB, lease="10s") as cluster:
        alerts = cluster.directory / "alerts"
        alerts.touch()
        commands = json.dumps([f'echo "$LEADER_TEXT" >> {alerts}'])
        for node in cluster.nodes.values():
            node.configure(replace(node.settings, more=f"[jobs]\non_trouble = {commands}"))
            node.program = sys.executable, "-c", WITHOUT_LONG_ALERT_DELAYS
        new, _, old = cluster.nodes.values()
        old.program = release.command
        for guard in ("leader", "leader-once"):
            (link := cluster.directory / "c.machine/bin" / guard).unlink()
            link.symlink_to(release.programs / guard)
        assert "0.3.0" in old.shell("leader --version").output
        cluster.start()
        expected = []

        def run_one_minute(leader):
            expected.append(RecordedRun(cluster.next_minute(), leader.name))
            cluster.sleep_until(expected[-1].minute, 15)
            assert cluster.runs("once") == cluster.runs("plain") == expected

        with LeaderMonitor(cluster.nodes.values()) as monitor:
            for successor in (new, old):
                if (leader := cluster.wait_for_leader()) is not successor:
                    monitor.hands_over(leader)
                    assert leader.run("step-down", "--force", "--to", successor.name).code == 0
                run_one_minute(successor)
                health = new.run("health")
                assert (health.code, WARNING in health.output) == (1, True), health
            old.kill()
            run_one_minute(cluster.wait_for_leader(other_than=old))
        assert alerts.read_text().count(WARNING) == 1

        old.program = new.program
        old.start()
        until(lambda: alerts.read_text().count(WARNING) == 2, "the recovery arrives", ALERT_TIMEOUT_S)
        assert "old-version" not in problem_kinds(new)
