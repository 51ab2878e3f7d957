"""The singleton daemon example: a queue has one consumer, on the leader, and never two."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import pytest

from tests.examples.running import started
from tests.support.agents import Cluster, Node
from tests.support.examples import example
from tests.support.polling import until

pytestmark = [pytest.mark.xdist_group("examples-queue"), pytest.mark.needs("flock")]
CONSUMER = example("queue/consumer.sh")
OVERLAP = 99
HANDLER = """#!/bin/sh
echo "$LEADER_NODE $LEADER_TERM ${1##*/}" >>"$HANDLER_LOG"
sleep 0.05
"""
HANG_AND_FAIL = """
case $1 in
*1) [ "$(grep -c 0001 "$HANDLER_LOG")" -gt 1 ] || exec sleep 1000 ;;
*2) exit 3 ;;
esac
"""
"""The first file hangs on its first attempt, and the second one fails."""


@dataclass
class Queue:
    """A queue with a consumer on each node, and the handlers' log."""

    directory: Path
    cluster: Cluster
    names: Iterator[int] = field(default_factory=count)

    @property
    def lock(self) -> Path:
        """A lock that is held while any process of a consumer lives, which proves that there is only one."""
        return self.directory / "lock"

    def handled(self) -> list[list[str]]:
        """Return the node, term and file of each handler call."""
        log = self.directory / "handler.log"
        return [line.split() for line in log.read_text().splitlines()] if log.exists() else []

    def put(self) -> str:
        """Add a file to the queue, and return its name."""
        name = f"{next(self.names):04}"
        (self.directory / name).touch()
        (self.directory / name).rename(self.directory / "queue/new" / name)
        return name

    def wait_for_consumer(self, other_than: Node | None = None) -> None:
        """Add a file, and wait until a node other than `other_than` handles it."""
        # After its agent is killed, the old consumer keeps handling files while its lease is valid.
        self.cluster.wait_for_leader(other_than=other_than)
        name, before = self.put(), other_than.name if other_than else ""
        until(
            lambda: any(words[0] != before and words[2] == name for words in self.handled()),
            f"a node other than {other_than} handles {name}",
        )

    def has_consumer(self) -> bool:
        """Return whether a consumer is running."""
        command = ["flock", "--nonblock", "--conflict-exit-code", str(OVERLAP), str(self.lock), "true"]
        return subprocess.run(command, check=False).returncode == OVERLAP


@pytest.fixture
def queue(agents: Cluster, tmp_path: Path) -> Iterator[Queue]:
    """Return a queue for which each node runs the example under `leader run --service`."""
    (tmp_path / "queue/new").mkdir(parents=True)
    (tmp_path / "handler").write_text(HANDLER)
    (tmp_path / "handler").chmod(0o755)
    queue, said = Queue(tmp_path, agents), tmp_path / "said"
    witness = ["flock", "--nonblock", "--conflict-exit-code", str(OVERLAP), str(queue.lock)]
    consumer = [str(CONSUMER), str(tmp_path / "queue"), str(tmp_path / "handler")]
    command = ["leader", "run", "--service", "queue", "--", *witness, *consumer]
    settings = {"HANDLER_LOG": str(tmp_path / "handler.log"), "PAUSE": "0.05"}
    agents.settle()
    with ExitStack() as stack:
        runs = [stack.enter_context(started(node, command, settings, said)) for node in agents.nodes.values()]
        yield queue
        assert [run.poll() for run in runs] == [None, None], said.read_text()
        assert f"exited with {OVERLAP}" not in said.read_text()


def test_single_consumer_follows_leader_without_overlap(queue: Queue) -> None:
    """After a hand-over and a SIGKILL of the agent, every file has been handled, in term order.

    A second consumer that overlapped the first would fail to get the lock, which `run` would report.
    """
    cluster = queue.cluster
    queue.wait_for_consumer()
    first = cluster.settle()
    assert queue.has_consumer()

    files = [queue.put() for _ in range(20)]
    assert first.run("step-down").code == 0
    queue.wait_for_consumer(other_than=first)

    second = cluster.settle()
    files += [queue.put() for _ in range(20)]
    second.kill()
    queue.wait_for_consumer(other_than=second)

    until(lambda: len(list((queue.directory / "queue/handled").iterdir())) == 43, "all files are handled")
    assert {words[2] for words in queue.handled()} >= set(files)
    terms = [int(words[1]) for words in queue.handled()]
    assert terms == sorted(terms)
    assert len(set(terms)) >= 3


def test_interrupted_file_is_retried_first_and_failed_file_is_set_aside(queue: Queue) -> None:
    """The stopped consumer's file precedes the waiting ones, and a failing file blocks no other."""
    handler = queue.directory / "handler"
    handler.write_text(f"{HANDLER}{HANG_AND_FAIL}")
    queue.wait_for_consumer()
    stuck, fails, last = queue.put(), queue.put(), queue.put()
    until(lambda: [words[2] for words in queue.handled()] == ["0000", stuck], "the handler hangs")
    assert queue.cluster.settle().run("step-down").code == 0
    until((queue.directory / "queue/handled" / last).exists, "the last file is handled")
    assert [words[2] for words in queue.handled()] == ["0000", stuck, stuck, fails, last]
    assert [file.name for file in (queue.directory / "queue/failed").iterdir()] == [fails]
