"""A real agent that was frozen together with its clocks stops leading once it sees the newer leader."""

import signal
from contextlib import closing

import pytest

from leader.api.guard import HandoverGuardConnection
from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS
from tests.integration.long_leases import seeded_quorum
from tests.support.agents import Cluster, Settings, short_directory, term_of
from tests.support.polling import until

pytestmark = pytest.mark.stage("timing")

FREEZABLE = """
import os, signal, time
real_clock, real_wall = time.clock_gettime_ns, time.time_ns
frozen_ns = 0

def freeze(*_):
    global frozen_ns
    before = real_clock(time.CLOCK_MONOTONIC)
    os.kill(os.getpid(), signal.SIGSTOP)
    frozen_ns += real_clock(time.CLOCK_MONOTONIC) - before

def without_freezes(read, *arguments):
    while True:
        before, value = frozen_ns, read(*arguments)
        if before == frozen_ns:
            return value - before

time.clock_gettime_ns = lambda clock: without_freezes(real_clock, clock)
time.time_ns = lambda: without_freezes(real_wall)
time.monotonic = lambda: time.clock_gettime_ns(time.CLOCK_MONOTONIC) / 1e9
signal.signal(signal.SIGWINCH, freeze)
from leader.__main__ import main
main()
"""
"""A script that runs `leader`. From SIGWINCH until SIGCONT, the process and all its clocks stand still."""


def test_resumed_machine_stops_answering_yes_before_its_lease_expires() -> None:
    """The socket, the lease file and a running guard all follow. An expiry would have another cause."""
    with (
        seeded_quorum() as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, "8s"), "", quorum) as cluster,
    ):
        machine, script = cluster.add("a"), directory / "freezable.py"
        script.write_text(FREEZABLE)
        python = machine.command()[0]
        machine.command = lambda *arguments: [python, str(script), *arguments]
        machine.start()
        cluster.wait_for_leader()
        term, lease_files = term_of(machine), machine.directory / "leader.sock.leases"
        successor = cluster.add("b")
        successor.start()
        until(lambda: any(lease_files.glob("default:*")), "the lease file exists")

        with closing(HandoverGuardConnection(str(machine.socket), "default", now_ns() + MINUTE_NS)) as guard:
            machine.signal(signal.SIGWINCH)
            until(successor.leads, "b takes over")
            machine.signal(signal.SIGCONT)
            until(guard.must_end, "the guard is told to stop its job")
            assert not machine.leads()
            assert not any(lease_files.glob("default:*"))

        machine.wait_for_log("this node no longer leads")
        (ended,) = (line for line in machine.log().splitlines() if "this node no longer leads" in line)
        assert f"term={term}" in ended
        assert "a newer leader was elected" in ended
        assert "cause=frozen" in ended
