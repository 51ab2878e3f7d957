"""Many missed runs start late on an overloaded machine, without costing the leader its lease."""

import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from leader.base.clock import now_ns, wall_ms
from leader.base.durations import SECOND_NS
from leader.guards.crontab_shell import current_user
from tests.chaos.clocks import WallClock, compiled_shim
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.inventories import CrontabTree
from tests.support.job_api import request
from tests.support.polling import until
from tests.support.processes import running

pytestmark = [pytest.mark.stage("load"), pytest.mark.needs("gcc"), pytest.mark.timeout(700)]
PROGRAMS = Path(sys.executable).parent
MINUTES_AGO = [40] * 80 + list(range(39, 19, -1))
"""When each job was due. Most were due together, and each of the others waits for its predecessor."""
AGENTS_BEHIND_S = 45 * 60
LAUNCH_INTERVAL_NS = 20 * SECOND_NS
"""Shorter than cron's minute, so that more launchers overlap."""
TIMEOUT_S = 480
BUSY_LOOP = f"import time\nend = time.monotonic() + {TIMEOUT_S}\nwhile time.monotonic() < end: pass"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """Provide three stopped nodes. They share one core with their servers, and get no priority."""
    monkeypatch.setattr("tests.support.node.give_service_priority", lambda _pid: None)
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        with quorum_of(3) as quorum, short_directory() as directory:
            settings = Settings(quorum.urls, "5s", more="[elections.default]\nfollow_cron = false")
            yield Cluster(directory, settings, quorum=quorum)
    finally:
        os.sched_setaffinity(0, cores)


def install_jobs(node: Node, runs_file: Path, now_s: int) -> None:
    """Write the node's crontab. Each job appends its number and its scheduled time to the file."""
    lines = [f"LEADER_SOCKET={node.socket}", f"SHELL={PROGRAMS}/leader-once", "LEADER_CATCH_UP=6h"]
    for job, minutes in enumerate(MINUTES_AGO):
        due = time.localtime(now_s - minutes * 60)
        command = f"LEADER_JOB=job{job}; echo {job} $LEADER_TICK >> {runs_file}"
        lines.append(f"{due.tm_min} {due.tm_hour} * * * {current_user()} {command}")
    tree = CrontabTree(node.directory / "root")
    tree.write("\n".join([*lines, ""]))
    node.environment["LEADER_CRON_ROOT"] = str(tree.root)


def has_saved_the_lines(node: Node) -> bool:
    """Return whether the node has saved the records that later prove the runs to be missed and owed."""
    saved = "".join(
        file.read_text()
        for pattern in ("records-*.log", "starts-*.json")
        for file in node.state.glob(pattern)
    )
    has_records = all(f"{table}/" in saved for table in ("owed-lines", "line-history", "schedule-checks"))
    return has_records and saved.count('["default",') >= 3


def miss_all_runs(cluster: Cluster, clock: WallClock) -> Node:
    """Restart the agents at the real time, and return the leader once it lists all runs."""
    nodes = cluster.nodes.values()
    until(lambda: all(map(has_saved_the_lines, nodes)), "the lines are recorded", 90)
    for node in nodes:
        node.kill()
    clock.set_ahead(0)
    leader = cluster.settle()

    def is_ready() -> bool:
        runs = request(leader, "/v1/catch-up")[1]["missed_runs"]
        return len(runs) == len(MINUTES_AGO) and not runs[0]["obstacle"]

    until(is_ready, "the runs are missed", 120, poll_s=1)
    return leader


def test_hundred_missed_runs_start_once_and_in_order_on_a_busy_core(
    cluster: Cluster, figures: Callable[[str], None]
) -> None:
    """Two busy processes share the core. The leader keeps its term."""
    runs_file, log_file = cluster.directory / "runs", cluster.directory / "launchers.log"
    runs_file.touch()
    clock = WallClock(cluster.directory / "clock", compiled_shim(cluster.directory))
    clock.set_ahead(-AGENTS_BEHIND_S)
    now_s = wall_ms() // 1000
    for node in cluster.nodes.values():
        install_jobs(node, runs_file, now_s)
        node.environment |= clock.environment
        node.program = (str(PROGRAMS / "leader"),)
    with cluster, ExitStack() as load:
        leader = miss_all_runs(cluster, clock)
        term = leader.client(10).leadership().term
        for _ in range(2):
            load.enter_context(running([sys.executable, "-c", BUSY_LOOP]))
        started_ns, launchers = now_ns(), []

        def launch_until_all_have_run() -> bool:
            if len(launchers) // len(cluster.nodes) * LAUNCH_INTERVAL_NS <= now_ns() - started_ns:
                launchers.extend(
                    node.begin("job", "catch-up", output=log_file) for node in cluster.nodes.values()
                )
            assert not log_file.read_text()
            return len(runs_file.read_text().splitlines()) >= len(MINUTES_AGO)

        until(launch_until_all_have_run, "all runs have started", TIMEOUT_S, poll_s=1)
        figures(
            f"{len(MINUTES_AGO)} late runs on a busy core took {(now_ns() - started_ns) / SECOND_NS:.0f} s"
        )
        load.close()
        for launcher in launchers:
            launcher.wait(60)
        jobs, ticks = zip(*map(str.split, runs_file.read_text().splitlines()), strict=True)
        assert sorted(map(int, jobs)) == list(range(len(MINUTES_AGO)))
        assert list(ticks) == sorted(ticks)
        leadership = leader.client(10).leadership()
        assert (leadership.leader, leadership.term) == (True, term), leader.log()
        assert not log_file.read_text()
