"""With full, corrupt or read-only directories, the agent stays safe and keeps its leaderships."""

import signal
import sys
from pathlib import Path

import pytest

from tests.support.agents import LEASE_S, Node, Settings
from tests.support.lone import only_error_line, standalone_node
from tests.support.polling import always, until
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("bad-disk")]
BAD_CONFIGURATION, TEMPORARY_FAILURE = 78, 75


ON_A_BAD_DISK = """
import errno, os, sys, threading
directory = sys.argv.pop(1)
def spoiled(real):
    def sync(descriptor):
        if os.path.exists(directory + "/full"):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        if os.path.exists(directory + "/hung"):
            threading.Event().wait()
        real(descriptor)
    return sync
os.fsync, os.fdatasync = spoiled(os.fsync), spoiled(os.fdatasync)
from leader.__main__ import main
main()
"""


def enable_disk_faults(monkeypatch: pytest.MonkeyPatch, node: Node) -> None:
    """Make the agent's fsync fail or hang while the marker file of `inject_disk_fault` exists."""
    start = [sys.executable, "-c", ON_A_BAD_DISK, str(node.directory)]
    monkeypatch.setattr(node, "command", lambda *words: [*start, *words])


def inject_disk_fault(node: Node, how: str) -> Path:
    """Make the disk "full" or "hung", and return the marker file whose removal ends the fault."""
    obstacle = node.directory / how
    obstacle.touch()
    return obstacle


def test_full_disk_prevents_election_until_space_is_freed(
    shared_tcp: RedisServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A term is claimed only once it is on disk (R9). The error is logged once."""
    settings = Settings(shared_tcp.urls, elections={"full": 100})
    with standalone_node(settings) as node:
        enable_disk_faults(monkeypatch, node)
        obstacle = inject_disk_fault(node, "full")
        node.start()
        until(lambda: "terms.json cannot be written" in node.log(), "the error is logged")
        always(lambda: not node.leads("full"), "the node does not lead", LEASE_S)
        assert node.run("is-leader", "full").code == 1
        told = [line for line in node.log().splitlines() if "cannot be written" in line]
        assert len(told) == 1
        assert "No space left on device" in told[0]
        assert "free up space" in told[0]
        assert node.run("health", "--ready").output == "not ready: the state directory cannot be written\n"
        assert "the state directory cannot be written" in node.run("health").output
        until(lambda: "unfit" in node.run("status").output, "the status does not call the node ready")
        obstacle.unlink()
        until(lambda: node.leads("full"), "the node leads")


def test_hung_disk_prevents_election_but_not_api_reload_or_stop(
    shared_tcp: RedisServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The write of the term never returns."""
    with standalone_node(Settings(shared_tcp.urls, elections={"hung": 100})) as node:
        enable_disk_faults(monkeypatch, node)
        inject_disk_fault(node, "hung")
        node.start()
        until(
            lambda: "the state directory cannot be written" in node.reason("hung"),
            "the status shows the problem",
        )
        assert node.run("is-leader", "hung").code == 1
        node.signal(signal.SIGHUP)
        until(lambda: node.log().count("agent starts") == 2, "the agent reloads")
        until(node.answers, "the agent responds")
        assert node.stop() == 0


def test_corrupt_terms_file_exits_78_and_is_not_overwritten(shared_tcp: RedisServers) -> None:
    """The agent does not guess the highest terms, and the error names a remedy."""
    with standalone_node(Settings(shared_tcp.urls)) as node:
        for text in ("{", "[]", '{"test": {"default": "many"}}', '{"test": 3}', '{"test": {"default": -1}}'):
            node.state.mkdir(exist_ok=True)
            (node.state / "terms.json").write_text(text)
            ended = node.run_agent()
            assert ended.code == BAD_CONFIGURATION, text
            assert "restore it from a backup" in only_error_line(ended)
            assert (node.state / "terms.json").read_text() == text


@pytest.mark.needs("root", "unshare", "mount")
def test_read_only_state_directory_exits_75_with_one_error_line(shared_tcp: RedisServers) -> None:
    """The agent cannot lock the directory, so it does not start."""
    with standalone_node(Settings(shared_tcp.urls)) as node:
        node.state.mkdir()
        script = 'mount --bind "$1" "$1" && mount -o remount,ro,bind "$1" && shift && exec "$@"'
        node.command_prefix = ("unshare", "-m", "sh", "-c", script, "sh", str(node.state))
        ended = node.run_agent()
    assert ended.code == TEMPORARY_FAILURE
    sentence = only_error_line(ended)
    assert "Read-only file system" in sentence
    assert str(node.state) in sentence


@pytest.mark.needs("root", "unshare", "mount")
def test_full_state_file_system_is_logged_and_prevents_election(shared_tcp: RedisServers) -> None:
    """A real file system is full. The agent runs and responds."""
    with standalone_node(Settings(shared_tcp.urls, elections={"tiny": 100})) as node:
        node.state.mkdir()
        script = (
            'mount -t tmpfs -o size=16k,mode=755 tmpfs "$1" && touch "$1/lock" && '
            '{ dd if=/dev/zero of="$1/filler" bs=4k count=99 2>/dev/null; shift; exec "$@"; }'
        )
        node.command_prefix = ("unshare", "-m", "sh", "-c", script, "sh", str(node.state))
        node.start()
        node.command_prefix = ()
        until(lambda: "No space left on device" in node.log(), "the error is logged")
        assert node.run("is-leader", "tiny").code == 1
        assert node.stop() == 0


def test_unwritable_holders_file_does_not_end_the_leadership(shared_tcp: RedisServers) -> None:
    """It only prevents resuming after a restart."""
    with standalone_node(Settings(shared_tcp.urls, elections={"runtime": 100})) as node:
        (node.directory / "holders.new").mkdir()
        node.start()
        until(lambda: node.leads("runtime"), "the node leads")
        node.wait_for_log("the holders file cannot be written")
        always(lambda: node.leads("runtime"), "the node leads", LEASE_S)
