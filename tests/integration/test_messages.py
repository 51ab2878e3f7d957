"""Job failure notifications from real agents to real receivers: one per cluster, and none lost."""

import json
import signal
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.integration.long_leases import seeded_quorum
from tests.support.agents import Cluster, Node, Settings, short_directory, term_of
from tests.support.job_api import request, run_job
from tests.support.mail import mail_server
from tests.support.polling import always, until
from tests.support.receivers import Receiver, receiver, short_alert_delays

pytestmark = [pytest.mark.xdist_group("messages"), pytest.mark.needs("curl")]
POST_SUMMARY = 'curl -fsS -d "$LEADER_SUMMARY" {}'
LEASE = "6s"
"""A claim without a wait has one attempt, which times out after a tenth of the lease."""
FAILOVER_LEASE = "4s"
"""The lease of a test that waits for it to expire."""
LONG_TIMEOUT_S = 3600
"""A notification timeout that no test reaches."""


@pytest.fixture
def quorum() -> Iterator[LocalRedisServers]:
    """Run new servers, which have no jobs from other tests."""
    with seeded_quorum() as servers:
        yield servers


@pytest.fixture
def chat() -> Iterator[Receiver]:
    """Run an HTTP receiver."""
    with receiver() as found:
        yield found


@contextmanager
def alerting_cluster(
    quorum: LocalRedisServers, commands: Sequence[str], names: str = "abc", lease: str = LEASE, **options: Any
) -> Iterator[tuple[Cluster, Node]]:
    """Run agents with these alert commands, and yield the cluster and its leader."""
    settings = Settings(quorum.urls, lease, more=f"[jobs]\non_trouble = {json.dumps(list(commands))}")
    with short_directory() as directory:
        cluster = Cluster(directory, settings, names, quorum)
        with short_alert_delays(cluster, **options) as leader:
            yield cluster, leader


def once(nodes: Sequence[Node], job: str, *command: str) -> set[int]:
    """Call a job on these nodes concurrently, as cron does, and return the exit codes."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        return {ended.code for ended in pool.map(lambda node: node.run("once", job, "--", *command), nodes)}


def test_each_receiver_gets_one_failure_and_one_recovery_notification(
    quorum: LocalRedisServers, chat: Receiver, tmp_path: Path
) -> None:
    """Three nodes call the job. The receivers use HTTP, mail and a file."""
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
        until(lambda: chat.heard and box.letters() and file.read_text(), "all receivers are notified")
        assert chat.heard[0].startswith(f"report failed on {leader.name} with exit code 3 at 20")
        assert box.letters()[0]["Subject"] == chat.heard[0]
        assert file.read_text().startswith(f"test report failed on {leader.name} with exit code 3")
        assert file.read_text().endswith("Z: leader jobs report\n")
        until(lambda: "WARNING - job report failed" in nodes[0].run("health").output, "health warns")

        assert leader.run("once", "report", "--gap", "1s", "--", "true").code == 0
        until(lambda: len(chat.heard) == 2, "the recovery notification arrives")
        assert chat.heard[1] == "report has recovered"
        until(lambda: len(box.letters()) == len(file.read_text().splitlines()) == 2, "all get the recovery")
        always(lambda: len(chat.heard) == 2, "no further notification arrives", 3)
        assert len(box.letters()) == len(file.read_text().splitlines()) == 2
        until(lambda: nodes[0].run("health").code == 0, "the node is healthy")


def test_missed_run_is_notified(quorum: LocalRedisServers, chat: Receiver) -> None:
    """Only a follower calls the job."""
    with alerting_cluster(quorum, [POST_SUMMARY.format(chat.url)], "ab") as (cluster, leader):
        (standby,) = cluster.others(leader)
        assert standby.run("once", "report", "--wait", "0s", "--", "true").code == 75
        until(lambda: chat.heard, "the notification arrives")
        assert chat.heard[0].startswith("report was missed while ")


def test_next_leader_notifies_of_interrupted_run_and_unsent_failure(
    quorum: LocalRedisServers, chat: Receiver, tmp_path: Path
) -> None:
    """The old leader dies during a job, before it has sent an earlier failure."""
    commands = [POST_SUMMARY.format(chat.url)]
    with alerting_cluster(quorum, commands, lease=FAILOVER_LEASE, minute_s=3) as (cluster, leader):
        begun = tmp_path / "begun"
        running = leader.begin("once", "long", "--", "sh", "-c", f"touch {begun}; exec sleep 60")
        until(begun.exists, "the job runs")
        assert once([leader], "report", "false") == {1}
        leader.kill()
        running.kill()
        assert chat.heard == []
        successor = cluster.wait_for_leader(other_than=leader)
        until(lambda: all(job in str(chat.heard) for job in ("long", "report")), "both are reported")
        assert successor.run("jobs", "long").output.count("interrupted") == 1


def test_failures_within_a_minute_are_batched_into_one_notification(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """The text has one line per job, and the summary stays short."""
    summary, text = tmp_path / "summary", tmp_path / "text"
    command = f'echo "$LEADER_TEXT" >>{text}; echo "$LEADER_SUMMARY" >>{summary}'
    with alerting_cluster(quorum, [command], "a", lease="10s", waits_for_signal=True) as (_, leader):
        jobs = [f"job-{number:03}" for number in range(100)]
        assert {run_job(leader, job, 1) for job in jobs} == {"yours"}

        def failed_jobs() -> int:
            return sum(bool(job["failure"]) for job in request(leader, "/v1/job-status")[1]["jobs"])

        until(lambda: failed_jobs() == len(jobs), "all failures are recorded")
        always(lambda: not text.exists(), "the alerts are held back for a minute", 0.5)
        leader.signal(signal.SIGUSR1)  # ends the minute
        until(summary.read_text, "the notification arrives")
        always(lambda: len(summary.read_text().splitlines()) == 1, "no second notification arrives", 3)
    assert (
        summary.read_text()
        == "jobs failing: job-000, job-001, job-002 and 97 more (start with: leader jobs job-000)\n"
    )
    assert [line.split()[0] for line in text.read_text().splitlines()] == jobs


def test_hung_or_failing_receiver_is_retried_and_loses_no_alert(
    quorum: LocalRedisServers, chat: Receiver, tmp_path: Path
) -> None:
    """The node keeps its term, `leader health` reports the failure, and a retry delivers all alerts."""
    received = tmp_path / "received"
    # Both receivers fail until a notification names the second job, so no retry can overtake that job.
    record = f'echo "$LEADER_SUMMARY" >>{received}'
    hang = f'case "$LEADER_SUMMARY" in *second*) {record};; *) exec sleep 1000;; esac'
    chat.required_text = "second"
    with alerting_cluster(quorum, [hang, POST_SUMMARY.format(chat.url)], "a", timeout_s=2) as (_, leader):
        term = term_of(leader)
        assert once([leader], "first", "false") == {1}
        leader.wait_for_log("exited with 22: curl: (22) The requested URL returned error: 500")
        until(lambda: "alerts cannot be delivered" in leader.run("health").output, "health warns")
        leader.wait_for_log("timed out after 2s")
        assert once([leader], "second", "false") == {1}
        until(lambda: chat.heard and received.read_text(), "both receivers are notified")
        assert chat.heard == ["jobs failing: first, second (start with: leader jobs first)"]
        assert received.read_text() == f"{chat.heard[0]}\n"
        until(lambda: "cannot be delivered" not in leader.run("health").output, "the warning ends")
        assert (leader.leads(), term_of(leader)) == (True, term)


def hang_once(pid_file: Path, received: Path) -> str:
    """Return a command whose first call hangs and ignores SIGTERM. Later calls record their node."""
    hang = f"trap '' TERM; echo $$ >{pid_file}; exec sleep 1000"
    return f'if [ ! -e {pid_file} ]; then {hang}; fi; echo "$LEADER_NODE" >>{received}'


def test_handover_does_not_wait_for_a_hung_receiver(quorum: LocalRedisServers, tmp_path: Path) -> None:
    """The agent's exit does not wait either, and the next leader sends the notification."""
    pid_file, received = tmp_path / "pid", tmp_path / "received"
    commands = [hang_once(pid_file, received)]
    with alerting_cluster(quorum, commands, "ab", timeout_s=LONG_TIMEOUT_S) as (cluster, leader):
        assert once([leader], "report", "false") == {1}
        until(pid_file.read_text, "the command hangs")
        assert leader.stop() == 0
        successor = cluster.wait_for_leader(other_than=leader)
        assert until(received.read_text, "the notification arrives") == f"{successor}\n"


def test_reload_does_not_wait_for_a_hung_receiver(quorum: LocalRedisServers, tmp_path: Path) -> None:
    """The command is killed, the node keeps its term, and the new process sends the notification."""
    pid_file, received = tmp_path / "pid", tmp_path / "received"
    commands = [hang_once(pid_file, received)]
    with alerting_cluster(quorum, commands, "a", timeout_s=LONG_TIMEOUT_S) as (_, leader):
        assert once([leader], "report", "false") == {1}
        pid = until(pid_file.read_text, "the command hangs").strip()
        term = term_of(leader)
        leader.reload()
        until(leader.leads, "the node has resumed its lease")
        assert term_of(leader) == term
        until(lambda: not Path("/proc", pid).exists(), "the command has exited")
        until(received.exists, "the notification arrives")
