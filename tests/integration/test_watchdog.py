"""The hardware watchdog resets a machine if, and only if, its agent freezes while it leads.

The device is a FIFO that counts down as the kernel's does (`tests/support/watchdogs.py`); a reset of the
machine is SIGKILL for its agent. No real device was at hand: the kernel's own part is not tested.
"""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from tests.integration.long_leases import LONG_LEASE_S, seeded_quorum
from tests.support.agents import Cluster, Node, Settings, hung, short_directory, term_of
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, until
from tests.support.redis_servers import RedisServers
from tests.support.watchdogs import FakeWatchdog, fake_watchdog

pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.xdist_group("watchdog"),
    pytest.mark.skipif(os.name != "posix", reason="FIFOs"),
]
LEASE_S = 4
TIMEOUT_S = 3
STUBBORN = 'trap "" TERM; touch {}; while :; do sleep 9; done'


@pytest.fixture
def servers() -> Iterator[RedisServers]:
    """Run new servers, which have no lease or configuration from other tests."""
    with seeded_quorum() as quorum:
        yield quorum


class Machine:
    """A node with its own watchdog device."""

    def __init__(self, node: Node, directory: Path, stack: ExitStack) -> None:
        self.node = node
        self.device: FakeWatchdog = stack.enter_context(fake_watchdog(directory, node.kill))
        command = node.command
        beside = [sys.executable, str(self.device.program), str(self.device.path)]
        node.command = lambda *words: [*beside, *words] if words[0] == "agent" else command(*words)

    def configure(self, mode: str = "required", device: str = "", margin: str = "") -> None:
        """Configure the device, for the next start or reload."""
        more = f'[watchdog]\nmode = "{mode}"\ndevice = "{device or self.device.path}"'
        if margin:
            more += f'\nsafety_margin = "{margin}"'
        self.node.configure(replace(self.node.settings, more=more))


@contextmanager
def machines(quorum: RedisServers, names: str = "a", lease_s: int = LEASE_S) -> Iterator[dict[str, Machine]]:
    """Yield machines with watchdogs, whose agents are not started yet."""
    with short_directory() as directory, ExitStack() as stack:
        cluster = Cluster(directory, Settings(quorum.urls, f"{lease_s}s"), names, quorum)
        stack.callback(cluster.__exit__)
        made = {}
        for name, node in cluster.nodes.items():
            (directory / f"{name}-device").mkdir()
            made[name] = Machine(node, directory / f"{name}-device", stack)
            made[name].configure()
        yield made


def ensure_leading(machine: Machine) -> Machine:
    """Start the machine's agent if necessary, wait until it leads, and return the machine."""
    if not machine.node.runs:
        machine.node.start()
    until(machine.node.leads, f"{machine.node} leads")
    return machine


@pytest.fixture
def machine(servers: RedisServers) -> Iterator[Machine]:
    """Provide one machine, whose agent is not started yet."""
    with machines(servers) as made:
        yield made["a"]


def test_leader_feeds_the_watchdog_and_disarms_it_on_handover(machine):
    """The timeout is 3 s for a lease of 4 s. The magic close is written only at the end."""
    node, device = ensure_leading(machine).node, machine.device
    always(node.leads, "the node leads", LEASE_S)
    assert device.timeout_s == TIMEOUT_S
    assert b"V" not in device.written.rstrip(b"V")
    assert len(device.gaps_ns) >= 2
    assert max(device.gaps_ns) < TIMEOUT_S * NS_PER_S
    answer = node.leadership()
    assert answer is not None
    assert answer.remaining_ms <= TIMEOUT_S * 1000 - LEASE_S * 100
    node.wait_for_log(f"the watchdog {device.path} (Stand-in) is armed")
    node.run("pause")
    until(lambda: device.is_stopped, "the watchdog is disarmed")
    assert device.reset_at is None


def test_frozen_leader_is_reset_before_another_node_leads(
    servers: RedisServers,
) -> None:
    """The reset precedes the successor's first confirmation."""
    with machines(servers, "ab") as made:
        first = ensure_leading(made["a"])
        made["b"].node.start()
        until(lambda: len(first.node.status()["nodes"]) == 2, "they know each other")
        first.node.signal(signal.SIGSTOP)
        until(made["b"].node.leads, "the other leads")
        led_at = now_ns()
        reset_at = first.device.reset_at
        assert reset_at is not None
        assert reset_at < led_at
        assert not first.node.runs


def test_lost_majority_does_not_reset_the_machine(servers: RedisServers) -> None:
    """The agent stops leading, and kills even a job that ignores SIGTERM, before the watchdog fires."""
    with machines(servers, lease_s=8) as made, short_directory() as directory:
        # The job must end and the device be disarmed within this margin.
        made["a"].configure(margin="1500ms")
        machine = ensure_leading(made["a"])
        began = directory / "began"
        job = machine.node.begin("run", "--", "sh", "-c", STUBBORN.format(began))
        until(began.exists, "the job runs")
        with hung(servers, 2):
            until(machine.node.denies_leadership, "the node no longer leads")
            until(lambda: machine.device.is_stopped, "the watchdog is disarmed")
            assert job.wait(WAIT_TIMEOUT_S) == 75
        ensure_leading(machine)
        assert machine.node.stop() == 0
        until(lambda: machine.device.is_stopped, "the watchdog is disarmed")
        assert machine.device.reset_at is None


def test_reload_keeps_the_watchdog_armed_unless_it_is_turned_off(
    servers: RedisServers,
) -> None:
    """The new process inherits the open device, without a magic close or a long gap."""
    # Nothing feeds the device while the new process starts, and its timeout depends on the lease.
    with machines(servers, lease_s=LONG_LEASE_S) as made:
        machine = ensure_leading(made["a"])
        node, device = machine.node, machine.device
        term = term_of(node)
        count = len(device.written)
        node.signal(signal.SIGHUP)
        node.wait_for_log("agent re-executes")
        count_before_exec = len(device.written)
        until(node.leads, "the node leads after the reload")
        until(lambda: len(device.written) > count_before_exec, "the new process feeds the watchdog")
        assert b"V" not in device.written[count:]
        assert term_of(node) == term
        machine.configure("off")
        node.signal(signal.SIGHUP)
        until(lambda: device.is_stopped, "the watchdog is disarmed")
        until(
            lambda: node.log().count("agent starts") == 3 and node.leads(),
            "the node leads without a watchdog",
        )
        assert device.reset_at is None


def test_nowayout_watchdog_is_fed_until_the_agent_exits(machine):
    """It is also fed while the node does not lead. At exit, the log warns of the reset."""
    machine.device.say("nowayout")
    node, device = ensure_leading(machine).node, machine.device
    node.run("pause")
    until(lambda: "cannot be stopped (nowayout): it is kept alive" in node.log(), "the warning is logged")
    count = len(device.written)
    until(lambda: len(device.written) > count + 2, "the watchdog is fed")
    assert max(device.gaps_ns) < TIMEOUT_S * NS_PER_S
    assert node.stop() == 0
    node.wait_for_log(f"keeps running, and resets this machine within {TIMEOUT_S} s")
    until(lambda: device.reset_at, "the watchdog resets the machine")
    assert b"V" not in device.written


def test_nowayout_watchdog_is_fed_after_a_quorum_change(machine):
    """The leadership is handed over, and the new process keeps the device alive."""
    machine.device.say("nowayout")
    node = ensure_leading(machine).node
    machine.device.spare()
    old = node.settings
    node.configure(Settings(old.urls, f"{LEASE_S + 1}s", more=old.more, generation=2, previous=old))
    node.signal(signal.SIGHUP)
    until(lambda: node.log().count("agent starts") == 2, "the agent has reloaded")
    told = "cannot be stopped (nowayout): it is kept alive"
    until(lambda: told in node.log().rpartition("agent starts")[2], "the warning is logged")


def test_missing_watchdog_prevents_leading_only_if_required(machine):
    """The node says why, and leads once the device exists. In automatic mode it leads without one."""
    node = machine.node
    absent = machine.device.path.with_name("absent")
    machine.configure(device=str(absent))
    node.start()
    why = f"the watchdog {absent} cannot be opened: it is not there"
    until(lambda: node.reason() == f"unhealthy: {why}", "the status shows the reason")
    assert why in node.run("status").output
    assert "this node fails its health check: the watchdog" in node.run("health").output
    assert node.run("doctor", "--config", str(node.config)).output.count(why) >= 1
    machine.device.path.with_name("absent").symlink_to(machine.device.path)
    ensure_leading(machine)
    until(lambda: node.run("health").code == 0, "the node is healthy")
    assert node.stop() == 0
    absent.unlink()
    machine.configure("automatic", device=str(absent))
    ensure_leading(machine)
    node.wait_for_log(f"{why}; this node leads without a watchdog")


def test_failing_watchdog_is_detected_before_claiming_the_lease(machine):
    """The device is armed and fed first, and /dev/full refuses the write."""
    node = machine.node
    machine.configure(device="/dev/full")
    node.start()
    until(
        lambda: "the watchdog /dev/full cannot be kept alive" in node.reason(),
        "the status shows the reason",
    )
    assert "info    this node leads" not in node.log()
