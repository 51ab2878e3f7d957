"""Where no process or open file is left, the commands that cron calls say so, and to try again later."""

import grp
import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.support.agents import Node, ProcessResult, Settings, quorum_of
from tests.support.lone import standalone_node
from tests.support.polling import WAIT_TIMEOUT_S, until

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
import leader.__main__, leader.fastpath, leader.jobs.fence, leader.jobs.once, leader.jobs.run
os.setgroups([{group}]); os.setgid(65534); os.setuid(65534)
resource.setrlimit(resource.{limit}, ({value}, {value}))
sys.argv = ["leader", *{words}]
leader.__main__.main()
"""
"""A command of an ordinary user, whom limits bind, from the moment at which its program is loaded."""


@pytest.fixture(scope="module")
def leader() -> Iterator[Node]:
    """A node that leads, and lets an ordinary user claim ticks."""
    more = '[api]\ngroup = "games"'
    with quorum_of(3) as quorum, standalone_node(Settings(quorum.urls, lease="10s", more=more)) as node:
        node.start()
        until(node.leads, "it leads")
        for directory in (node.directory, node.directory.parent):
            directory.chmod(0o755)
        (node.directory / "terms").mkdir(mode=0o777)
        (node.directory / "terms").chmod(0o777)
        yield node


def limited(node: Node, name: str, limit: str, value: int) -> ProcessResult:
    """What becomes of a command under a limit of the system."""
    names = {"JOB": f"job-{limit}-{value}", "FILE": f"{node.directory}/terms/{limit}-{value}"}
    group = grp.getgrnam("games").gr_gid
    words = [names.get(word, word) for word in COMMANDS[name][0]]
    done = subprocess.run(
        [sys.executable, "-c", LIMITED.format(group=group, limit=limit, value=value, words=words)],
        env=node.places(),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT_S,
        check=False,
    )
    return ProcessResult(done.returncode, done.stdout, done.stderr)


@pytest.mark.needs("root")
@each_command
def test_without_open_files_a_command_says_so_and_when_there_are_enough_it_works(
    leader: Node, name: str
) -> None:
    """However far it gets before they run out: never a traceback, nor a code that means something else."""
    said = [limited(leader, name, "RLIMIT_NOFILE", most) for most in (3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 40)]
    for ended in said[:-1]:
        assert ended == ProcessResult(0, "") or is_told(ended, name), ended
    assert is_told(said[0], name), said[0]
    assert said[-1] == ProcessResult(0, "")


@pytest.mark.needs("root")
@pytest.mark.parametrize("name", ["run", "once", pytest.param("fence", marks=pytest.mark.needs("pidfd"))])
def test_without_processes_a_command_is_not_started(leader: Node, name: str) -> None:
    """75, which is worth another try."""
    assert is_told(limited(leader, name, "RLIMIT_NPROC", 0), name)


def is_told(ended: ProcessResult, name: str) -> bool:
    """Whether that is one sentence with the remedy, and the code for it."""
    return (
        (ended.code, ended.output) == (COMMANDS[name][1], "")
        and ended.complaint.startswith(f"leader {name}: ")
        and "open file is left here" in ended.complaint
        and ended.complaint.count("\n") == 1
    )
