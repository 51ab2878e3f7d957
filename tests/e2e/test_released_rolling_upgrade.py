"""A rolling upgrade from the previous release, while real crons run `is-leader` lines every minute.

It takes one node at a time, with the leader last or first. A deploy comes
in its middle, and renames each job whose line has the release directory.
"""

import fcntl
import json
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from leader import __version__
from leader.base.clock import wall_ms
from leader.guards.line_name import job_name_for_line
from tests.e2e.installed import build_wheel, run
from tests.e2e.released import PREVIOUS_VERSION, Release, install_release
from tests.integration.long_leases import seed_released_lease
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster, needs_cron_cluster
from tests.support.job_api import problem_kinds, request
from tests.support.kernel import PLAIN_SUCCESS
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("cron"),
    pytest.mark.needs("git", "flock"),
    needs_cron_cluster,
    pytest.mark.timeout(1200),
]

SYSTEM_CRONTAB = """\
* * * * * root leader is-leader && record root
* * * * * www-data leader is-leader && record system
* * * * * root test -d /tmp && leader is-leader && record tested
* * * * * root leader is-leader && record locked && flock -n {directory}/busy record never
* * * * * root leader is-leader && record false && test -e /absent && record never
* * * * * root leader is-leader && record pipe | cat
* * * * * root leader is-leader && {directory}/releases/{release}/charge eu
* * * * * root leader is-leader && {directory}/releases/{release}/charge us
* * * * * root true && leader is-leader && record asks
SHELL=/usr/bin/leader-once
* * * * * root record observed && seq 100000 | head -1 >/dev/null && date | grep never | cat
"""
RESULTS = (
    dict.fromkeys((1, 2, 3, 8), PLAIN_SUCCESS)
    | dict.fromkeys((4, 5, 6), "ended")
    | {7: "disabled", 11: "done"}
)
"""The last result of each of those lines, by its number."""
RELEASES = "20270101", "20270202"
PERSONAL_CRONTAB = "* * * * * leader is-leader && record personal\n"
JOBS = ("root", "system", "tested", "asks", "personal", "locked", "false", "pipe", "us", "observed")
AFTER_STARTS_S = 15
"""By this second of a minute, the jobs have started. Pip then has the rest of the minute."""
QUIET_MINUTES = 5
"""The schedule check reports a run 2 minutes after it was due, and the alert may be held back for 80 s."""


@dataclass
class RollingUpgrade:
    """Three nodes with an alert command. Each has its own installation of the previous release."""

    cluster: CronCluster
    installations: dict[str, Release]
    wheel: Path
    notifications: Path

    def install(self, node: CronNode) -> None:
        """Replace a node's installation, which its crontab lines use at once."""
        pip = [sys.executable, "-m", "pip", "--python", self.installations[node.name].python, "install"]
        run([*pip, "--no-deps", "--no-index", str(self.wheel)])

    def deploy(self, release: str) -> None:
        """Write a release's program, and point the crontabs of all nodes to it."""
        (program := self.cluster.directory / "releases" / release / "charge").parent.mkdir(parents=True)
        program.symlink_to("/usr/bin/record")
        for node in self.cluster.nodes.values():
            node.write_crontab(SYSTEM_CRONTAB.format(directory=self.cluster.directory, release=release))

    def run_one_minute(self) -> int:
        """Wait until the next minute's jobs have started, check that no node has a problem, and return it."""
        minute = self.cluster.next_minute()
        self.cluster.sleep_until(minute, AFTER_STARTS_S)
        problems = {name: problem_kinds(node) for name, node in self.cluster.nodes.items()}
        assert not any(problems.values()), (problems, self.cluster.logs())
        return minute


@pytest.fixture
def upgrade(tmp_path: Path) -> Iterator[RollingUpgrade]:
    """Provide the cluster, in which nothing has started."""
    wheel = build_wheel(tmp_path / "wheel")
    with cron_cluster(names="") as cluster:
        notifications = cluster.directory / "notifications"
        notifications.touch()
        command = f'echo "$LEADER_TEXT" >> {notifications}'
        more = f"[jobs]\non_trouble = {json.dumps([command])}"
        cluster.settings = replace(cluster.settings, lease="10s", more=more)
        installations = {}
        for name in "abc":
            (tmp_path / name).mkdir()
            release = installations[name] = install_release(tmp_path / name)
            node = cluster.add(name, programs=release.programs)
            node.program = release.command
            node.machine.add_for_user("daemon", PERSONAL_CRONTAB)
        seed_released_lease(cluster.quorum)
        upgrade = RollingUpgrade(cluster, installations, wheel, notifications)
        upgrade.deploy(RELEASES[0])
        with (cluster.directory / "busy").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield upgrade


def run_ids(node: CronNode) -> set[tuple[str, str]]:
    """Return the job and the ID of each run in the histories."""
    names = (job["job"] for job in request(node, "/v1/job-status")[1]["jobs"])
    jobs = (request(node, f"/v1/job-status/{name}")[1]["jobs"][0] for name in names)
    return {(job["job"], run["id"]) for job in jobs for run in job["runs"] if run["state"] != "disabled"}


def restart(node: CronNode) -> None:
    """Stop the agent, which hands over if it leads, and start it again."""
    assert node.stop() == 0
    node.start()


@pytest.mark.parametrize(
    ("load_new_code", "leader_position", "real_second"),
    [
        pytest.param(CronNode.reload, 2, 0, id="reload, leader last"),
        pytest.param(CronNode.reload, 0, 15, id="reload, leader first"),
        pytest.param(restart, 2, 30, id="restart, leader last"),
        pytest.param(restart, 0, 45, id="restart, leader first"),
    ],
)
def test_rolling_upgrade_loses_no_run_repeats_none_and_sends_no_alert(
    upgrade: RollingUpgrade, load_new_code: Callable[[CronNode], None], leader_position: int, real_second: int
) -> None:
    """Each mix of versions runs the lines for a minute. `charge eu` is disabled after its first run.

    The cases run side by side. Each has its minutes begin at another second of the real clock, or over a
    hundred guards would start at once on one machine, and outlast the timeout of a call that only asks.
    """
    cluster = upgrade.cluster
    time.sleep((real_second - 40 - wall_ms() / 1000) % MINUTE_S)
    leader = cluster.start(minute_in_s=40)
    first_minute = upgrade.run_one_minute()
    line = f"leader is-leader && {cluster.directory}/releases/{RELEASES[0]}/charge eu"
    assert leader.run("job", "disable", job_name_for_line("root", "default", line.encode())).code == 0
    earlier_runs = run_ids(leader)
    order = cluster.others(leader)
    order.insert(leader_position, leader)
    for node in order:
        assert node is not leader or leader.leads()
        if node is order[1]:
            upgrade.deploy(RELEASES[1])
        assert node.status()["version"].startswith(PREVIOUS_VERSION)
        upgrade.install(node)
        load_new_code(node)
        assert node.status()["version"].startswith(__version__)
        upgrade.run_one_minute()
    for _ in range(QUIET_MINUTES):
        last_minute = upgrade.run_one_minute()

    minutes = {
        job: [start.minute for start in cluster.runs(job) if start.minute >= first_minute] for job in JOBS
    }
    assert minutes == {job: list(range(first_minute, last_minute + 1)) for job in JOBS}, cluster.logs()
    assert (cluster.runs("eu")[-1].minute, cluster.runs("never")) == (first_minute, [])
    assert upgrade.notifications.read_text() == ""
    for node in cluster.nodes.values():
        health = node.query("health")
        assert health.code == 0, health
        assert node.machine.subjects() == [], node.machine.mail_file.read_text()
        assert earlier_runs <= run_ids(node)
        jobs = [job for job in request(node, "/v1/job-status")[1]["jobs"] if job["recent"] and job["lines"]]
        lines = ((job["lines"][0], job["recent"][0]) for job in jobs)
        results = {line["number"]: state for line, state in lines if line["user"] != "daemon"}
        assert results == RESULTS
        assert not any("failed" in job["recent"] for job in jobs)

    # An alert would have arrived.
    assert leader.run("config", "test-alert").code == 0
    until(upgrade.notifications.read_text, "the test alert arrives")
