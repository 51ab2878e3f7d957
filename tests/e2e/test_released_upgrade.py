"""An upgrade in place from the latest release, while jobs are waiting and running."""

import sys
from pathlib import Path

import pytest

from leader import __version__
from tests.e2e.installed import build_wheel, run
from tests.e2e.released import PREVIOUS_RELEASE, install_release
from tests.support.agents import Cluster, Settings, quorum_of, short_directory, term_of
from tests.support.job_api import status_of
from tests.support.polling import until
from tests.support.processes import Process

pytestmark = [pytest.mark.slow, pytest.mark.needs("git"), pytest.mark.timeout(180)]
OPTIONS = {"plain": (), "stop-on-loss": ("--stop-on-loss",)}


def is_connected(process: Process) -> bool:
    """Return whether a call of `leader once` has opened its connection to the agent."""
    descriptors = Path(f"/proc/{process.pid}/fd").iterdir()
    return any(str(descriptor.readlink()).startswith("socket:") for descriptor in descriptors)


def test_upgrade_keeps_the_leadership_and_waiting_and_running_jobs(tmp_path: Path) -> None:
    """The old `leader once` loads some modules late, and then finds those of the new version."""
    release = install_release(tmp_path, PREVIOUS_RELEASE)
    wheel = build_wheel(tmp_path / "wheel")
    finish = tmp_path / "finish"
    with quorum_of(3) as quorum, short_directory() as directory:
        # The job with --stop-on-loss ends unless the reload takes much less than the lease.
        settings = Settings(quorum.urls, "15s", more="[jobs]\nkeep_output = true")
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
                waiting.append(follower.begin(*call, "--", "sh", "-c", "echo upgraded >&2; exit 3"))
            until(lambda: all(map(is_connected, waiting)), "the calls on the follower wait")

            pip = [sys.executable, "-m", "pip", "--python", release.python, "install"]
            run([*pip, "--no-deps", "--no-index", str(wheel)])
            for node in (leader, follower):
                node.reload()
                assert node.status()["version"].startswith(__version__)
            assert cluster.settle() is leader
            assert term_of(leader) == term

            finish.touch()
            assert [process.wait(30) for process in running] == [0, 0]
            assert leader.run("step-down").code == 0
            assert [process.wait(30) for process in waiting] == [3, 3]
            for name in OPTIONS:
                until(
                    lambda name=name: "upgraded" in follower.run("job", "logs", f"waiting-{name}").output,
                    "the output is stored",
                )
                assert status_of(follower, f"running-{name}")["runs"][0]["state"] == "done"
