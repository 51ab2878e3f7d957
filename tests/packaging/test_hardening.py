"""The service's sandbox: an agent hook attempts forbidden and required operations under the real unit.

Root also runs each forbidden operation outside the service, where it must succeed. This proves that the
sandbox causes the failure. Some directives overlap, such as ProtectHostname and CapabilityBoundingSet:
a test fails only if both are removed. ProtectClock, ProtectKernelLogs and ProtectKernelTunables are not
tested, because the test machine shares its clock, kernel log and tunables with the host.
"""

import pytest

from tests.packaging.installed import configure
from tests.packaging.machine import Machine

pytestmark = [
    pytest.mark.stage("process"),
    pytest.mark.xdist_group("packages-hardening"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server"),
    pytest.mark.timeout(300),
]
PYTHON = "/usr/bin/python3 -c"
REFUSED = {
    "NoNewPrivileges": "grep -q 'NoNewPrivs:.0' /proc/self/status",
    "CapabilityBoundingSet": "grep -q 'CapBnd:.*[1-9a-f]' /proc/self/status",
    "ProtectSystem": "touch /etc/written",
    "ProtectHome": "touch /home/written",
    "PrivateTmp": "test -e /tmp/of-the-machine",
    "PrivateDevices": "test -e /dev/of-the-machine",
    "ProtectControlGroups": "mkdir /sys/fs/cgroup/made",
    "ProtectHostname": "hostname another",
    "ProtectKernelModules": 'test -n "$(ls /usr/lib/modules)"',
    "RestrictAddressFamilies": f"{PYTHON} 'import socket as s; s.socket(s.AF_PACKET, s.SOCK_RAW)'",
    "RestrictNamespaces": "unshare --uts true",
    "RestrictRealtime": f"{PYTHON} 'import os; os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))'",
    "RestrictSUIDSGID": "f=$(mktemp); chmod u+s $f",
    "LockPersonality": "setarch --addr-no-randomize true",
    "SystemCallFilter": f"{PYTHON} 'import ctypes as c; exit(c.CDLL(None).ptrace(0, 0, 0, 0) != 0)'",
    "LimitCORE": 'test "$(ulimit -Hc)" != 0',
    "UMask": 'f=/tmp/written; touch $f; test "$(find $f -perm -o=r)"',
}
"""Each unit directive, and a command that it must block."""

ALLOWED = {
    "its state": "touch $STATE_DIRECTORY/written",
    "its runtime directory": "touch $RUNTIME_DIRECTORY/written",
    "temporary files": "mktemp",
    "homes to be read": "test -e /home/of-the-machine",
    "the boot clock": f"{PYTHON} 'import time; time.clock_gettime(time.CLOCK_BOOTTIME)'",
    "the load": 'read load rest < /proc/loadavg && test "$load"',
    "processes of other users": "pgrep --uid root systemd",
    "a file for a group of its own": "f=$(mktemp) && chgrp leader $f",
    "addresses of the network": f"{PYTHON} 'import socket as s; s.socket(s.AF_NETLINK, s.SOCK_RAW)'",
    "names": "getent hosts localhost",
    "asking its own agent": "leader status",
    "a user of its own": "test $(id -un) = leader",
}
"""Operations that hooks, fitness commands and the agent itself need."""

ATTEMPTS = REFUSED | ALLOWED
SCRIPT = "/usr/local/bin/attempts"
RESULTS = "/var/lib/leader/attempts"


def script() -> str:
    """Return a script that runs each attempt and prints the names of those that succeed."""
    tries = [f"( {line} ) >/dev/null 2>&1 && ok '{name}' || no '{name}'" for name, line in ATTEMPTS.items()]
    return "\n".join(['ok() { echo "$1"; }', "no() { :; }", *tries, "echo end", ""])


@pytest.fixture(scope="module")
def succeeded(node: Machine) -> set[str]:
    """The attempts that succeed for a hook."""
    node.do("mkdir -p /usr/lib/modules/1; touch /tmp/of-the-machine /dev/of-the-machine /home/of-the-machine")
    node.write(SCRIPT, script())
    # The hook starts several interpreters, which can exceed the default timeout under load.
    configure(node, f'[elections.default]\nhook_timeout = "60s"\non_gained = ["sh {SCRIPT} > {RESULTS}"]\n')
    node.do("systemctl start leader")
    node.wait_for("leader", lambda: node.succeeds(f"grep -q ^end {RESULTS}"), "the hook has run", within_s=90)
    return set(node.do(f"cat {RESULTS}").splitlines())


@pytest.fixture(scope="module")
def possible(node: Machine, succeeded: set[str]) -> set[str]:
    """The attempts that succeed for root, outside of the service."""
    assert "end" in succeeded
    return set(node.do(f"ulimit -Hc 99; sh {SCRIPT}").splitlines())


@pytest.mark.parametrize("name", REFUSED)
def test_sandbox_directive_blocks_operation(name: str, succeeded: set[str], possible: set[str]) -> None:
    """The operation succeeds for root outside the service, and fails in a hook."""
    assert name in possible
    assert name not in succeeded


@pytest.mark.parametrize("name", ALLOWED)
def test_sandbox_allows_operation_needed_by_agent_and_hooks(name: str, succeeded: set[str]) -> None:
    """No directive of the unit blocks the operation."""
    assert name in succeeded
