"""Two copies of a service never run together, as judged by a flock that they share.

Each scenario ends when a second copy has started. The daemon never exits by itself, so the first copy is gone
by then only if `leader` has seen to it. The same scenario must show an overlap under its mutant.
"""

import os
import signal
import sys
from collections.abc import Callable
from functools import partial

import psutil
import pytest

from tests.integration.long_leases import ENDLESS_LEASE_S, LONG_LEASE_S, long_lease_cluster
from tests.integration.service_mutants import MUTANTS
from tests.support.agents import PROJECT, Cluster, Node
from tests.support.polling import always, until
from tests.support.processes import Process
from tests.support.services import (
    AS_NOBODY,
    SERVICE,
    START_SCRIPT,
    DaemonCopies,
    daemon_copies,
    wait_for_state,
)
from tests.support.stubborn_job import is_alive

DEFAULT_LEASE_S = 9
RETRIES_S = 2
"""A waiting copy tries to start several times within this time."""
Scenario = Callable[[DaemonCopies], None]


# A hand-over to another node.


def start_on_both(
    cluster: Cluster, copies: DaemonCopies, *options: str, scripts: int = 0
) -> tuple[Node, Process]:
    """Start the service on both nodes, and return the leader and its `leader run`."""
    command = [*START_SCRIPT * scripts, *copies.command("a")]
    leader, follower = cluster.nodes.values()
    process = copies.begin(leader, options=(*SERVICE, *options), command=command)
    copies.begin(follower)
    copies.wait_for("a starts")
    wait_for_state(follower, "waiting")
    return leader, process


def begin_slow_stop(leader: Node, process: Process, copies: DaemonCopies, cause: str) -> None:
    """Have the leader's daemon asked to stop, by a drain or by SIGTERM to its `leader run`."""
    if cause == "drain":
        leader.begin("pause", "--drain")
    else:
        process.terminate()
    copies.wait_for("a SIGTERM")


def lease_is_lost_during_slow_stop(cause: str, copies: DaemonCopies, scripts: int = 0) -> None:
    """Freeze the agent, so that no event announces the loss."""
    with long_lease_cluster(lease_s=DEFAULT_LEASE_S) as cluster:
        leader, process = start_on_both(cluster, copies, scripts=scripts)
        begin_slow_stop(leader, process, copies, cause)
        leader.signal(signal.SIGSTOP)
        copies.wait_for("b starts")


def lease_is_handed_over_during_slow_stop(cause: str, copies: DaemonCopies, scripts: int = 0) -> None:
    """Pause the node, which releases the lease as soon as no guard is left."""
    with long_lease_cluster(lease_s=ENDLESS_LEASE_S) as cluster:
        leader, process = start_on_both(cluster, copies, "--grace", "1s", scripts=scripts)
        begin_slow_stop(leader, process, copies, cause)
        leader.client().pause()
        copies.wait_for("b starts")


def agent_fails(fault: signal.Signals, copies: DaemonCopies) -> None:
    """Kill or freeze the agent of a running service."""
    with long_lease_cluster(lease_s=DEFAULT_LEASE_S) as cluster:
        leader, _ = start_on_both(cluster, copies)
        leader.signal(fault)
        copies.wait_for("b starts")


def agent_restarts_during_grace(copies: DaemonCopies) -> None:
    """The new agent resumes the lease, finds the pause, and releases the lease unless a guard reconnects."""
    with long_lease_cluster(lease_s=2 * LONG_LEASE_S) as cluster:
        leader, _ = start_on_both(cluster, copies, "--grace", "15s")
        leader.client().pause()
        copies.wait_for("a SIGTERM")
        leader.kill()
        leader.start()
        copies.wait_for("b starts")


# An overlapping deploy on one node.


def deploy(end_old_copy: Callable[[Process, DaemonCopies], None], prefix, copies: DaemonCopies) -> None:
    """Start a second `leader run` beside the first, and then end the first copy."""
    with long_lease_cluster("a", ENDLESS_LEASE_S, more='[jobs]\nusers = ["nobody"]') as cluster:
        cluster.directory.chmod(0o755)
        node = cluster.wait_for_leader()
        # The kernel kills the supervisor's child with it, but not a grandchild.
        old = copies.begin(node, "old", command=[*START_SCRIPT, *copies.command("old")])
        copies.wait_for("old starts")
        copies.begin(node, "new", prefix=prefix)
        until(lambda: "another copy" in copies.output("new") or copies.has_overlapped(), "the new copy waits")
        end_old_copy(old, copies)
        until(lambda: sum(event.endswith("starts") for event in copies.events()) > 1, "a second copy starts")


def stop_slowly(old: Process, copies: DaemonCopies) -> None:
    """Send SIGTERM, and let the daemon finish only after a while."""
    old.terminate()
    daemon = copies.wait_for("old SIGTERM")
    always(lambda: is_alive(daemon), "the old copy is still stopping", RETRIES_S)
    copies.allow_stop()


def kill_leader_run(old: Process, _copies: DaemonCopies) -> None:
    """Leave it to the supervisor to kill the daemon."""
    old.kill()


def kill_supervisor(old: Process, _copies: DaemonCopies) -> None:
    """Leave it to `leader run` to kill the daemon. Either process may then start the next copy."""
    psutil.Process(old.pid).children()[0].kill()


def kill_both(old: Process, copies: DaemonCopies) -> None:
    """Leave the daemon unsupervised for a while. Only its inherited lock keeps the new copy waiting."""
    supervisor = psutil.Process(old.pid).children()[0]
    old.send_signal(signal.SIGSTOP)  # or it would kill the daemon
    until(lambda: psutil.Process(old.pid).status() == psutil.STATUS_STOPPED, "`leader run` is suspended")
    supervisor.kill()
    old.kill()
    daemon = copies.wait_for("old starts")
    always(lambda: is_alive(daemon), "the old copy is still running", RETRIES_S)
    os.kill(daemon, signal.SIGKILL)


def case(name: str, scenario: Scenario, mutant: str, *marks: pytest.MarkDecorator):
    """Pair a scenario with the mutant that it kills."""
    return pytest.param(scenario, mutant, id=name, marks=marks)


EXPIRES = pytest.mark.stage("timing")
"""The kill precedes the takeover by only about a second."""
CASES = [
    *(
        case(
            f"lease-lost-after-{cause}",
            partial(lease_is_lost_during_slow_stop, cause),
            "slow-stop-ignores-the-lease",
            EXPIRES,
        )
        for cause in ("sigterm", "drain")
    ),
    *(
        case(
            f"handover-after-{cause}",
            partial(lease_is_handed_over_during_slow_stop, cause),
            "slow-stop-closes-its-guard",
        )
        for cause in ("sigterm", "drain")
    ),
    *(
        case(
            f"lease-lost-behind-scripts-after-{cause}",
            partial(lease_is_lost_during_slow_stop, cause, scripts=2),
            "orphans-ignore-the-lease",
            EXPIRES,
        )
        for cause in ("sigterm", "drain")
    ),
    case(
        "handover-behind-scripts",
        partial(lease_is_handed_over_during_slow_stop, "drain", scripts=2),
        "orphans-have-no-guard",
    ),
    case("killed-agent", partial(agent_fails, signal.SIGKILL), "silence-extends-the-lease", EXPIRES),
    case("frozen-agent", partial(agent_fails, signal.SIGSTOP), "silence-extends-the-lease", EXPIRES),
    case(
        "restarted-agent",
        agent_restarts_during_grace,
        "stopping-guard-never-reconnects",
        pytest.mark.stage("timing"),
    ),
    case("deploy", partial(deploy, stop_slowly, ()), "lock-is-not-checked"),
    case(
        "deploy-as-another-user",
        partial(deploy, stop_slowly, AS_NOBODY),
        "lock-is-not-checked",
        pytest.mark.needs("root", "setpriv"),
    ),
    case("deploy-kills-leader-run", partial(deploy, kill_leader_run, ()), "lock-is-not-checked"),
    case("deploy-kills-supervisor", partial(deploy, kill_supervisor, ()), "lock-is-not-checked"),
    case("deploy-kills-both", partial(deploy, kill_both, ()), "command-does-not-inherit-the-lock"),
]


@pytest.mark.parametrize(("scenario", "_mutant"), CASES)
def test_two_copies_never_run_together(scenario: Scenario, _mutant: str) -> None:
    """A copy gets at most one SIGTERM, whatever follows the first."""
    with daemon_copies() as copies:
        scenario(copies)
        assert not copies.has_overlapped()
        assert sum(event.endswith("SIGTERM") for event in copies.events()) <= 1


@pytest.mark.stage("timing")
@pytest.mark.parametrize(("scenario", "mutant"), CASES)
def test_mutant_lets_two_copies_run_together(scenario: Scenario, mutant: str) -> None:
    """Otherwise the scenario would not test its guard."""
    with daemon_copies() as copies:
        copies.program = sys.executable, "-m", "tests.integration.service_mutants", mutant
        scenario(copies)
        assert copies.has_overlapped()


def test_each_mutant_matches_its_source_once() -> None:
    """The mutants run only before a release, so this notices a rename earlier."""
    counts = {name: (PROJECT / mutant.file).read_text().count(mutant.old) for name, mutant in MUTANTS.items()}
    assert counts == dict.fromkeys(MUTANTS, 1)


def test_handover_waits_for_leader_run_after_its_supervisor_was_killed() -> None:
    """Only `leader run` can then kill the daemon's workers. It is suspended, to prolong that moment."""
    with daemon_copies() as copies, long_lease_cluster(lease_s=ENDLESS_LEASE_S) as cluster:
        leader, process = start_on_both(cluster, copies)
        supervisor = psutil.Process(process.pid).children()[0]
        process.send_signal(signal.SIGSTOP)
        until(lambda: psutil.Process(process.pid).status() == psutil.STATUS_STOPPED, "it is suspended")
        supervisor.kill()
        leader.client().pause()
        always(lambda: "b starts" not in copies.events(), "the lease is not released", RETRIES_S)
        process.send_signal(signal.SIGCONT)
        copies.wait_for("b starts")
        assert not copies.has_overlapped()
