"""`leader run --service` on one node: restarts, signals, registration and bad input."""

import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from leader.guards.restart_policy import ServiceRestartPolicy
from leader.guards.service_lock import ServiceLock
from leader.guards.service_registration import ServiceRegistration
from leader.model.services import MAX_SERVICES
from tests.e2e.terminal import INTERRUPT, on_terminal
from tests.integration.long_leases import RESTART_LEASE_S, long_lease_cluster
from tests.support.agents import Node
from tests.support.pages import blocks
from tests.support.polling import WAIT_TIMEOUT_S, always, until
from tests.support.processes import run, running
from tests.support.services import (
    AS_NOBODY,
    SERVICE,
    START_SCRIPT,
    DaemonCopies,
    daemon_copies,
    service_state,
    wait_for_state,
    without_stalls,
)
from tests.support.stubborn_job import is_alive

pytestmark = pytest.mark.xdist_group("service")
KILLED = 75
FOLLOWED = "other"
"""An election that the node does not lead."""
PREFIX = "leader run --service worker: "


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    """Run a node that leads the default election."""
    with long_lease_cluster("a", RESTART_LEASE_S, elections={"default": 1, FOLLOWED: 0}) as cluster:
        cluster.directory.chmod(0o755)
        yield cluster.wait_for_leader()


@pytest.fixture
def copies(node: Node) -> Iterator[DaemonCopies]:
    """Provide the daemon, and leave no service registered or locked."""
    with daemon_copies() as copies:
        yield copies
    wait_for_state(node, "")
    # The registration ends with `leader run`, but its killed children keep the lock until they have exited.
    lock = ServiceLock(str(node.socket), "default", "worker")
    until(lock.try_acquire, "no process of the service is left")
    lock.release()


# Restarts.


def test_command_restarts_with_backoff_and_is_marked_failing(node: Node, copies: DaemonCopies) -> None:
    """The mark stays while the repaired command is young. A new `leader run` has none."""
    broken = copies.directory / "a.broken"
    broken.touch()
    process = copies.begin(node)
    wait_for_state(node, "failing")
    broken.unlink()
    copies.wait_for("a starts", 4)
    assert copies.output("a").splitlines()[:3] == [
        f"{PREFIX}the command exited with 3, and starts again in 1 s",
        f"{PREFIX}the command exited with 3, and starts again in 2 s",
        f"{PREFIX}the command exited with 3, and starts again in 4 s; the service is failing on this node",
    ]
    assert service_state(node) == "failing"
    process.kill()
    copies.begin(node)
    wait_for_state(node, "running")


def test_missing_command_is_named_and_retried(node: Node, copies: DaemonCopies) -> None:
    """A deploy may be incomplete, so this is a failure like any other."""
    copies.begin(node, command=["no-such-command"])
    until(lambda: "exited with 127, and starts again in 2 s" in copies.output("a"), "it has failed twice")
    assert copies.output("a").startswith(f"{PREFIX}'no-such-command' cannot be run: No such file")


def test_forking_daemon_is_stopped_before_the_restart_with_a_hint(node: Node, copies: DaemonCopies) -> None:
    """This one ignores SIGTERM, so the message says that it was killed."""
    script = f'"$@" & until grep -q starts {copies.directory}/events; do sleep 0.05; done'
    command = ["sh", "-c", script, "sh", "setsid", *copies.command("a")]
    copies.begin(node, options=(*SERVICE, "--grace", "1s"), command=command)
    message = until(lambda: copies.output("a"), "the exit is reported")
    assert "left behind were killed: if it forks, use its foreground option" in message
    assert not is_alive(copies.wait_for("a starts"))


def test_unrelated_orphan_does_not_prevent_a_restart(node: Node, copies: DaemonCopies) -> None:
    """As process 1 of a container, `leader run` adopts whatever `docker exec` leaves behind."""
    events, adopted = copies.directory / "events", copies.directory / "adopted"
    orphan = f"sh -c 'while [ -e {events} ]; do sleep 0.1; done' &"
    script = f'(until [ -s {events} ]; do sleep 0.05; done; ({orphan}); touch {adopted}) & exec "$@"'
    copies.begin(node, prefix=["sh", "-c", script, "sh"])
    until(adopted.exists, "the orphan is adopted")
    os.kill(copies.wait_for("a starts"), signal.SIGKILL)
    copies.wait_for("a starts", 2)


# Signals.


@pytest.mark.parametrize("scripts", [0, 2], ids=["direct", "behind-scripts"])
def test_stop_signals_the_main_process_once_and_then_the_others(
    node: Node, copies: DaemonCopies, scripts: int
) -> None:
    """The stop may take longer than the grace period. It is silent, and the exit code is 0."""
    (copies.directory / "child").mkdir()
    child = DaemonCopies(copies.directory / "child")
    child.allow_stop()
    command = ["sh", "-c", f'{shlex.join(child.command("child"))} & exec "$@"', "sh", *copies.command("a")]
    process = copies.begin(
        node, options=(*SERVICE, "--grace", "5s"), command=[*START_SCRIPT * scripts, *command]
    )
    copies.wait_for("a starts")
    child.wait_for("child starts")
    process.terminate()
    main = copies.wait_for("a SIGTERM")
    process.terminate()
    process.send_signal(signal.SIGINT)
    always(lambda: is_alive(main) and child.events() == ["child starts"], "both keep running", 5.5)
    copies.allow_stop()
    assert process.wait(WAIT_TIMEOUT_S) == 0
    assert copies.events() == ["a starts", "a SIGTERM", "a finishes"]
    assert child.events() == ["child starts", "child SIGTERM", "child finishes"]
    assert copies.output("a") == ""


def test_kill_during_a_stop_is_reported_as_a_kill(node: Node, copies: DaemonCopies) -> None:
    """The shell handles SIGTERM and exits, so its child has only the grace period."""
    command = ["sh", "-c", 'trap exit TERM; "$@" & wait', "sh", *copies.command("a")]
    process = copies.begin(node, options=(*SERVICE, "--grace", "200ms"), command=command)
    copies.wait_for("a starts")
    process.terminate()
    assert process.wait(WAIT_TIMEOUT_S) == KILLED
    assert copies.output("a") == f"{PREFIX}the command was killed: leader run was asked to end\n"


def test_reload_signals_reach_a_running_command(node: Node, copies: DaemonCopies) -> None:
    """None of them keeps the command from being started again."""
    process = copies.begin(node)
    daemon = copies.wait_for("a starts")
    # A signal is dropped until `leader run` has learned of the start from its supervisor.
    until(lambda: process.send_signal(signal.SIGHUP) or "a SIGHUP" in copies.events(), "SIGHUP arrives")
    for number in (signal.SIGUSR1, signal.SIGUSR2):
        process.send_signal(number)
        copies.wait_for(f"a {number.name}")
    os.kill(daemon, signal.SIGKILL)
    copies.wait_for("a starts", 2)


def test_reload_signals_are_ignored_while_waiting(node: Node, copies: DaemonCopies) -> None:
    """They are not kept for the command either."""
    old = copies.begin(node, "old")
    copies.wait_for("old starts")
    new = copies.begin(node, "new")
    until(lambda: "another copy is running" in copies.output("new"), "the new copy waits")
    for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        new.send_signal(number)
    old.kill()
    copies.wait_for("new starts")
    copies.allow_stop()
    new.terminate()
    assert new.wait(WAIT_TIMEOUT_S) == 0
    assert copies.events() == ["old starts", "new starts", "new SIGTERM", "new finishes"]


@pytest.mark.parametrize(("election", "state"), [("default", "running"), (FOLLOWED, "waiting")])
def test_ctrl_c_on_a_terminal_exits_0(node: Node, copies: DaemonCopies, election: str, state: str) -> None:
    """The command gets only SIGTERM. It reads its input first, which must not suspend it."""
    copies.allow_stop()
    command = ["sh", "-c", 'read line; exec "$@"', "sh", *copies.command("a")]
    words = node.command("run", election, *SERVICE, "--", *command)
    with on_terminal(words, node.base_environment()) as terminal:
        wait_for_state(node, state)
        if state == "running":
            copies.wait_for("a starts")
        terminal.press(INTERRUPT)
        assert terminal.ends() == 0
    assert copies.events() == (["a starts", "a SIGTERM", "a finishes"] if state == "running" else [])


# The agent.


def test_services_register_again_after_a_reload(node: Node, copies: DaemonCopies) -> None:
    """The running one is not disturbed."""
    copies.begin(node)
    copies.begin(node, "waiting", (FOLLOWED, "--service", "spare"))
    copies.wait_for("a starts")
    wait_for_state(node, "waiting", "spare")
    node.reload()
    wait_for_state(node, "running")
    wait_for_state(node, "waiting", "spare")
    assert copies.events() == ["a starts"]


# Bad input.


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (["--service"], "--service needs a value"),
        (["--service", "--forever"], "--service needs a name before --forever"),
        (["--service="], "--service '' cannot be a name"),
        (["--service", "my worker"], "--service 'my worker' cannot be a name"),
        (["--service", "a&claimed\n"], "--service 'a&claimed\\n' cannot be a name"),
        ([*SERVICE, "--timeout", "5s"], "leave out --timeout"),
        ([*SERVICE, "a/b"], "the election 'a/b' cannot be a name"),
        ([*SERVICE, "typo"], "there is no election 'typo' here; there is: default, other"),
        ([*SERVICE, "--grace", "31s"], "--grace 31s is more than half of the lease"),
        ([*SERVICE, FOLLOWED, "--grace", "31s"], "--grace 31s is more than half of the lease"),
    ],
)
def test_bad_arguments_exit_2_with_one_sentence(node: Node, words: list[str], sentence: str) -> None:
    """A follower says so at once, and not at a failover."""
    ended = node.run("run", *words, "--", "echo", "started")
    assert (ended.code, ended.output) == (2, "")
    (line,) = without_stalls(ended.stderr).splitlines()
    assert sentence in line


@pytest.mark.needs("root", "setpriv")
@pytest.mark.parametrize("election", ["default", FOLLOWED])
def test_user_who_may_not_run_jobs_is_refused(node: Node, election: str) -> None:
    """The command never starts, not even on the leader."""
    words = node.command("run", election, *SERVICE, "--", "echo", "started")
    ended = run([*AS_NOBODY, *words], node.base_environment())
    assert (ended.code, ended.output) == (1, "")
    (line,) = without_stalls(ended.stderr).splitlines()
    assert "user nobody may not run jobs or services: add it to [jobs] users" in line


def test_service_beyond_the_limit_is_refused(node: Node, copies: DaemonCopies) -> None:
    """A second copy of a registered service needs no room, so a deploy works on a full node."""
    with ExitStack() as stack:
        for name in ("worker", *(f"other-{number}" for number in range(1, MAX_SERVICES))):
            path = str(node.socket)
            lock = ServiceLock(path, "default", name)
            registration = ServiceRegistration(path, ServiceRestartPolicy("default", name), lock)
            stack.callback(registration.close)
            until(lambda each=registration: each.maintain() and each.is_accepted, f"{name} is accepted")
        ended = node.run("run", "--service", "one-more", "--", "echo", "started")
        assert (ended.code, ended.output) == (1, "")
        assert without_stalls(ended.stderr) == (
            "leader run: this node already has 32 services, which is the limit: stop one first\n"
        )
        copies.begin(node)
        copies.wait_for("a starts")


HOLDS_PUBLIC_LOCK = """
import sys
from leader.guards.service_lock import ServiceLock
print(ServiceLock(sys.argv[1], "default", "worker").try_acquire(), flush=True)
sys.stdin.read()
"""


@pytest.mark.needs("root", "setpriv")
def test_user_who_may_not_run_jobs_cannot_block_a_service(node: Node, copies: DaemonCopies) -> None:
    """Such a user can lock the socket's directory, but cannot find the private one."""
    command = [*AS_NOBODY, sys.executable, "-c", HOLDS_PUBLIC_LOCK, node.socket]
    with running(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as stranger:
        assert stranger.stdout.readline() == "True\n"
        copies.begin(node)
        copies.wait_for("a starts")
    listing = run([*AS_NOBODY[:4], "ls", str(node.directory / "service-locks")], node.base_environment())
    assert "Permission denied" in listing.stderr


def test_library_guides_command_restarts_a_program_that_crashes_while_leading(node: Node, tmp_path) -> None:
    """The program raises an exception in its first block, and works in the second."""
    (tmp_path / "app.py").write_text(
        "import leader, pathlib\n"
        "starts = pathlib.Path(__file__).with_name('starts')\n"
        "with leader.Client(timeout=30).run_while_leader() as lead:\n"
        "    starts.write_text('second' if starts.exists() else 'first')\n"
        "    assert starts.read_text() == 'second'\n"
        "    lead.lost.wait()\n"
    )
    *arguments, _python, program = shlex.split(*blocks("sh", "When the program crashes"))[1:]
    service = node.begin(*arguments, sys.executable, str(tmp_path / program))
    try:
        starts = tmp_path / "starts"
        until(lambda: starts.exists() and starts.read_text() == "second", "the program works again")
    finally:
        service.terminate()
        service.wait(WAIT_TIMEOUT_S)
