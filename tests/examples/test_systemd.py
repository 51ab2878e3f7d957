"""The commands of the example systemd units work. `packaging/test_service.py` verifies the units.

systemd itself does not run here. The tests run the commands in its order: the condition first.
"""

import subprocess
from pathlib import Path

import pytest

from tests.examples.as_told import environment_of, shell
from tests.examples.job_resources import JobResources
from tests.support.agents import Cluster, Node, ProcessResult
from tests.support.examples import example
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("examples"),
    pytest.mark.needs("initdb", "postgres", "psql", "setpriv", "import:aiosmtpd"),
]
UNITS = [
    "systemd/health-check.service",
    "systemd/health-check.timer",
    "systemd/report.service",
    "systemd/report.timer",
]
SKIPS = range(1, 255)
"""A condition's exit codes that skip the unit without failing it. Source: systemd.service(5)."""


def settings(path: str) -> dict[str, str]:
    """Return a unit's settings by key."""
    lines = [line for line in example(path).read_text().splitlines() if "=" in line and line[0] != "#"]
    return {key: value for key, _, value in (line.partition("=") for line in lines)}


def test_timers_fire_simultaneously_on_all_nodes() -> None:
    """They are accurate to a second, and do not catch up on a missed run, which would be a new tick."""
    for path in UNITS[1::2]:
        said = settings(path)
        assert said["AccuracySec"] == "1s"
        assert not {"Persistent", "RandomizedDelaySec", "OnBootSec", "OnUnitActiveSec"} & said.keys()


def test_exec_condition_runs_health_check_only_on_leader(
    agents: Cluster, leader: Node, resources: JobResources
) -> None:
    """On a follower, or if the agent is down, its exit code makes systemd skip the unit."""
    said = settings("systemd/health-check.service")
    condition = said["ExecCondition"].removeprefix("/usr/bin/")
    follower = agents.others(leader)[0]
    assert shell(leader, condition) == ProcessResult(0, "")
    assert shell(follower, condition).code in SKIPS
    follower.stop()
    assert shell(follower, condition).code in SKIPS
    start = resources.adapt_example(said["ExecStart"]).replace(
        "https://www.example.org/healthz", resources.web.url
    )
    assert shell(leader, start) == ProcessResult(0, "")


def test_report_service_runs_job_on_one_node(agents: Cluster, leader: Node, resources: JobResources) -> None:
    """The service calls `leader once` on every node."""
    resources.make_ready("systemd")
    start = resources.adapt_example(settings("systemd/report.service")["ExecStart"]).removeprefix("/usr/bin/")
    start = start.replace("once report", "once report-of-systemd")
    nodes = [leader, *agents.others(leader)]
    assert [shell(node, start) for node in nodes] == [ProcessResult(0, "")] * 2
    (entry,) = leader.client(5).jobs("report-of-systemd")
    assert [(run["node"], run["state"]) for run in entry["runs"]] == [(leader.name, "done")]


def test_report_that_outlasts_its_period_is_skipped_and_not_missed(
    agents: Cluster, leader: Node, tmp_path: Path
) -> None:
    """The leader's timer does not start a unit that is still active, so only the follower calls."""
    guard = settings("systemd/report.service")["ExecStart"].removeprefix("/usr/bin/").partition(" -- ")[0]
    guard = guard.replace("once report", "once slow-report --gap 15s --wait 5s")
    (follower,) = agents.others(leader)
    slow = f"{guard} -- sh -c 'sleep 17; touch {tmp_path}/overdue; cat'"
    with subprocess.Popen(["sh", "-c", slow], env=environment_of(leader), stdin=subprocess.PIPE):
        until((tmp_path / "overdue").exists, "the run has outlasted its gap")
        assert shell(follower, f"{guard} -- false").code == 0
    (entry,) = leader.client(5).jobs("slow-report")
    assert "missed" not in [run["state"] for run in entry["runs"]]
