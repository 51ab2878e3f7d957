"""A stopping agent tells `systemctl stop` from a real shutdown, inside its sandbox."""

from pathlib import Path

import pytest

from tests.packaging.bare import bare_machines
from tests.packaging.cluster_setup import leader_of, set_up
from tests.packaging.job_states import run_states
from tests.packaging.machine import SHARED
from tests.support.polling import always, until

pytestmark = [
    pytest.mark.needs(
        "root", "ip", "nsenter", "unshare", "systemctl", "dpkg", "redis-server", "cron", "dbus-daemon"
    ),
    pytest.mark.timeout(600),
]
FREED_WITHIN_S = 60
"""Three leases and a margin."""


@pytest.mark.parametrize("units", ["dbus", "cron"], ids=["with D-Bus", "without D-Bus"])
def test_stop_holds_a_lock_and_poweroff_frees_it(deb: Path, bytecode: Path, units: str) -> None:
    """Like a job of cron, the command outlives its unit, and is killed only after the agent has stopped."""
    with bare_machines(deb, bytecode=bytecode) as nodes:
        set_up(nodes, servers=3)
        holder = until(lambda: leader_of(nodes), "a node leads")
        holder.do(f"systemctl stop cron dbus.socket dbus; systemctl start {units}")
        backup = f"leader once backup --lock db -c 'touch {SHARED}/backup; sleep 600'"
        holder.do(f"systemd-run --property KillMode=none {backup}")
        until((holder.shared / "backup").exists, "the backup starts")

        holder.do("systemctl stop leader")
        holder.wait_for_log("leader", "their locks and reruns wait up to 10m")
        successor = until(lambda: leader_of(nodes), "another node takes over")
        successor.do(f"systemd-run leader once vacuum --lock db -- touch {SHARED}/vacuum")
        has_vacuum_run = (successor.shared / "vacuum").exists
        always(lambda: not has_vacuum_run(), "the lock is held", FREED_WITHIN_S)

        holder.do("systemctl start leader")
        until(lambda: run_states(successor, "backup") == ["running"], "the backup runs again")
        holder.run("systemctl poweroff")
        until(has_vacuum_run, "the lock is free", FREED_WITHIN_S)
        assert not holder.is_running
