"""`on_gained` and `on_lost`: in order, never two at once, within their time, and waited for.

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
from leader.demo.local_servers import LocalRedisServers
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

pytestmark = pytest.mark.xdist_group("hooks")
ELECTION = "hooked"


class Diary:
    """What hooks wrote down, a line each: the event, the node, the term, the reason."""

    def __init__(self, directory: Path) -> None:
        self.file = directory / "diary"
        self.file.touch()

    def hook(self, before: str = "") -> str:
        """A command that writes a line, after something else."""
        return f'{before}echo "$LEADER_EVENT $LEADER_NODE $LEADER_TERM $LEADER_REASON" >>{self.file}'

    def lines(self) -> list[list[str]]:
        """The lines, in words."""
        return [line.split(maxsplit=3) for line in self.file.read_text().splitlines()]

    def events(self) -> list[str]:
        """The events with their nodes."""
        return [f"{words[0]} {words[1]}" for words in self.lines()]


@contextmanager
def hooked(
    quorum: LocalRedisServers,
    gained: list[str],
    lost: list[str],
    timeout: str = "5s",
    names: str = "ab",
    *,
    lease_s: float = LEASE_S,
) -> Iterator[Cluster]:
    """Nodes with these hooks, the first of which leads before the others start."""
    more = f'on_gained = {json.dumps(gained)}\non_lost = {json.dumps(lost)}\nhook_timeout = "{timeout}"'
    settings = Settings(quorum.urls, f"{lease_s:g}s", elections={ELECTION: 100}, more=more)
    with short_directory() as directory:
        cluster = Cluster(directory, settings, names)
        try:
            for node in cluster.nodes.values():
                node.start()
                until(lambda: cluster.leader(ELECTION), "one leads")
            yield cluster
        finally:
            cluster.__exit__()


@pytest.fixture
def diary(tmp_path: Path) -> Diary:
    """An empty one."""
    return Diary(tmp_path)


def other_leads(cluster: Cluster, leader: Node) -> Node:
    """The next leader, as soon as there is one."""
    return cluster.wait_for_leader(ELECTION, other_than=leader)


def test_a_hand_over_runs_on_lost_here_before_on_gained_there(
    quorum: LocalRedisServers, diary: Diary
) -> None:
    """The release waits for `on_lost`, and the agent for its end; each hook knows term and reason."""
    with hooked(quorum, [diary.hook()], [diary.hook("sleep 0.3; ")]) as cluster:
        until(lambda: diary.events() == ["gained a"], "on_gained has run")
        first = cluster.nodes["a"]
        term = term_of(first, ELECTION)
        assert first.stop() == 0
        other_leads(cluster, first)
        until(lambda: len(diary.lines()) == 3, "all hooks have run")
        assert diary.events() == ["gained a", "lost a", "gained b"]
    assert [int(words[2]) for words in diary.lines()[:2]] == [term, term]
    assert diary.lines()[1][3] == "this node's agent is stopping"


def test_hooks_of_one_election_run_one_after_the_other(quorum: LocalRedisServers, diary: Diary) -> None:
    """All of a list, in its order; `on_lost` begins when a slow `on_gained` has ended."""
    gained = ["echo one >>{0}", "sleep 0.5; echo two >>{0}", "echo three >>{0}"]
    with hooked(
        quorum, [line.format(diary.file) for line in gained], [f"echo lost >>{diary.file}"]
    ) as cluster:
        assert cluster.nodes["a"].stop() == 0
    assert diary.file.read_text().split()[:4] == ["one", "two", "three", "lost"]


def test_a_hook_that_hangs_is_ended_in_time_and_delays_no_renewal(
    quorum: LocalRedisServers, diary: Diary
) -> None:
    """What ignores SIGTERM too; the leadership goes on meanwhile, and the log says which hook it was."""
    hang = f"trap '' TERM; echo $$ >>{diary.file}; while :; do sleep 0.1; done"
    with hooked(quorum, [hang], [], timeout="1s", names="a") as cluster:
        node = cluster.nodes["a"]
        always(lambda: node.leads(ELECTION), "it leads", 1.5 * LEASE_S)
        until(lambda: "it ran longer than hook_timeout" in node.log(), "the log says so")
        (pid,) = diary.file.read_text().split()
        until(lambda: not Path(f"/proc/{pid}").exists(), "it is gone")
        assert node.leads(ELECTION)


def test_a_hanging_on_lost_delays_a_hand_over_by_its_time_at_most() -> None:
    """Then it is ended, and the lease is released."""
    lease_s = 5
    with quorum_of(3) as quorum, hooked(quorum, [], ["sleep 1000"], "500ms", lease_s=lease_s) as cluster:
        first = cluster.nodes["a"]
        asked_at = now_ns()
        first.signal(signal.SIGTERM)
        other_leads(cluster, first)
        took_s = (now_ns() - asked_at) / NS_PER_S
        assert first.wait() == 0
    assert 0.4 < took_s < lease_s * 2 / 3, "an unreleased lease would last at least this long"


def test_a_leadership_that_goes_on_after_a_restart_runs_no_hook(
    quorum: LocalRedisServers, diary: Diary
) -> None:
    """A reload, and an agent that was killed and resumes: nothing was gained or lost."""
    with hooked(quorum, [diary.hook()], [diary.hook()], names="a") as cluster:
        node = cluster.nodes["a"]
        term = term_of(node, ELECTION)
        node.signal(signal.SIGHUP)
        until(lambda: node.log().count("agent starts") == 2, "it has taken its own place")
        until(lambda: node.leads(ELECTION), "it leads again")
        node.kill()
        node.start()
        until(lambda: node.leads(ELECTION), "it leads again")
        assert term_of(node, ELECTION) == term
        assert diary.events() == ["gained a"]


def test_a_leadership_that_a_restart_cannot_resume_was_lost(quorum: LocalRedisServers, diary: Diary) -> None:
    """What `on_gained` set up has to be taken down, although the process that led is gone."""
    with hooked(quorum, [diary.hook()], [diary.hook()]) as cluster:
        until(lambda: diary.events() == ["gained a"], "on_gained has run")
        first = cluster.nodes["a"]
        first.kill()
        other_leads(cluster, first)
        first.start()
        until(lambda: len(diary.lines()) == 3, "on_lost has run")
        assert diary.events() == ["gained a", "gained b", "lost a"]
        assert diary.lines()[2][3] == "it could not be resumed after a restart"


def test_a_hook_that_fails_is_logged_and_harms_nothing(quorum: LocalRedisServers) -> None:
    """One line with what it ended with."""
    with hooked(quorum, ["exit 7", "no-such-command-at-all"], [], names="a") as cluster:
        node = cluster.nodes["a"]
        until(lambda: "the hook exit 7 exited with 7" in node.log(), "the log says so")
        until(lambda: "the hook no-such-command-at-all exited with 127" in node.log(), "and of the next one")
        assert node.leads(ELECTION)


def test_a_hook_gets_letters_that_the_agents_locale_lacks(quorum: LocalRedisServers, diary: Diary) -> None:
    """In its own text and in the reason: as UTF-8, and the agent goes on."""
    more = f"on_lost = [{json.dumps(diary.hook('echo Tschüß; '))}]"
    with standalone_node(Settings(quorum.urls, elections={"letters": 100}, more=more)) as node:
        node.environment = {"LC_ALL": "C", "PYTHONUTF8": "0"}
        node.start()
        until(lambda: node.leads("letters"), "it leads")
        node.client().pause("Kühlung fällt aus")
        until(lambda: node.answers() and diary.lines(), "on_lost has run")
        assert diary.lines()[0][3].endswith(": Kühlung fällt aus")
        assert node.stop() == 0


def test_a_reload_during_a_hand_over_does_not_take_it_back(quorum: LocalRedisServers, diary: Diary) -> None:
    """`on_lost` has begun, so the next leadership is a new one, whose `on_gained` runs."""
    reload = f'kill -HUP "$(cat {diary.file}.pid)"; '
    with hooked(quorum, [diary.hook()], [diary.hook(reload)], names="a") as cluster:
        node = cluster.nodes["a"]
        Path(f"{diary.file}.pid").write_text(str(node.pid))
        until(lambda: diary.events() == ["gained a"], "on_gained has run")
        node.run("step-down", ELECTION, "--force")
        until(lambda: len(diary.lines()) == 3, "it leads anew")
        until(lambda: node.log().count("agent starts") == 2, "it was reloaded once")
        assert diary.events() == ["gained a", "lost a", "gained a"]
    assert int(diary.lines()[2][2]) > int(diary.lines()[0][2])


def test_a_reload_that_waits_for_a_hook_holds_up_no_tick(quorum: LocalRedisServers, tmp_path: Path) -> None:
    """The node leads meanwhile, so nobody else could start it."""
    begun, goes_on = tmp_path / "begun", tmp_path / "goes-on"
    gained = f"touch {begun}; while [ ! -e {goes_on} ]; do sleep 0.05; done"
    with hooked(quorum, [gained], [], timeout="1m", names="a") as cluster:
        node = cluster.nodes["a"]
        until(begun.exists, "on_gained runs")
        notes = node.log().count("are all on this machine")
        node.signal(signal.SIGHUP)
        until(lambda: node.log().count("are all on this machine") > notes, "the file is read again")
        ended = node.run("once", "report", "--election", ELECTION, "--wait", "2s", "--", "echo", "done")
        goes_on.touch()
        assert (ended.code, ended.output) == (0, "done\n"), ended.complaint
        assert "agent re-executes" not in node.log().partition("a scheduled run was claimed")[0]


def test_a_second_signal_ends_an_agent_whose_reload_waits_for_a_hook(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """At once, as at any other time."""
    begun = tmp_path / "begun"
    gained = f"touch {begun}; while [ -e {begun} ]; do sleep 0.05; done"
    with hooked(quorum, [gained], [], timeout="1h", names="a") as cluster, ExitStack() as stack:
        node = cluster.nodes["a"]
        until(begun.exists, "on_gained runs")
        stack.callback(begun.unlink)
        notes = node.log().count("are all on this machine")
        node.signal(signal.SIGHUP)
        until(lambda: node.log().count("are all on this machine") > notes, "the file is read again")
        node.signal(signal.SIGTERM)
        node.signal(signal.SIGINT)
        assert node.wait() in {128 + signal.SIGTERM, 128 + signal.SIGINT}


def test_a_restart_during_a_hand_over_does_not_take_it_back(quorum: LocalRedisServers, diary: Diary) -> None:
    """`on_lost` has begun when the agent is killed: what it took down is set up again by `on_gained`."""
    kill = f'kill -KILL "$(cat {diary.file}.pid)"; '
    with hooked(quorum, [diary.hook()], [diary.hook(kill)], names="a") as cluster:
        node = cluster.nodes["a"]
        Path(f"{diary.file}.pid").write_text(str(node.pid))
        until(lambda: diary.events() == ["gained a"], "on_gained has run")
        node.run("step-down", ELECTION, "--force")
        until(lambda: diary.events() == ["gained a", "lost a"], "on_lost has run")
        node.wait()
        node.start()
        until(lambda: len(diary.lines()) == 3, "it leads anew")
        assert diary.events() == ["gained a", "lost a", "gained a"]
    assert int(diary.lines()[2][2]) > int(diary.lines()[0][2])


def test_an_election_that_is_taken_out_of_the_file_is_handed_over(
    quorum: LocalRedisServers, diary: Diary
) -> None:
    """By a reload: `on_lost` runs, deaf to no signal, and then every instance may give the lease away."""
    tell_mask = f"grep SigBlk /proc/self/status >{diary.file}.mask; "
    with hooked(quorum, [diary.hook()], [diary.hook(tell_mask)], names="a") as cluster:
        node = cluster.nodes["a"]
        until(lambda: diary.events() == ["gained a"], "on_gained has run")
        until(
            lambda: all(record_of(quorum, i, ELECTION).get("state") == "held" for i in range(3)),
            "all servers vote for it",
        )
        node.configure(replace(cluster.settings, elections={"other": 100}, more=""))
        node.reload()
        assert diary.events() == ["gained a", "lost a"]
        until(
            lambda: {record_of(quorum, index, ELECTION)["state"] for index in range(3)} == {"released"},
            "all servers have the release",
        )
    assert int(Path(f"{diary.file}.mask").read_text().split()[1], 16) == 0
