"""`on_gained` and `on_lost` run in order, one at a time, with a timeout, and are awaited.

Source: keepalived#996, #568: hooks fired unordered and unbounded, and were not waited for at the stop.
"""

import json
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from tests.support.agents import (
    LEASE_S,
    Cluster,
    Node,
    Settings,
    quorum_of,
    record_of,
    short_directory,
    term_of,
)
from tests.support.lone import standalone_node
from tests.support.polling import NS_PER_S, always, until
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("hooks")]
ELECTION = "hooked"


class HookLog:
    """A file to which each hook appends its event, node, term and reason."""

    def __init__(self, directory: Path) -> None:
        self.file = directory / "hooks.log"
        self.file.touch()

    def hook(self, before: str = "") -> str:
        """Return a command that runs `before`, and then appends a line."""
        return f'{before}echo "$LEADER_EVENT $LEADER_NODE $LEADER_TERM $LEADER_REASON" >>{self.file}'

    def lines(self) -> list[list[str]]:
        """Return the fields of each line."""
        return [line.split(maxsplit=3) for line in self.file.read_text().splitlines()]

    def events(self) -> list[str]:
        """Return the event and node of each line."""
        return [f"{words[0]} {words[1]}" for words in self.lines()]


@contextmanager
def cluster_with_hooks(
    quorum: RedisServers,
    gained: list[str],
    lost: list[str],
    timeout: str = "30s",
    names: str = "ab",
    *,
    lease_s: float = LEASE_S,
) -> Iterator[Cluster]:
    """Run nodes with these hooks. The first leads before the others start."""
    more = f'on_gained = {json.dumps(gained)}\non_lost = {json.dumps(lost)}\nhook_timeout = "{timeout}"'
    settings = Settings(quorum.urls, f"{lease_s:g}s", elections={ELECTION: 100}, more=more)
    with short_directory() as directory:
        cluster = Cluster(directory, settings, names)
        try:
            for node in cluster.nodes.values():
                node.start()
                until(lambda: cluster.leader(ELECTION), "a node leads")
            yield cluster
        finally:
            cluster.__exit__()


@pytest.fixture
def hook_log(tmp_path: Path) -> HookLog:
    """Provide an empty hook log."""
    return HookLog(tmp_path)


def wait_for_successor(cluster: Cluster, leader: Node) -> Node:
    """Wait for another node to lead, and return it."""
    return cluster.wait_for_leader(ELECTION, other_than=leader)


def request_reload(node: Node) -> None:
    """Send the first SIGHUP, and wait until the agent has read its configuration again."""
    note = "are all on this machine"  # logged at each reading
    node.wait_for_log(note)
    node.signal(signal.SIGHUP)
    until(lambda: node.log().count(note) == 2, "the configuration is read again")


def test_handover_runs_on_lost_before_the_successors_on_gained(
    quorum: RedisServers, hook_log: HookLog
) -> None:
    """The release and the agent's exit wait for `on_lost`. Hooks get the term and the reason."""
    with cluster_with_hooks(quorum, [hook_log.hook()], [hook_log.hook("sleep 0.3; ")]) as cluster:
        until(lambda: hook_log.events() == ["gained a"], "on_gained has run")
        first = cluster.nodes["a"]
        term = term_of(first, ELECTION)
        assert first.stop() == 0
        wait_for_successor(cluster, first)
        until(lambda: len(hook_log.lines()) == 3, "all hooks have run")
        assert hook_log.events() == ["gained a", "lost a", "gained b"]
    assert [int(words[2]) for words in hook_log.lines()[:2]] == [term, term]
    assert hook_log.lines()[1][3] == "this node's agent is stopping"


def test_hooks_of_one_election_run_sequentially(quorum: RedisServers, hook_log: HookLog) -> None:
    """They run in list order, and `on_lost` waits for a slow `on_gained`."""
    gained = ["echo one >>{0}", "sleep 0.5; echo two >>{0}", "echo three >>{0}"]
    with cluster_with_hooks(
        quorum, [line.format(hook_log.file) for line in gained], [f"echo lost >>{hook_log.file}"], names="a"
    ) as cluster:
        until(hook_log.lines, "the first hook has run")
        assert cluster.nodes["a"].stop() == 0
    assert hook_log.file.read_text().split() == ["one", "two", "three", "lost"]


def test_hung_hook_is_killed_at_its_timeout_and_delays_no_renewal(
    quorum: RedisServers, hook_log: HookLog
) -> None:
    """The hook ignores SIGTERM. The timeout is logged."""
    hang = f"trap '' TERM; echo $$ >>{hook_log.file}; while :; do sleep 0.1; done"
    with cluster_with_hooks(quorum, [hang], [], timeout="1s", names="a") as cluster:
        node = cluster.nodes["a"]
        always(lambda: node.leads(ELECTION), "the node leads", 1.5 * LEASE_S)
        until(lambda: "it ran longer than hook_timeout" in node.log(), "the error is logged")
        (pid,) = hook_log.file.read_text().split()
        until(lambda: not Path(f"/proc/{pid}").exists(), "the hook has exited")
        assert node.leads(ELECTION)


def test_hung_on_lost_delays_handover_only_until_its_timeout() -> None:
    """The hook is then killed, and the lease is released."""
    lease_s = 5
    with (
        quorum_of(3) as quorum,
        cluster_with_hooks(quorum, [], ["sleep 1000"], "500ms", lease_s=lease_s) as cluster,
    ):
        first = cluster.nodes["a"]
        asked_at = now_ns()
        first.signal(signal.SIGTERM)
        wait_for_successor(cluster, first)
        took_s = (now_ns() - asked_at) / NS_PER_S
        assert first.wait() == 0
    assert 0.4 < took_s < lease_s * 2 / 3, "an unreleased lease would last at least this long"


def test_hook_gets_non_ascii_text_as_utf8_in_the_c_locale(quorum: RedisServers, hook_log: HookLog) -> None:
    """This applies to the command and to the reason."""
    more = f"on_lost = [{json.dumps(hook_log.hook('echo Tschüß; '))}]"
    with standalone_node(Settings(quorum.urls, elections={"letters": 100}, more=more)) as node:
        node.environment = {"LC_ALL": "C", "PYTHONUTF8": "0"}
        node.start()
        until(lambda: node.leads("letters"), "the node leads")
        node.client().pause("Kühlung fällt aus")
        until(lambda: node.answers() and hook_log.lines(), "on_lost has run")
        assert hook_log.lines()[0][3].endswith(": Kühlung fällt aus")
        assert node.stop() == 0


def test_reload_during_on_lost_does_not_resume_the_old_term(quorum: RedisServers, hook_log: HookLog) -> None:
    """The next leadership is a new one, so `on_gained` runs again."""
    reload = f'kill -HUP "$(cat {hook_log.file}.pid)"; '
    with cluster_with_hooks(quorum, [hook_log.hook()], [hook_log.hook(reload)], names="a") as cluster:
        node = cluster.nodes["a"]
        Path(f"{hook_log.file}.pid").write_text(str(node.pid))
        until(lambda: hook_log.events() == ["gained a"], "on_gained has run")
        node.run("step-down", ELECTION, "--force")
        until(lambda: len(hook_log.lines()) == 3, "the node leads in a new term")
        until(lambda: node.log().count("agent starts") == 2, "the agent has reloaded once")
        assert hook_log.events() == ["gained a", "lost a", "gained a"]
    assert int(hook_log.lines()[2][2]) > int(hook_log.lines()[0][2])


def test_jobs_start_while_a_reload_waits_for_a_hook(quorum: RedisServers, tmp_path: Path) -> None:
    """The node still leads, so no other node could start them."""
    begun, goes_on = tmp_path / "begun", tmp_path / "goes-on"
    gained = f"touch {begun}; while [ ! -e {goes_on} ]; do sleep 0.05; done"
    with cluster_with_hooks(quorum, [gained], [], timeout="1m", names="a") as cluster:
        node = cluster.nodes["a"]
        until(begun.exists, "on_gained runs")
        request_reload(node)
        ended = node.run("once", "report", "--election", ELECTION, "--wait", "20s", "--", "echo", "done")
        goes_on.touch()
        assert (ended.code, ended.output) == (0, "done\n"), ended.stderr
        assert "agent re-executes" not in node.log().partition("a scheduled run was claimed")[0]


def test_second_signal_ends_agent_while_reload_waits_for_a_hook(quorum: RedisServers, tmp_path: Path) -> None:
    """It exits immediately, as at any other time."""
    begun = tmp_path / "begun"
    gained = f"touch {begun}; while [ -e {begun} ]; do sleep 0.05; done"
    with cluster_with_hooks(quorum, [gained], [], timeout="1h", names="a") as cluster, ExitStack() as stack:
        node = cluster.nodes["a"]
        until(begun.exists, "on_gained runs")
        stack.callback(begun.unlink)
        request_reload(node)
        node.signal(signal.SIGTERM)
        node.signal(signal.SIGINT)
        assert node.wait() in {128 + signal.SIGTERM, 128 + signal.SIGINT}


def test_crash_during_on_lost_does_not_resume_the_old_term(quorum: RedisServers, hook_log: HookLog) -> None:
    """`on_gained` runs again, to restore what `on_lost` has undone."""
    # The line is written first, because the hook may die with the agent.
    lost = f'{hook_log.hook()}; kill -KILL "$(cat {hook_log.file}.pid)"'
    with cluster_with_hooks(quorum, [hook_log.hook()], [lost], names="a") as cluster:
        node = cluster.nodes["a"]
        Path(f"{hook_log.file}.pid").write_text(str(node.pid))
        until(lambda: hook_log.events() == ["gained a"], "on_gained has run")
        node.run("step-down", ELECTION, "--force")
        until(lambda: hook_log.events() == ["gained a", "lost a"], "on_lost has run")
        node.wait()
        node.start()
        until(lambda: len(hook_log.lines()) == 3, "the node leads in a new term")
        assert hook_log.events() == ["gained a", "lost a", "gained a"]
    assert int(hook_log.lines()[2][2]) > int(hook_log.lines()[0][2])


def test_election_removed_by_reload_runs_on_lost_and_is_released(
    quorum: RedisServers, hook_log: HookLog
) -> None:
    """The hook runs with no signal blocked."""
    save_mask = f"grep SigBlk /proc/self/status >{hook_log.file}.mask; "
    with cluster_with_hooks(quorum, [hook_log.hook()], [hook_log.hook(save_mask)], names="a") as cluster:
        node = cluster.nodes["a"]
        until(lambda: hook_log.events() == ["gained a"], "on_gained has run")
        term = term_of(node, ELECTION)

        def all_records_are(state: str) -> bool:
            # A server can still hold the lease of an earlier test's agent. Only the holder tells them apart,
            # since every request raises the record's own term.
            records = [record_of(quorum, index, ELECTION) for index in range(3)]
            return all(one["state"] == state and one["holder"].endswith(f":{term}") for one in records)

        until(lambda: all_records_are("held"), "all servers vote for it")
        node.configure(replace(cluster.settings, elections={"other": 100}, more=""))
        node.reload()
        assert hook_log.events() == ["gained a", "lost a"]
        until(lambda: all_records_are("released"), "all servers have the release")
    assert int(Path(f"{hook_log.file}.mask").read_text().split()[1], 16) == 0
