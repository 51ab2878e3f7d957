"""`leader quorum --ssh` on machines with systemd, sshd and cron, while a job runs every minute."""

import json
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.packaging.bare import ADDRESSES, join, token_of
from tests.packaging.machine import Machine
from tests.packaging.ssh_cluster import minutely_job, single_leader, ssh_machines
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "ip", "nsenter", "openssl", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.needs("cron", "ssh", "sshd", "sudo"),
    pytest.mark.timeout(1200),
]
FILE = "/etc/leader/leader.toml"
UNUSED_ADDRESS = "10.0.9.9"
TIMEOUT_S = 300
KILL_WHEN = """
: > /run/output
{command} >> /run/output 2>&1 &
until {condition}; do kill -0 $! || {{ cat /run/output; exit 1; }}; sleep 0.02; done
kill -KILL $!
wait $! || true
"""


def servers(*numbers: int) -> str:
    """Return the command that makes these machines, counted from 1, the servers."""
    return "leader quorum --set " + " ".join(ADDRESSES[number - 1] for number in numbers)


def ssh(*numbers: int) -> str:
    """Return the options for these machines: as root on odd ones, through sudo on even ones."""
    return "".join(f" --ssh {'root' if n % 2 else 'deploy'}@{ADDRESSES[n - 1]}" for n in numbers)


def assert_state(nodes: Sequence[Machine], generation: int, count: int, lease_ms: int = 5000) -> None:
    """Check the generation, number of servers and lease of each agent."""
    for node in nodes:
        status = json.loads(node.run("leader status --json --timeout 10s").output)
        assert (status["generation"], len(status["instances"]), status["lease_ms"]) == (
            generation,
            count,
            lease_ms,
        )


def assert_refused(nodes: Sequence[Machine], command: str, message: str) -> None:
    """Check that a command on the first node fails with one sentence and changes no file."""
    before = [node.run(f"cat {FILE}").output for node in nodes]
    result = nodes[0].run(command, within_s=TIMEOUT_S)
    assert (result.code, result.stderr.count("\n")) == (1, 1), result
    assert message in result.stderr
    assert [node.run(f"cat {FILE}").output for node in nodes] == before


def timed(node: Machine, command: str) -> str:
    """Run a command that must succeed, and return its duration."""
    started = now_ns()
    node.do(command, within_s=TIMEOUT_S)
    return f"{(now_ns() - started) // SECOND_NS} s"


def test_adding_servers_and_changing_lease_take_one_command_each(
    deb: Path, figures: Callable[[str], None]
) -> None:
    """The command also joins the new machines. The local machine may be listed too."""
    with ssh_machines(deb, 5) as nodes:
        first = nodes[0]
        first.do(f"leader setup {ADDRESSES[0]} && leader wait --timeout 30s")
        with single_leader(nodes), minutely_job(nodes) as minutes:
            figures("1 to 3 servers: " + timed(first, servers(1, 2, 3) + ssh(2, 3)))
            assert_state(nodes[:3], generation=3, count=3)
            figures("3 to 5 servers: " + timed(first, servers(1, 2, 3, 4, 5) + ssh(2, 3, 4, 5)))
            assert_state(nodes, generation=5, count=5)
            figures("lease: " + timed(first, "leader quorum --lease 6s" + ssh(1, 2, 3, 4, 5)))
            assert_state(nodes, generation=7, count=5, lease_ms=6000)
        figures(f"{len(minutes)} minutes with one run each")
        assert not nodes[4].succeeds("cat /etc/leader/password", user="nobody")


def test_refused_and_killed_quorum_changes_leave_cluster_working(deb: Path) -> None:
    """The only server moves to another machine, so the old and new server lists are disjoint."""
    with ssh_machines(deb, 3) as nodes:
        first, second, third = nodes
        move = servers(2) + ssh(2)
        first.do(f"leader setup {ADDRESSES[0]} && leader wait --timeout 30s")
        for node in (second, third):
            join(node, token_of(first))
        second.do(f"echo '# a local comment' >> {FILE}")
        daily = "leader once daily --gap 23h -- echo ran"
        until(
            lambda: first.succeeds("leader step-down --to web3") or third.succeeds("leader is-leader"),
            "web3 leads",
        )
        assert third.do(daily) == "ran"
        third.do("systemctl stop leader")

        with single_leader(nodes), minutely_job(nodes[:2]):
            first.do(f"sed -i.saved s/5s/15s/ {FILE}")
            assert not first.succeeds("systemctl reload leader")
            first.wait_for_log("leader", "leader quorum --lease")
            first.do(f"mv {FILE}.saved {FILE}")

            assert_refused(nodes, f"{move} --ssh {UNUSED_ADDRESS}", f"ssh to {UNUSED_ADDRESS} failed")
            assert_refused(nodes, f"{move} --ssh guest@{ADDRESSES[2]}", "sudo without a password")
            assert_refused(nodes, f"{servers(1, 2)} {UNUSED_ADDRESS}{ssh(2)}", f"answers at {UNUSED_ADDRESS}")
            firewall = f"prohibit to {ADDRESSES[1]} ipproto tcp dport 7380"
            first.do(f"ip rule add {firewall}")
            assert_refused(nodes, move, f"on web1, Redis server {ADDRESSES[1]}")
            first.do(f"ip rule delete {firewall}")
            assert not second.succeeds("systemctl is-active leader-redis")

            def kill_when(condition: str) -> None:
                first.do(KILL_WHEN.format(command=move, condition=condition), within_s=TIMEOUT_S)

            kill_when("grep -q '^Waiting' /run/output")
            first.do("leader quorum --abort" + ssh(2), within_s=TIMEOUT_S)
            assert_state(nodes[:2], generation=1, count=1)
            assert not second.succeeds("systemctl is-active leader-redis")

            for condition in (
                "grep -q '^Starting' /run/output",
                "grep -q '^Step 1' /run/output",
                f"grep -q 'generation = 2' {FILE}",
                "grep -q '^Waiting' /run/output",
                "grep -q '^Copying' /run/output",
                "grep -q 'version 3' /run/output",
                f"grep -q 'generation = 3' {FILE}",
            ):
                kill_when(condition)
            second.do(servers(2) + ssh(1), within_s=TIMEOUT_S)
            assert_state(nodes[:2], generation=3, count=1)
            assert not first.succeeds("systemctl is-active leader-redis || systemctl is-enabled leader-redis")
            assert [node.do(daily) for node in (first, second)] == ["", ""]
            assert "# a local comment" in second.do(f"cat {FILE}")

            first.do("leader quorum" + ssh(3), within_s=TIMEOUT_S)
            assert_state(nodes, generation=3, count=1)


def test_quorum_grows_without_ssh_and_replaces_dead_server(deb: Path, figures: Callable[[str], None]) -> None:
    """The only node keeps its configuration until the new servers have joined with a token."""
    with ssh_machines(deb, 4) as machines:
        *nodes, spare = machines
        grow = servers(1, 2, 3)
        nodes[0].do(f"leader setup {ADDRESSES[0]} && leader wait --timeout 30s")
        assert_refused(nodes, grow, "--token")
        for node in nodes[1:]:
            join(node, nodes[0].do(f"{grow} --token"))
        assert "run the same command on web2, web3" in nodes[0].run(grow, within_s=TIMEOUT_S).stderr
        join(nodes[1], token_of(nodes[0]))
        until(
            lambda: "node web2: uses settings version 3" in nodes[2].run("leader quorum").output,
            "web2 runs generation 3",
        )
        nodes[2].do(grow, within_s=TIMEOUT_S)
        assert_state(nodes, generation=3, count=3)

        nodes.pop().do("ip link set eth0 down")
        nodes.append(spare)
        until(lambda: any(node.succeeds("leader is-leader") for node in nodes), "a surviving node leads")
        with single_leader(machines), minutely_job(nodes):
            figures("replace: " + timed(nodes[0], servers(1, 2, 4) + " --forget web3" + ssh(2, 4)))
            assert_state(nodes, generation=5, count=3)
