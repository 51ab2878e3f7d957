"""An upgrade in place from the latest release, while jobs are waiting and running."""

import sys
from pathlib import Path

import pytest

from leader import __version__
from tests.e2e.installed import build_wheel, run
from tests.e2e.released import install_release
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory, term_of
from tests.support.gated_jobs import GatedJob
from tests.support.job_api import status_of
from tests.support.polling import until
from tests.support.processes import Process

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs("git"), pytest.mark.timeout(180)]
OPTIONS = {"plain": (), "stop-on-loss": ("--stop-on-loss",)}
FAILURE = "echo upgraded >&2; exit 3"


def is_connected(process: Process) -> bool:
    """Return whether a call of `leader once` has opened its connection to the agent."""
    descriptors = Path(f"/proc/{process.pid}/fd").iterdir()
    return any(str(descriptor.readlink()).startswith("socket:") for descriptor in descriptors)


def wait_for_output(node: Node, job: str) -> None:
    """Wait until the node has the output of a job that has run `FAILURE`."""
    until(lambda: "upgraded" in node.run("job", "logs", job).output, f"the output of {job} is stored")


@pytest.mark.parametrize("log_output", ["false", "true"])
def test_upgrade_keeps_the_leadership_and_waiting_and_running_jobs(tmp_path: Path, log_output: str) -> None:
    """The old `leader once` loads some modules after its wait for a leader or a lock, and finds new ones."""
    release = install_release(tmp_path)
    wheel = build_wheel(tmp_path / "wheel")
    finish = tmp_path / "finish"
    with quorum_of(3) as quorum, short_directory() as directory:
        # The job with --stop-on-loss ends unless the reload takes much less than the lease.
        settings = Settings(quorum.urls, "15s", more=f"[jobs]\nkeep_output = true\nlog_output = {log_output}")
        cluster = Cluster(directory, settings, "ab", quorum)
        for node in cluster.nodes.values():
            node.program = release.command
        with cluster:
            leader = cluster.settle()
            (follower,) = cluster.others(leader)
            term = term_of(leader)
            running, waiting = [], []
            for name, options in OPTIONS.items():
                job = f"touch {tmp_path}/{name}; until [ -e {finish} ]; do sleep 0.1; done"
                running.append(leader.begin("once", f"running-{name}", *options, "--", "sh", "-c", job))
                until((tmp_path / name).exists, "the job runs")
                call = ("once", f"waiting-{name}", *options, "--gap", "4m", "--wait", "2m")
                waiting.append(follower.begin(*call, "-c", FAILURE))
            until(lambda: all(map(is_connected, waiting)), "the calls on the follower wait")
            holder = GatedJob(leader, "holder", "--lock=database")
            holder.wait_until_started()
            queued = GatedJob(leader, "queued", "--lock=database", prelude=FAILURE)
            queued.wait_until_waiting()

            pip = [sys.executable, "-m", "pip", "--python", release.python, "install"]
            run([*pip, "--no-deps", "--no-index", str(wheel)])
            for node in (leader, follower):
                node.reload()
                assert node.status()["version"].startswith(__version__)
            assert cluster.settle() is leader
            assert term_of(leader) == term

            assert (holder.finish(), queued.wait()) == (0, 3)
            wait_for_output(leader, "queued")
            finish.touch()
            assert [process.wait(30) for process in running] == [0, 0]
            assert leader.run("step-down").code == 0
            assert [process.wait(30) for process in waiting] == [3, 3]
            for name in OPTIONS:
                wait_for_output(follower, f"waiting-{name}")
                if log_output == "true":
                    assert "upgraded" in follower.run("job", "logs", f"waiting-{name}", "--run=last").output
                assert status_of(follower, f"running-{name}")["runs"][0]["state"] == "done"
