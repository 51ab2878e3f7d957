"""The rows of `ticks.py --cron`: faults whose effect depends on a real cron daemon and real crontabs.

Every run is a real minute with a fault of its own, so several clusters run side by side, their minutes
staggered. The faults of one kind are spread evenly over their period.
"""

import shutil
import signal
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import permutations

from tests.support.agents import term_of
from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster
from tests.support.polling import until

GUARDS = ("once", "is-leader", "set-nx")
CRONTAB = """\
* * * * * root leader once job -- record once
* * * * * root leader is-leader && record is-leader
* * * * * root {redis_cli} -s {socket} SET cron:job 1 NX PX 30000 | grep -q OK && record set-nx
0 0 29 2 * root leader once backup -- sleep 45
"""
"""It lists the drain's long job, because a leader that ran unlisted jobs stays when its cron fails."""
SKEWS_S = list(permutations((-1, 0, 1)))
STARTING = threading.Semaphore(3)
"""Limits the load, most of which is the start of the agents."""
REPAIR_AT_S = 28
"""When a fault ends, in seconds after the minute."""


@dataclass(frozen=True, slots=True)
class CronFault:
    """A fault of the leader, which begins within `period_s` around the minute."""

    name: str
    apply: Callable[[CronNode], AbstractContextManager[None]]
    period_s: tuple[float, float] = (-4, 4)
    runs_per_cluster: int = 1
    is_planned: bool = False


@contextmanager
def stop(node: CronNode) -> Iterator[None]:
    """Stop the agent, and start it again once it has exited."""
    node.signal(signal.SIGTERM)
    assert node.wait() == 0
    node.start(wait=False)
    yield
    until(node.answers, f"{node} is back")


@contextmanager
def step_down(node: CronNode, *, force: bool = False) -> Iterator[None]:
    """Step down."""
    node.client().step_down(force=force)
    yield


@contextmanager
def drain(node: CronNode) -> Iterator[None]:
    """Drain during a job that lasts until after the waiting callers of `once` would have given up."""
    job = node.begin("once", "backup", "--", "sleep", "45")
    until(lambda: "job backup" in node.client(5).work(), "the long job runs")
    node.client().step_down(drain=True)
    assert job.wait() == 0
    yield


@contextmanager
def kill_cron(node: CronNode) -> Iterator[None]:
    """Kill the cron daemon."""
    node.stop_cron()
    yield
    node.start_cron()


@contextmanager
def remove_crontab(node: CronNode) -> Iterator[None]:
    """Remove the crontab."""
    text = node.shell("cat /etc/cron.d/jobs").output
    node.remove_crontab()
    yield
    node.write_crontab(text)


FAULTS = (
    CronFault("`step-down --drain` during a job of 45 s", drain, (-10, -5), is_planned=True),
    CronFault("SIGTERM of the leader's agent", stop, runs_per_cluster=2, is_planned=True),
    CronFault("`step-down`", step_down, runs_per_cluster=2, is_planned=True),
    CronFault("`step-down --force`, which does not wait", partial(step_down, force=True)),
    CronFault("the leader's cron dies, up to 30 s before", kill_cron, (-30, 0)),
    CronFault("the leader's crontab is removed, up to 30 s before", remove_crontab, (-30, 0)),
)

Outcome = tuple[CronFault, dict[str, int]]
"""A fault, and how often each guard's job started in its minute."""


def measure(clusters: int, faults: tuple[CronFault, ...] = FAULTS) -> list[Outcome]:
    """Apply every fault in each of several clusters."""
    with ThreadPoolExecutor(clusters) as pool:
        results = pool.map(partial(_run_cluster, faults, clusters), range(clusters))
        return [outcome for outcomes in results for outcome in outcomes]


def _run_cluster(faults: tuple[CronFault, ...], clusters: int, index: int) -> list[Outcome]:
    with ExitStack() as stack:
        with STARTING:
            cluster = stack.enter_context(cron_cluster(lease="10s"))
            socket = cluster.settings.urls[0].removeprefix("unix://").partition("?")[0]
            for node in cluster.nodes.values():
                node.write_crontab(CRONTAB.format(redis_cli=shutil.which("redis-cli"), socket=socket))
            skews_s = dict(zip(cluster.nodes, SKEWS_S[index % len(SKEWS_S)], strict=True))
            cluster.start((index * MINUTE_S / clusters - cluster.time()) % MINUTE_S, skews_s)
            for node in cluster.nodes.values():
                node.wait_for_log("crontabs scanned")
        outcomes = []
        # A restart takes the most CPU time, so the clusters have theirs in different minutes.
        planned = deque(fault for fault in faults if fault.is_planned)
        planned.rotate(index)
        for fault in (*planned, *(fault for fault in faults if not fault.is_planned)):
            first_s, last_s = fault.period_s
            for number in range(fault.runs_per_cluster):
                share = (number * clusters + index + 0.5) / (fault.runs_per_cluster * clusters)
                offset_s = first_s + share * (last_s - first_s)
                try:
                    minute = _run_fault(cluster, fault, offset_s)
                except Exception as error:
                    print(f"{fault.name}: {error!r}\n{cluster.logs()}", file=sys.stderr)
                    raise
                starts = {guard: sum(run.minute == minute for run in cluster.runs(guard)) for guard in GUARDS}
                print(f"{fault.name}, at {offset_s:+.1f} s, skews {skews_s}: {starts}", file=sys.stderr)
                outcomes.append((fault, starts))
        return outcomes


def _run_fault(cluster: CronCluster, fault: CronFault, offset_s: float) -> int:
    """Apply a fault at this offset from the next possible minute, and return that minute."""
    minute = int((cluster.time() - offset_s) // MINUTE_S) + 1
    cluster.sleep_until(minute, offset_s)
    leader = cluster.nodes[cluster.wait_for_leader().name]
    term = term_of(leader)
    with fault.apply(leader):
        cluster.sleep_until(minute, REPAIR_AT_S)
        if fault.is_planned:
            assert term_of(cluster.wait_for_leader()) > term, "the hand-over did not happen"
    return minute
