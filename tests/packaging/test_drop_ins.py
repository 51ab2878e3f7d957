"""The systemd drop-ins that relax the service's default sandbox."""

import pytest

from tests.packaging.installed import lead
from tests.packaging.machine import Machine
from tests.support.node import PROJECT

pytestmark = [
    pytest.mark.xdist_group("packages-drop-ins"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "ip"),
    pytest.mark.timeout(300),
]
EXAMPLES = "/usr/share/doc/leader/examples/systemd"
DROP_INS = "/etc/systemd/system/leader.service.d"
HOOK = PROJECT / "examples" / "address" / "address.sh"
ADDRESS = "192.0.2.7"


def install_drop_in(node: Machine, name: str) -> None:
    """Install a drop-in, replacing all others."""
    node.do(
        f"mkdir -p {DROP_INS}; rm -f {DROP_INS}/*; cp {EXAMPLES}/{name} {DROP_INS}; systemctl daemon-reload"
    )


def test_watchdog_drop_in_lets_agent_open_device(node: Machine) -> None:
    """Only with the drop-in can the agent open the device, and find that it is not a watchdog."""
    node.do("mknod --mode=600 /dev/watchdog c 1 3")
    guarded = '[watchdog]\nmode = "automatic"\n'
    lead(node, guarded)
    node.wait_for_log("leader", "/dev/watchdog cannot be opened")
    node.stop_and_clear_log("leader")
    install_drop_in(node, "watchdog.conf")
    lead(node, guarded)
    node.wait_for_log("leader", "/dev/watchdog is not a watchdog device")


def test_watchdog_drop_in_lets_agent_lead_without_device(node: Machine) -> None:
    """The device is missing after a reboot if its driver was loaded only by hand."""
    node.do("rm -f /dev/watchdog")
    install_drop_in(node, "watchdog.conf")
    lead(node, '[watchdog]\nmode = "automatic"\n')
    node.wait_for_log("leader", "/dev/watchdog cannot be opened")


def test_address_drop_in_lets_hook_add_and_remove_virtual_ip(node: Machine) -> None:
    """The example hook adds the address when leadership is gained, and removes it when it is lost."""
    install_drop_in(node, "address.conf")
    node.write("/usr/local/lib/leader/address.sh", HOOK.read_text(), 0o755)
    hook = f'["/usr/local/lib/leader/address.sh {ADDRESS}/32 lo"]'
    lead(node, f"[elections.default]\non_gained = {hook}\non_lost = {hook}\n")
    node.wait_for("leader", lambda: ADDRESS in node.do("ip address"), "the address is added")
    node.do("leader pause")
    node.wait_for("leader", lambda: ADDRESS not in node.do("ip address"), "the address is removed")
