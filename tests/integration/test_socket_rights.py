"""The socket's mode and group, and peer credentials, decide who may read and who may write."""

import grp
import os
import signal
import stat
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.e2e.timeouts import LONG_TIMEOUT
from tests.integration.long_leases import long_lease_cluster
from tests.integration.other_users import run_as_nobody
from tests.support.agents import Node, ProcessResult, Settings
from tests.support.polling import until
from tests.support.ports import fetch, free_port

pytestmark = [pytest.mark.needs("root", "setpriv"), pytest.mark.xdist_group("socket-rights")]

GROUP = grp.getgrgid(1)
"""The agent's API group: one that exists on every system and has no other members."""


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    """Run a leader whose API group does not include the user nobody."""
    with long_lease_cluster("a", more=f'[api]\ngroup = "{GROUP.gr_name}"') as cluster:
        cluster.directory.chmod(0o755)
        yield cluster.wait_for_leader()


def reload(node: Node, settings: Settings) -> None:
    """Reload the agent with these settings, and wait until it leads."""
    node.configure(settings)
    node.reload()
    until(node.leads, "the node leads again")


def test_any_user_may_read_and_only_the_group_may_write(node: Node) -> None:
    """This is the default mode. A refusal is one line with a remedy."""
    assert socket_permissions(node) == (0o666, 0, GROUP.gr_gid)
    assert run_as_nobody(node, "is-leader", *LONG_TIMEOUT) == ProcessResult(0, "")
    for command in ("status", "history"):
        ended = run_as_nobody(node, command, *LONG_TIMEOUT)
        assert (ended.code, ended.stderr) == (0, ""), command
    for words in ("pause", "step-down", "once report -- /bin/true"):
        ended = run_as_nobody(node, *words.split())
        assert ended.code != 0
        assert ended.stderr.count("\n") == 1, ended.stderr
        assert f"put it in the group {GROUP.gr_name}: usermod -aG {GROUP.gr_name} nobody" in ended.stderr
    assert node.leads()
    assert run_as_nobody(node, "pause", "--reason", "test", groups=GROUP.gr_name).code == 0
    assert run_as_nobody(node, "resume", groups=GROUP.gr_name).code == 0
    until(node.leads, "the node leads again")


def test_socket_mode_0660_restricts_reads_to_the_group(node: Node) -> None:
    """The mode applies from the next reload."""
    before = node.settings
    reload(node, replace(before, more=f'{before.more}\nsocket_mode = "0660"'))
    try:
        assert socket_permissions(node) == (0o660, 0, GROUP.gr_gid)
        ended = run_as_nobody(node, "is-leader")
        assert (ended.code, ended.output, ended.stderr.count("\n")) == (3, "", 1)
        assert "this user may not open" in ended.stderr
        assert "[api] socket_mode" in ended.stderr
        assert run_as_nobody(node, "is-leader", *LONG_TIMEOUT, groups=GROUP.gr_name).code == 0
    finally:
        reload(node, before)
    assert socket_permissions(node) == (0o666, 0, GROUP.gr_gid)


def test_writes_over_tcp_are_refused_even_for_root(node: Node) -> None:
    """TCP has no peer credentials."""
    before, port = node.settings, free_port()
    reload(node, replace(before, more=f'{before.more}\nlisten = "127.0.0.1:{port}"'))
    try:
        assert os.geteuid() == 0
        assert fetch(port, "/leader").status == 200
        for path in ("/v1/pause", "/v1/resume", "/v1/elections/default/step-down", "/v1/jobs/x/claim"):
            assert fetch(port, path, "POST", body=b"{}").status == 405
        assert node.status()["pause"] is None
        assert node.leads()
    finally:
        reload(node, before)


@pytest.mark.parametrize("mode", ["0666", "0660"])
def test_reload_logs_an_error_if_the_socket_was_deleted(node: Node, mode: str) -> None:
    """The agent keeps running, and is reachable again after a restart."""
    before, error = node.settings, f"the permissions of {node.socket} cannot be changed"
    log_start = len(node.log())
    reloads = node.log().count("agent re-executes")
    text = replace(before, more=f'{before.more}\nsocket_mode = "{mode}"').text(node.name)
    # A running agent would recreate the socket, so it is removed between the two processes.
    # The new process waits meanwhile, because its configuration file is a pipe.
    node.config.unlink()
    os.mkfifo(node.config)
    node.signal(signal.SIGHUP)
    node.config.write_text(text)
    until(lambda: node.log().count("agent re-executes") > reloads, "the old process has stopped")
    node.socket.unlink()
    node.config.write_text(text)
    node.config.unlink()
    until(lambda: "agent starts" in node.log()[log_start:].partition(error)[2], "it starts despite the error")
    node.stop()
    node.configure(before)
    node.start()
    until(node.leads, "the node leads again")


def socket_permissions(node: Node) -> tuple[int, int, int]:
    """Return the socket's mode, owner and group."""
    found = node.socket.lstat()
    return stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid
