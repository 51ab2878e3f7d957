"""Messages about jobs in trouble, from real agents to real receivers: one in the whole cluster, none lost."""

import json
import signal
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from leader.base.clock import now_ns
from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.mail import mail_server
from tests.support.polling import NS_PER_S, WAIT_TIMEOUT_S, always, until
from tests.support.receivers import Receiver, receiver, short_alert_delays
from tests.support.unix import UnixConnection

pytestmark = [pytest.mark.xdist_group("messages"), pytest.mark.needs("curl")]
POST_SUMMARY = 'curl -fsS -d "$LEADER_SUMMARY" {}'


@pytest.fixture
def quorum() -> Iterator[LocalRedisServers]:
    """Servers that know the jobs of no other test."""
    with quorum_of(3) as servers:
        yield servers


@pytest.fixture
def chat() -> Iterator[Receiver]:
    """A server that keeps what it is sent."""
    with receiver() as found:
        yield found


@contextmanager
def alerting_cluster(
    quorum: LocalRedisServers, commands: Sequence[str], names: str = "abc", minute_s: float = 1
) -> Iterator[tuple[Cluster, Node]]:
    """Agents of which each has these commands, and the one that leads."""
    settings = Settings(quorum.urls, more=f"[jobs]\non_trouble = {json.dumps(list(commands))}")
    with short_directory() as directory:
        cluster = Cluster(directory, settings, names, quorum)
        with short_alert_delays(cluster, minute_s) as leader:
            yield cluster, leader


def once(nodes: Sequence[Node], job: str, *command: str) -> set[int]:
    """Call a job on these nodes at the same time, as cron does; the exit codes."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        return {ended.code for ended in pool.map(lambda node: node.run("once", job, "--", *command), nodes)}


def test_one_message_in_the_whole_cluster_for_each_kind_of_receiver(
    quorum: LocalRedisServers, chat: Receiver, tmp_path: Path
) -> None:
    """When a job fails, and when it has recovered: by HTTP, by mail, and to a command."""
    file = tmp_path / "told"
    with ExitStack() as stack:
        box = stack.enter_context(mail_server())
        mail = (
            '{ echo "Subject: $LEADER_SUMMARY"; echo; echo "$LEADER_TEXT"; } | '
            f"curl -fsS smtp://{box.address} --mail-from leader@localhost --mail-rcpt root@localhost -T -"
        )
        commands = [POST_SUMMARY.format(chat.url), mail, f'echo "$LEADER_CLUSTER $LEADER_TEXT" >>{file}']
        cluster, leader = stack.enter_context(alerting_cluster(quorum, commands))
        nodes = list(cluster.nodes.values())
        assert once(nodes, "report", "sh", "-c", "exit 3") == {0, 3}
        until(lambda: chat.heard and box.letters() and file.exists(), "all are told")
        assert chat.heard[0].startswith(f"report failed on {leader.name} with exit code 3 at 20")
        assert box.letters()[0]["Subject"] == chat.heard[0]
        assert file.read_text().startswith(f"test report failed on {leader.name} with exit code 3")
        assert file.read_text().endswith("Z: leader job logs report\n")
        assert "WARNING - job report failed" in nodes[0].run("health").output

        assert leader.run("once", "report", "--gap", "1s", "--", "true").code == 0
        until(lambda: len(chat.heard) == 2, "they are told that it is well")
        assert chat.heard[1] == "report has recovered"
        always(lambda: len(chat.heard) == 2, "nothing more is told", 3)
        assert len(box.letters()) == len(file.read_text().splitlines()) == 2
        assert nodes[0].run("health").code == 0


def test_a_tick_that_nobody_started_is_told(quorum: LocalRedisServers, chat: Receiver) -> None:
    """Only a follower calls the job."""
    with alerting_cluster(quorum, [POST_SUMMARY.format(chat.url)], "ab") as (cluster, leader):
        (standby,) = cluster.others(leader)
        assert standby.run("once", "report", "--wait", "0s", "--", "true").code == 75
        until(lambda: chat.heard, "it is told")
        assert chat.heard[0].startswith("report was missed while ")


def test_a_node_that_dies_while_it_runs_a_job_is_told_by_the_next_leader(
    quorum: LocalRedisServers, chat: Receiver, tmp_path: Path
) -> None:
    """So is what the dead one had still to tell."""
    with alerting_cluster(quorum, [POST_SUMMARY.format(chat.url)], minute_s=3) as (cluster, leader):
        begun = tmp_path / "begun"
        running = leader.begin("once", "long", "--", "sh", "-c", f"touch {begun}; exec sleep 60")
        until(begun.exists, "it runs")
        assert once([leader], "report", "false") == {1}
        leader.kill()
        running.kill()
        assert chat.heard == []
        successor = cluster.wait_for_leader(other_than=leader)
        until(lambda: all(job in str(chat.heard) for job in ("long", "report")), "both are reported")
        assert successor.run("jobs", "long").output.count("interrupted") == 1


def fail(node: Node, job: str) -> None:
    """Claim a tick of a job, and say that it failed, as `leader once` does."""
    for what, body in (("claim", {"nonce": job}), ("end", {"nonce": job, "state": "failed", "code": 1})):
        connection = UnixConnection(str(node.socket), now_ns() + int(WAIT_TIMEOUT_S * NS_PER_S))
        connection.request("POST", f"/v1/jobs/{job}/{what}", json.dumps(body))
        assert connection.getresponse().status in {200, 202}
        connection.close()


def test_many_jobs_that_fail_within_a_minute_are_one_message(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """Each has its line, and the summary stays short."""
    told, text = tmp_path / "told", tmp_path / "text"
    command = f'echo "$LEADER_SUMMARY" >>{told}; echo "$LEADER_TEXT" >>{text}'
    with alerting_cluster(quorum, [command], "a", minute_s=15) as (_, leader):
        jobs = [f"job-{number:03}" for number in range(100)]
        with ThreadPoolExecutor(20) as pool:
            list(pool.map(lambda job: fail(leader, job), jobs))
        assert not told.exists(), "they all failed within a minute"
        until(told.exists, "it is told")
        always(lambda: len(told.read_text().splitlines()) == 1, "it is told once", 3)
    assert (
        told.read_text()
        == "jobs failing: job-000, job-001, job-002 and 97 more (start with: leader job logs job-000)\n"
    )
    assert [line.split()[0] for line in text.read_text().splitlines()] == jobs


def test_a_receiver_that_hangs_or_refuses_delays_nobody_and_loses_nothing(
    quorum: LocalRedisServers, chat: Receiver, tmp_path: Path
) -> None:
    """The node leads on, the other receiver is told, `leader health` says so; then all is told that came."""
    told, hangs = tmp_path / "told", tmp_path / "hangs"
    hangs.touch()
    hang = f'[ ! -e {hangs} ] || exec sleep 1000; echo "$LEADER_SUMMARY" >>{told}'
    chat.status = 500
    with alerting_cluster(quorum, [hang, POST_SUMMARY.format(chat.url)], "a") as (_, leader):
        assert once([leader], "first", "false") == {1}
        until(lambda: chat.refused, "both are tried")
        leader.tells("exited with 22: curl: (22) The requested URL returned error: 500")
        term = leader.leadership()
        assert "alerts cannot be delivered" in leader.run("health").output
        leader.tells("was killed: it ran longer than 2s")
        assert once([leader], "second", "false") == {1}
        hangs.unlink()
        chat.status = 200
        until(lambda: chat.heard and told.exists(), "both are told")
        assert chat.heard == ["jobs failing: first, second (start with: leader job logs first)"]
        assert told.read_text() == "jobs failing: first, second (start with: leader job logs first)\n"
        assert "cannot be delivered" not in leader.run("health").output
        now = leader.leadership()
        assert term is not None
        assert now is not None
        assert (now.leader, now.term) == (True, term.term)


def test_a_hand_over_does_not_wait_for_a_receiver_that_hangs(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """Nor does the agent's end, and the next leader tells."""
    told, begun = tmp_path / "told", tmp_path / "begun"
    hang = f'if [ "$LEADER_NODE" = {{}} ]; then touch {begun}; exec sleep 1000; fi; echo x >>{told}'
    with alerting_cluster(quorum, [hang.format("a"), hang.format("b")], "ab") as (cluster, leader):
        assert once([leader], "report", "false") == {1}
        until(begun.exists, "a command hangs")
        leader.signal(signal.SIGTERM)
        cluster.wait_for_leader(other_than=leader)
        assert leader.wait(5) == 0
        until(told.exists, "the next one tells")


def test_a_reload_does_not_wait_for_a_receiver_that_hangs(quorum: LocalRedisServers, tmp_path: Path) -> None:
    """Whatever signals it ignores: the node leads on with the same term, and what was not told is told."""
    told, hangs = tmp_path / "told", tmp_path / "hangs"
    hangs.touch()
    hang = f"trap '' TERM; while [ -e {hangs} ]; do echo $$ >{hangs}; sleep 0.1; done; echo x >>{told}"
    with alerting_cluster(quorum, [hang], "a") as (_, leader):
        assert once([leader], "report", "false") == {1}
        until(hangs.read_text, "it hangs")
        before, pid = leader.leadership(), hangs.read_text().strip()
        hangs.unlink()
        hangs.touch()
        leader.reload()
        after = leader.leadership()
        assert before is not None
        assert after is not None
        assert (after.leader, after.term) == (True, before.term)
        assert not Path("/proc", pid).exists()
        hangs.unlink()
        until(told.exists, "it is told")
