"""The commands that cron calls report a shortage of processes or file descriptors as a temporary error."""

import grp
import sys
from collections.abc import Iterator

import pytest

from tests.support.agents import Node, ProcessResult, Settings, quorum_of
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.processes import run

pytestmark = pytest.mark.stage("timing")

UNKNOWN, TRY_LATER = 3, 75
COMMANDS = {
    "is-leader": (["is-leader"], UNKNOWN),
    "run": (["run", "--timeout", "1s", "--", "true"], TRY_LATER),
    "once": (["once", "JOB", "--gap", "10s", "--wait", "0s", "--", "true"], TRY_LATER),
    "fence": (["fence", "FILE", "--term", "1", "--", "true"], TRY_LATER),
}
each_command = pytest.mark.parametrize("name", COMMANDS)

LIMITED = """
import os, resource, sys
import leader.__main__, leader.fastpath, leader.guards.fence, leader.guards.once, leader.guards.run
os.setgroups([{group}]); os.setgid(65534); os.setuid(65534)
resource.setrlimit(resource.{limit}, ({value}, {value}))
sys.argv = ["leader", *{words}]
leader.__main__.main()
"""
"""Runs a command as an ordinary user, to whom limits apply, and sets the limit after the imports."""


@pytest.fixture(scope="module")
def leader() -> Iterator[Node]:
    """Run a leader that lets an ordinary user claim runs."""
    more = '[api]\ngroup = "games"'
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls, lease="10s", more=more)) as node:
        node.start()
        until(node.leads, "the node leads")
        for directory in (node.directory, node.directory.parent):
            directory.chmod(0o755)
        (node.directory / "terms").mkdir(mode=0o777)
        (node.directory / "terms").chmod(0o777)
        yield node


def run_with_limit(node: Node, name: str, limit: str, value: int) -> ProcessResult:
    """Run a command under a resource limit."""
    names = {"JOB": f"job-{limit}-{value}", "FILE": f"{node.directory}/terms/{limit}-{value}"}
    group = grp.getgrnam("games").gr_gid
    words = [names.get(word, word) for word in COMMANDS[name][0]]
    script = LIMITED.format(group=group, limit=limit, value=value, words=words)
    return run([sys.executable, "-c", script], node.base_environment())


@pytest.mark.needs("root")
@each_command
def test_file_descriptor_shortage_gives_one_line_error(leader: Node, name: str) -> None:
    """At no limit is there a traceback or a misleading exit code. With enough descriptors, it succeeds."""
    said = [
        run_with_limit(leader, name, "RLIMIT_NOFILE", most) for most in (3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 40)
    ]
    for ended in said[:-1]:
        assert ended == ProcessResult(0, "") or reports_shortage(ended, name), ended
    assert reports_shortage(said[0], name), said[0]
    assert said[-1] == ProcessResult(0, "")


@pytest.mark.needs("root")
@pytest.mark.parametrize("name", ["run", "once", "fence"])
def test_process_shortage_exits_75_without_starting_command(leader: Node, name: str) -> None:
    """75 tells the caller to retry later."""
    assert reports_shortage(run_with_limit(leader, name, "RLIMIT_NPROC", 0), name)


def reports_shortage(ended: ProcessResult, name: str) -> bool:
    """Return whether the result is a one-line error about the shortage, with the right exit code."""
    return (
        (ended.code, ended.output) == (COMMANDS[name][1], "")
        and ended.stderr.startswith(f"leader {name}: ")
        and "open file is left here" in ended.stderr
        and ended.stderr.count("\n") == 1
    )
