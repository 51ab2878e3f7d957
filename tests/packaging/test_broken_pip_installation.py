"""An installation with pip is upgraded, moved, or loses its Python, under real systemd and cron."""

from contextlib import ExitStack

import pytest

from leader import __version__
from tests.examples.street import connected
from tests.packaging.installation import wait_for_version
from tests.packaging.installed import lead, start_servers, term, wait_until_leader
from tests.packaging.machine import SHARED, machine
from tests.packaging.source import (
    CREATE_ENVIRONMENT,
    INSTALL_SERVICE,
    SOURCE,
    UPGRADE,
    provide_source,
    run_in_source,
    start_listed_servers,
)
from tests.support.polling import always, until

pytestmark = [
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "ip", "redis-server", "cron"),
    pytest.mark.timeout(900),
]
SERVER = "redis://10.0.0.11"
CRONTAB = f"* * * * * root leader is-leader && date >> {SHARED}/runs\n"
HANDOVER_S = 90 + 48
"""A minute without the command, the grace period, and a margin. Then the follower's call may still be
waiting, which delays the hand-over from 3 s before a minute until its second 45.
"""
RECOVERY_S = 150
"""If the follower's call came first, cron counts as silent until a minute after its next call here."""


@pytest.fixture
def pair(wheels):
    """Return a leader and a follower whose cron is ready to take over."""
    with ExitStack() as stack:
        nodes = [stack.enter_context(machine()) for _ in range(2)]
        stack.enter_context(connected([node.first for node in nodes], ["10.0.0.11/16", "10.0.1.11/16"]))
        start_listed_servers(nodes[0], SERVER)
        for number, node in enumerate(nodes, start=1):
            provide_source(node, wheels)
            node.do(f"hostname web{number}; rm -f /etc/cron.d/*; systemctl start cron")
            node.write("/etc/cron.d/jobs", CRONTAB)
            run_in_source(node, f"{CREATE_ENVIRONMENT}\n{INSTALL_SERVICE} {SERVER}")
            wait_until_leader(nodes[0])
        yield nodes


def test_leader_keeps_its_term_in_an_upgrade_but_hands_over_after_its_environment_is_moved(pair):
    """The agent can import nothing more after the move. The new leader runs the job, and names the cause."""
    leader, follower = pair
    before = term(follower)
    leader.do(f"sed -i s/{__version__}/99.0.0/ {SOURCE}/leader/__init__.py")
    run_in_source(leader, UPGRADE)
    wait_for_version(leader, "99.0.0")
    always(lambda: not follower.succeeds("leader is-leader"), "the follower stays one", HANDOVER_S)
    assert term(follower) == before

    leader.do("mv /opt/leader /opt/moved")
    leader.wait_for("leader", lambda: follower.succeeds("leader is-leader"), "web2 leads", HANDOVER_S)
    until((follower.shared / "runs").exists, "the job runs on web2", 70)
    cause = "the leader command is missing on web1"
    until(lambda: cause in follower.run("leader health").output, "web2 names the cause", poll_s=1)
    assert follower.run("leader health").code == 1
    assert "Traceback" not in leader.log("leader")

    leader.do("mv /opt/moved /opt/leader")
    recovery = "cron on this node can start the jobs again"
    leader.wait_for("leader", lambda: recovery in leader.log("leader"), "web1 recovers", RECOVERY_S)


def test_node_is_repaired_as_advised_after_an_os_upgrade_replaces_python(wheels):
    """The environment's `python3.15` becomes another real version, for which it has no libraries."""
    with machine() as node:
        provide_source(node, wheels)
        run_in_source(node, f"{CREATE_ENVIRONMENT}\n{INSTALL_SERVICE}")
        start_servers(node)
        lead(node)
        node.do("ln -sf /usr/bin/python3 /opt/leader/bin/python3.15")
        assert not node.succeeds("systemctl restart leader")
        node.wait_for_log("leader", "cannot import leader")
        for command, code in (("leader is-leader", 3), ("leader health", 3), ("leader-once -c true", 75)):
            result = node.run(command)
            assert (
                result.code,
                "create the environment /opt/leader again" in result.output + result.stderr,
            ) == (code, True)

        node.do("rm -r /opt/leader")
        run_in_source(node, f"{CREATE_ENVIRONMENT}\n{INSTALL_SERVICE}")
        wait_until_leader(node)
