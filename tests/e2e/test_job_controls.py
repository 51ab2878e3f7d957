"""Real guards with locks, parents and reruns: signals, nested runs, races and reloads."""

import shlex
import shutil
import signal
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from uuid import uuid4

import psutil
import pytest

from leader.model.stop_causes import STOPPED_EXIT_CODE
from tests.e2e.terminal import INTERRUPT, on_terminal
from tests.integration.long_leases import unstarted_cluster
from tests.support.agents import Cluster, Node
from tests.support.example_jobs import install_crontab
from tests.support.gated_jobs import GatedJob, final_state
from tests.support.inventories import inventory_of
from tests.support.job_api import status_of
from tests.support.polling import WAIT_TIMEOUT_S, always, until
from tests.support.sources import copy_source

pytestmark = [pytest.mark.xdist_group("job-controls"), pytest.mark.needs("root", "flock")]
ELECTIONS = {"a": "default", "b": "reports"}
"""The election that each node leads."""
CRONTAB = "0 3 29 2 * root leader once listed --lock nested -- echo ran\n"
RERUN = ("--rerun=1h",)
TERMINATED = 128 + signal.SIGTERM


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents that this file's tests share."""
    observer = dict.fromkeys(ELECTIONS.values(), 0)
    with unstarted_cluster("ab", elections=observer) as cluster:
        install_crontab(cluster.nodes["a"], CRONTAB)
        for name, node in cluster.nodes.items():
            node.configure(replace(node.settings, elections=observer | {ELECTIONS[name]: 100}))
            node.start()
        until(lambda: all(cluster.nodes[name].leads(ELECTIONS[name]) for name in ELECTIONS), "both lead")
        until(cluster.all_listen, "both nodes are subscribed to all servers")
        yield cluster


@pytest.fixture
def node(cluster: Cluster) -> Node:
    """Return the leader of the default election."""
    return cluster.nodes["a"]


@pytest.fixture
def job() -> str:
    """Return a name for a job and a lock that no other test uses."""
    return f"job-{uuid4().hex[:12]}"


@pytest.fixture
def holder(node: Node, job: str) -> Iterator[GatedJob]:
    """Run another job that holds the test's lock."""
    running = GatedJob(node, f"{job}-holder", f"--lock={job}")
    running.wait_until_started()
    yield running
    running.finish()


def terminate_guard(run: GatedJob) -> None:
    """Send SIGTERM to the guard alone."""
    run.guard.send_signal(signal.SIGTERM)


def terminate_all(run: GatedJob) -> None:
    """Send SIGTERM to the guard and all its descendants at once. Like systemd, suspend them meanwhile."""
    guard = psutil.Process(run.guard.pid)
    processes = [guard, *guard.children(recursive=True)]
    # The guard continues last, so the command's end can reach it together with the signal.
    for number, order in ((signal.SIGSTOP, 1), (signal.SIGTERM, 1), (signal.SIGCONT, -1)):
        for process in processes[::order]:
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)


@pytest.mark.parametrize("terminate", [terminate_guard, terminate_all])
@pytest.mark.parametrize(
    ("options", "prelude", "outcome"),
    [
        pytest.param((), ":", (TERMINATED, "failed"), id="without-rerun"),
        pytest.param(RERUN, ":", (TERMINATED, "interrupted"), id="killed"),
        pytest.param((*RERUN, "--retries=1"), ":", (TERMINATED, "interrupted"), id="with-retries"),
        pytest.param(RERUN, "trap 'exit 3' TERM", (3, "interrupted"), id="handler-fails"),
        pytest.param(RERUN, "trap 'exit 0' TERM", (0, "done"), id="handler-succeeds"),
    ],
)
def test_sigterm_interrupts_only_a_failing_run_with_rerun(node, job, terminate, options, prelude, outcome):
    """The guard exits with its command's code."""
    run = GatedJob(node, job, *options, prelude=prelude)
    run.wait_until_started()
    terminate(run)
    assert (run.wait(), final_state(node, job)) == outcome


def test_sigterm_for_the_command_alone_is_a_failure_despite_rerun(node: Node, job: str) -> None:
    """No shutdown has ended it."""
    run = GatedJob(node, job, *RERUN, prelude="kill $$")
    assert (run.wait(), final_state(node, job)) == (TERMINATED, "failed")


def test_job_stop_and_time_limit_are_no_interruption_despite_rerun(node: Node, job: str) -> None:
    """These commands also die of SIGTERM."""
    stopped, limited = GatedJob(node, job, *RERUN), GatedJob(node, f"{job}-limited", *RERUN, "--max-run=1s")
    stopped.wait_until_started()
    assert node.run("job", "stop", job, "--timeout=30s").code == 0
    for run in (stopped, limited):
        assert (run.wait(), final_state(node, run.name)) == (STOPPED_EXIT_CODE, "stopped")


@pytest.mark.parametrize(
    ("number", "code"), [(signal.SIGTERM, TERMINATED), (signal.SIGKILL, -signal.SIGKILL)]
)
def test_signal_during_a_wait_interrupts_the_run_and_frees_its_place(node, job, holder, number, code):
    """The run behind it gets the lock."""
    first = GatedJob(node, job, f"--lock={job}")
    first.wait_until_waiting()
    second = GatedJob(node, f"{job}-next", f"--lock={job}")
    second.wait_until_waiting()
    first.guard.send_signal(number)
    assert (first.wait(), final_state(node, job)) == (code, "interrupted")
    assert not second.has_started
    assert (holder.finish(), second.finish(), second.output) == (0, 0, "")
    assert (first.has_started, second.has_started) == (False, True)


def test_guard_stores_output_although_its_code_was_removed_during_a_wait(tmp_path: Path) -> None:
    """An upgrade may move any module, so the guard loads the relay before it waits for a lock."""
    copy_source("leader", tmp_path)
    with unstarted_cluster("a") as cluster:
        node = cluster.nodes["a"]
        node.configure(replace(node.settings, more="[jobs]\nkeep_output = true"))
        node.start()
        until(node.leads, "the node leads")
        holder = GatedJob(node, "holder", "--lock=database")
        holder.wait_until_started()
        program = node.program
        node.program = "env", f"--chdir={tmp_path}", sys.executable, "-m", "leader"
        queued = GatedJob(node, "queued", "--lock=database", prelude="echo stored >&2; exit 3")
        node.program = program
        queued.wait_until_waiting()
        shutil.rmtree(tmp_path / "leader")
        assert (holder.finish(), queued.wait()) == (0, 3)
        until(lambda: "stored" in node.run("job", "logs", "queued").output, "the output is stored")


def test_ctrl_c_during_a_manual_runs_wait_is_no_failure(node: Node, job: str, holder: GatedJob) -> None:
    """The terminal names the lock's holder."""
    ran = node.directory / f"{job}.ran"
    command = node.command("once", job, "--manual", f"--lock={job}", "--", "touch", str(ran))
    with on_terminal(command, node.base_environment()) as terminal:
        terminal.shows(f"waiting for {holder.name} on a")
        terminal.press(INTERRUPT)
        assert terminal.ends() == 128 + signal.SIGINT
    assert f"{job} was not started" in terminal.output
    assert (final_state(node, job), status_of(node, job)["failure"], ran.exists()) == ("stopped", None, False)


def test_lock_of_a_killed_guard_passes_on_only_after_its_command_has_ended(node: Node, job: str) -> None:
    """The command ignores SIGTERM, and holds a file lock that the next one must get at once."""
    take_file_lock = f"exec 9> {node.directory / job}; flock --nonblock 9 || exit 9"
    first = GatedJob(node, job, f"--lock={job}", prelude=f"trap '' TERM; {take_file_lock}")
    first.wait_until_started()
    second = GatedJob(node, f"{job}-next", f"--lock={job}", prelude=take_file_lock)
    second.wait_until_waiting()
    first.guard.kill()
    assert (second.finish(), second.has_started) == (0, True)


@pytest.mark.parametrize(
    "inner",
    [
        "once inner --lock=nested -- echo ran",
        "once middle --lock=other -- {leader} once innermost --lock=nested -- echo ran",
        "job run listed --timeout=30s",
    ],
    ids=["once", "inside-another-lock", "job-run"],
)
def test_run_inside_its_locks_holder_is_refused(node: Node, job: str, inner: str) -> None:
    """Both would wait forever."""
    inventory_of(node)
    leader = shlex.join(node.program)
    result = node.run("once", job, "--lock=nested", "-c", f"{leader} {inner.format(leader=leader)}; echo $?")
    assert (result.code, result.output) == (0, f"{STOPPED_EXIT_CODE}\n"), result
    assert "it would wait for the lock of the job that has started it" in result.stderr


def test_racing_runs_on_two_leaders_never_overlap_under_one_lock(cluster: Cluster, job: str) -> None:
    """Each round begins with a free lock, since the runs of a queue are woken in turn and never race."""
    log, names = cluster.directory / job, []
    script = f"echo $LEADER_JOB >> {log}; sleep 0.4; echo $LEADER_JOB >> {log}"
    for _ in range(5):
        guards = []
        for node in [*cluster.nodes.values()] * 2:
            names.append(f"{job}-{len(names)}")
            options = f"--election={ELECTIONS[node.name]}", f"--lock={job}"
            guards.append(node.begin("once", names[-1], *options, "-c", script))
        assert {guard.wait(WAIT_TIMEOUT_S) for guard in guards} == {0}
    lines = log.read_text().split()
    assert lines[::2] == lines[1::2]
    assert sorted(lines[::2]) == sorted(names)


def test_waiting_runs_keep_their_order_through_a_reload(node: Node, job: str, holder: GatedJob) -> None:
    """Two wait for the lock, and one for its parent. None causes a mail."""
    runs = []
    for number, option in enumerate((f"--lock={job}", f"--lock={job}", f"--needs={job}-1")):
        runs.append(GatedJob(node, f"{job}-{number}", option))
        runs[-1].wait_until_waiting()
    node.reload()
    until(node.leads, "the node leads again")
    always(lambda: not any(run.has_started for run in runs), "all keep waiting", 3)
    assert holder.finish() == 0
    while runs:
        run = runs.pop(0)
        run.wait_until_started()
        assert not any(later.has_started for later in runs)
        assert (run.finish(), run.output, final_state(node, run.name)) == (0, "", "done")
