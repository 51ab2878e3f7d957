"""`leader mute` with real agents, Redis servers and a local receiver."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from leader.api.transport import send_request
from leader.base.clock import MINUTE_NS, now_ns
from leader.model.mutes import MAX_MUTE_MS, MAX_MUTED_JOBS
from tests.e2e.released import install_release
from tests.e2e.test_job_displays import terminal_output
from tests.integration.long_leases import seed_released_lease
from tests.integration.test_alerts import expect, jobs_section, start
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import request, run_job
from tests.support.polling import always, until
from tests.support.receivers import Receiver, receiver
from tests.support.schemas import check

pytestmark = [pytest.mark.needs("curl"), pytest.mark.timeout(300)]
HOUR_MS = 3_600_000


@contextmanager
def alerting_cluster() -> Iterator[tuple[Cluster, Receiver]]:
    """Yield a cluster without nodes, and its receiver. Requests time out after a tenth of the lease."""
    with receiver() as pager, quorum_of(3) as quorum, short_directory() as directory:
        seed_released_lease(quorum)
        with Cluster(
            directory, Settings(quorum.urls, "10s", more=jobs_section(pager)), "", quorum
        ) as cluster:
            yield cluster, pager


def muted_jobs(node: Node) -> list[str]:
    """Return the jobs of the mutes that a node knows."""
    document = request(node, "/v1/annotations")[1]
    check(document, "annotations")
    return [mute["job"] for mute in document["mutes"]]


def saved_records(node: Node) -> str:
    """Return the shared records on a node's disk."""
    return "".join(file.read_text() for file in node.state.glob("records-*.log"))


def test_mute_survives_a_restart_of_everything_and_holds_alerts_until_it_ends() -> None:
    """The Redis servers lose their data. Every display shows the mute beside the problem."""
    with alerting_cluster() as (cluster, pager):
        node = start(cluster, "a")
        result = node.run("mute", "--for", "2h", "--reason", "patch day")
        assert (result.code, result.stderr) == (0, "")
        assert result.output.startswith("all alerts are muted for 2h")
        node.kill()
        for index in range(3):
            cluster.quorum.restart(index, keep_data=False)
        start(cluster, "a")
        for job in ("pay", "sync"):
            run_job(node, job, 3)
        until(lambda: "sync failed" in saved_records(node), "the alert is raised")
        run_job(node, "sync")
        run_job(node, "pay", 4)
        until(lambda: '"resolution":"recovered"' in saved_records(node), "the alert is resolved")
        always(lambda: not pager.heard, "nothing is sent", 2)

        assert node.run("health", "--timeout=20s").code == 1
        for command in ("health", "status", "doctor"):
            assert "patch day" in node.run(command, "--timeout=20s").output, command
        assert "patch day" in terminal_output(node, "jobs", "--timeout=20s")
        assert b"patch day" in send_request(str(node.socket), "/", now_ns() + MINUTE_NS)[1]

        assert node.run("mute", "--off").output == "all mutes have ended\n"
        expect(pager, "pay failed on a with exit code 4", "1 alert ended while muted (sync)")
        assert "muted" not in node.run("health", "--timeout=20s").output


def test_concurrent_mutes_are_all_kept_and_bad_input_changes_nothing() -> None:
    """The refusals share a cluster, because each needs only one request."""
    with alerting_cluster() as (cluster, _pager):
        leader = start(cluster)
        nodes = list(cluster.nodes.values())
        run_job(leader, "pay")
        jobs = [f"job-{number:02}" for number in range(MAX_MUTED_JOBS)]

        def mute(number: int) -> int:
            return request(nodes[number % 2], "/v1/mute", {"job": jobs[number], "for_ms": HOUR_MS})[0]

        with ThreadPoolExecutor(4) as pool:
            assert set(pool.map(mute, range(len(jobs)))) == {200}
        until(lambda: all(muted_jobs(node) == jobs for node in nodes), "all nodes know all mutes")

        for arguments, code, text in (
            (["pay", "--for", "1h"], 1, "at most 50 jobs"),
            (["pya", "--for", "1h"], 2, "did you mean pay"),
            (["", "--for", "1h"], 2, "cannot be a name"),
            (["2h"], 2, "say how long"),
            (["--for", "8d"], 2, "at most 7d"),
            (["--for", "1h", "--off"], 2, "--off"),
        ):
            result = leader.run("mute", *arguments)
            assert (result.code, text in result.stderr, result.stderr.count("\n")) == (code, True, 1), result
        for body in (
            {},
            {"for_ms": MAX_MUTE_MS + 1},
            {"for_ms": 1, "job": ""},
            {"for_ms": 1, "reason": "a\nb"},
        ):
            assert request(leader, "/v1/mute", body)[0] == 400, body
        assert request(leader, "/v1/mute")[0] == 405
        assert muted_jobs(leader) == jobs

        assert request(leader, "/v1/mute", {"for_ms": HOUR_MS})[0] == 200
        assert "; all alerts are muted" in leader.run("mute", jobs[0], "--off").output
        assert muted_jobs(leader) == ["", *jobs[1:]]
        assert request(leader, "/v1/unmute", {})[1]["changed"]
        until(lambda: not any(map(muted_jobs, nodes)), "all mutes end on all nodes")

        for index in range(2):
            cluster.quorum.kill(index)
        until(lambda: leader.status()["tolerates"] < 0, "the majority is lost")
        result = leader.run("mute", "--for", "1h")
        assert (result.code, "nothing was done" in result.stderr) == (1, True)
        assert muted_jobs(leader) == []


@pytest.mark.needs("git")
def test_released_node_ignores_the_mute_and_no_alert_is_lost_or_repeated(tmp_path: Path) -> None:
    """Once it leads, it sends the held alerts. It leaves the mute's record alone."""
    release = install_release(tmp_path, "d89e9ed2")
    with alerting_cluster() as (cluster, pager):
        new, old = start(cluster, "a"), cluster.add("b")
        old.environment |= {"PYTHONPATH": str(release.library), "PYTHONSAFEPATH": "1"}
        start(cluster, "b")
        assert old.status()["version"].startswith("0.3.")
        assert "too old" in new.run("mute", "--for", "2h", f"--socket={old.socket}").stderr
        assert "older version of leader on b ignores mutes" in new.run("mute", "--for", "2h").stderr
        for job in ("pay", "sync"):
            run_job(new, job, 3)
        until(lambda: "sync failed" in saved_records(old), "the alerts are raised")
        assert new.run("step-down", "--force", "--to", "b").code == 0
        until(old.leads, "the released node leads")
        expect(pager, "pay failed on a", "sync failed on a")
        assert cluster.quorum.execute(0, "HEXISTS", "leader:test:records", "mutes/cluster") == b":1\r\n"

        assert new.run("step-down", "--force", "--to", "a", f"--socket={old.socket}").code == 0
        until(new.leads, "the new node leads")
        run_job(new, "sync")
        run_job(new, "mail", 3)
        until(lambda: "mail failed" in saved_records(old), "the alert is raised")
        assert new.run("mute", "--off").code == 0
        expect(pager, "mail failed on a", "sync has recovered")
