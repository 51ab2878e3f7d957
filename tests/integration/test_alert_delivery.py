"""An alert command that hangs, which needs real processes. Other deliveries are tested in virtual time."""

import json
from pathlib import Path

import pytest

from tests.integration.long_leases import LONG_LEASE_S, seeded_quorum
from tests.support.agents import Cluster, Settings, short_directory, term_of
from tests.support.polling import until
from tests.support.receivers import ALERT_TIMEOUT_S

pytestmark = pytest.mark.stage("cron")


@pytest.mark.timeout(600)
def test_hung_alert_command_delays_no_reload_or_exit_and_times_out(tmp_path: Path) -> None:
    """Its first three calls hang and ignore SIGTERM. The alert is not lost, and no term ends by them."""
    pids, received = tmp_path / "pids", tmp_path / "received"
    hang = f"[ $(wc -l <{pids}) -gt 3 ] || {{ trap '' TERM; exec sleep 1000; }}"
    command = f'echo $$ >>{pids}; {hang}; echo "$LEADER_NODE $LEADER_JOBS" >>{received}'

    def wait_for_call(index: int) -> Path:
        pid = until(lambda: pids.read_text().split()[index], "the command hangs", ALERT_TIMEOUT_S)
        return Path("/proc", pid)

    with seeded_quorum() as quorum, short_directory() as directory:
        more = f"[jobs]\non_trouble = {json.dumps([command])}"
        with Cluster(
            directory, Settings(quorum.urls, f"{LONG_LEASE_S}s", more=more), "ab", quorum
        ) as cluster:
            leader = cluster.settle()
            assert leader.run("once", "report", "--", "false").code == 1
            process, term = wait_for_call(0), term_of(leader)
            leader.reload()
            until(lambda: not process.exists(), "the reload kills the command")
            wait_for_call(1)
            assert (leader.leads(), term_of(leader)) == (True, term)
            assert leader.stop() == 0
            assert "timed out after 30s" not in leader.log()

            successor = cluster.wait_for_leader(other_than=leader)
            process, term = wait_for_call(2), term_of(successor)
            assert until(received.read_text, "the retry succeeds", ALERT_TIMEOUT_S) == f"{successor} report\n"
            assert "timed out after 30s" in successor.log()
            assert (process.exists(), successor.leads(), term_of(successor)) == (False, True, term)
