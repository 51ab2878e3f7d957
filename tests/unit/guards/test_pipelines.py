"""The order in which a slow stop signals the processes of a pipeline."""

import os
import subprocess
from contextlib import ExitStack

import pytest

from leader.api.lease_policy import NEVER_NS
from leader.guards import pipelines, processes
from leader.guards.pipelines import POLL_INTERVAL_NS, DeferredPipeReaders, downstream_processes


class ProcessTree:
    """Real processes with real pipes, but with the parents that a test chooses."""

    def __init__(self, stack: ExitStack, monkeypatch: pytest.MonkeyPatch) -> None:
        self.pids: dict[str, int] = {}
        self._parents: dict[int, int] = {}
        self._processes: dict[str, subprocess.Popen] = {}
        self._stack = stack
        monkeypatch.setattr(processes, "descendants", lambda _pid: list(self._parents))
        monkeypatch.setattr(processes, "parent_of", self._parents.get)

    def pipe(self) -> tuple[int, int]:
        """Return the reading and the writing end of a new pipe."""
        ends = os.pipe()
        for end in ends:
            self._stack.callback(os.close, end)
        return ends

    def start(self, name: str, parent: str = "", **descriptors: object) -> None:
        """Start an idle process with these arguments of `Popen`; by default it reads and writes /dev/null."""
        null = self._stack.enter_context(open(os.devnull, "wb"))  # noqa: PTH123, SIM115 - the stack closes it
        streams = {"stdin": null, "stdout": null, "stderr": null}
        process = self._stack.enter_context(subprocess.Popen(["sleep", "600"], **streams | descriptors))
        self._stack.callback(process.kill)
        self._processes[name], self.pids[name] = process, process.pid
        self._parents[process.pid] = self.pids.get(parent, os.getpid())

    def end(self, name: str) -> None:
        self._processes[name].kill()
        self._processes[name].wait()
        del self._parents[self.pids[name]]

    def downstream(self) -> set[str]:
        pids = downstream_processes()
        return {name for name, pid in self.pids.items() if pid in pids}


@pytest.fixture
def tree(monkeypatch):
    """An empty tree."""
    with ExitStack() as stack:
        yield ProcessTree(stack, monkeypatch)


def test_readers_of_a_pipeline_and_their_children_are_downstream(tree):
    """As in `worker | filter | logger`, where the logger has a helper."""
    first, second = tree.pipe(), tree.pipe()
    tree.start("shell")
    tree.start("worker", "shell", stdout=first[1])
    tree.start("filter", "shell", stdin=first[0], stdout=second[1])
    tree.start("logger", "shell", stdin=second[0])
    tree.start("helper", "logger")
    assert tree.downstream() == {"filter", "logger", "helper"}


def test_readers_without_a_writer_are_not_downstream(tree):
    """As after the `echo` of `echo settings | daemon` has exited. The daemon's worker shares its input."""
    reading, _ = tree.pipe()
    tree.start("daemon", stdin=reading)
    tree.start("worker", stdin=reading)
    assert tree.downstream() == set()


@pytest.mark.parametrize(
    ("stream", "writer_is_ancestor", "is_downstream"),
    [("stdout", True, True), ("stderr", True, True), ("pass_fds", True, False), ("pass_fds", False, True)],
)
def test_ancestor_counts_as_a_writer_only_with_its_own_output(
    tree, stream, writer_is_ancestor, is_downstream
):
    """`exec > >(tee log)` is a pipeline. A wrapper that keeps a pipe to its child waits for that child."""
    reading, writing = tree.pipe()
    tree.start("writer", **{stream: [writing] if stream == "pass_fds" else writing})
    tree.start("shell", "writer" if writer_is_ancestor else "")
    tree.start("reader", "shell", stdin=reading)
    assert tree.downstream() == ({"reader"} if is_downstream else set())


def test_reader_of_its_own_child_is_not_downstream(tree):
    """In `daemon < <(producer)`, each would wait for the other."""
    reading, writing = tree.pipe()
    tree.start("daemon", stdin=reading)
    tree.start("producer", "daemon", stdout=writing)
    assert tree.downstream() == set()


def test_only_the_reader_after_a_cycle_of_pipes_is_downstream(tree):
    """A process and its coprocess write to each other."""
    requests, responses, log = tree.pipe(), tree.pipe(), tree.pipe()
    tree.start("client", stdin=responses[0], stdout=requests[1], stderr=log[1])
    tree.start("server", stdin=requests[0], stdout=responses[1])
    tree.start("logger", stdin=log[0])
    assert tree.downstream() == {"logger"}


@pytest.fixture
def readers(tree, monkeypatch):
    """The deferred logger of `worker | logger`, at the time 0."""
    monkeypatch.setattr(pipelines, "now_ns", lambda: 0)
    reading, writing = tree.pipe()
    tree.start("worker", stdout=writing)
    tree.start("logger", stdin=reading)
    deferred = DeferredPipeReaders()
    deferred.add(downstream_processes())
    return deferred


def test_reader_is_due_at_the_second_poll_after_its_writer_has_ended(tree, readers):
    """That leaves it time for the last lines."""
    assert (readers.pop_due(), readers.pop_due()) == (set(), set())
    tree.end("worker")
    assert (readers.pop_due(), readers.next_poll_ns) == (set(), POLL_INTERVAL_NS)
    assert (readers.pop_due(), readers.next_poll_ns) == ({tree.pids["logger"]}, NEVER_NS)
    assert readers.pop_due() == set()


@pytest.mark.parametrize("has_exited", [False, True])
def test_all_readers_can_be_taken_at_once_unless_they_have_exited(tree, readers, has_exited):
    """Another process may have the pid by then."""
    if has_exited:
        tree.end("logger")
    assert readers.pop_all() == (set() if has_exited else {tree.pids["logger"]})
    assert (readers.pids, readers.next_poll_ns) == (set(), NEVER_NS)


def test_first_reader_schedules_a_poll_that_later_ones_do_not_postpone(monkeypatch):
    """Without readers, there is no poll."""
    readers, polls_ns = DeferredPipeReaders(), []
    for now_ns, pids in enumerate([set(), {10}, {11}]):
        monkeypatch.setattr(pipelines, "now_ns", lambda now_ns=now_ns: now_ns)
        readers.add(pids)
        polls_ns.append(readers.next_poll_ns)
    assert (polls_ns, readers.pids) == ([NEVER_NS, 1 + POLL_INTERVAL_NS, 1 + POLL_INTERVAL_NS], {10, 11})
