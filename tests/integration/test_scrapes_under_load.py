"""Prometheus scrapes of a full cluster on an overloaded machine do not cost the leader its lease."""

import os
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from leader.api.transport import send_request
from leader.base.capacity import MAX_JOBS
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.integration.long_leases import seeded_quorum
from tests.support import full_cluster
from tests.support.agents import Cluster, Node, Settings, short_directory, term_of
from tests.support.polling import until
from tests.support.processes import running

pytestmark = [pytest.mark.stage("load"), pytest.mark.timeout(300)]
LEASE_S = 5
TIMEOUT_S = 120
JOB_SAMPLE = b"\nleader_job_in_trouble{"
BUSY_LOOP = f"import time\nend = time.monotonic() + {TIMEOUT_S}\nwhile time.monotonic() < end: pass"


@pytest.fixture
def leader(monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    """Provide a leader whose jobs have all failed. It gets no priority over other processes."""
    monkeypatch.setattr("tests.support.node.give_service_priority", lambda _pid: None)
    with seeded_quorum() as quorum, short_directory() as directory:
        cluster = Cluster(directory, Settings(quorum.urls, f"{LEASE_S}s"), "a", quorum)
        cluster.nodes["a"].program = sys.executable, "-P", full_cluster.__file__
        with cluster:
            yield cluster.wait_for_leader()


def scrape(node: Node) -> bytes:
    """Return the node's metrics."""
    status, body = send_request(str(node.socket), "/metrics", now_ns() + TIMEOUT_S * SECOND_NS)
    assert status == 200
    return body


def scrape_for_two_leases(node: Node) -> None:
    """Scrape the node without a pause."""
    end = now_ns() + 2 * LEASE_S * SECOND_NS
    while now_ns() < end:
        body = scrape(node)
        assert body.count(JOB_SAMPLE) == MAX_JOBS
        assert b'\nleader_is_leader{election="default"} 1.0' in body


def test_leader_keeps_its_term_during_concurrent_scrapes_on_a_busy_core(leader: Node) -> None:
    """Two busy processes share the agent's core, and two Prometheus servers scrape it."""
    until(lambda: not any(leader.problems().values()), "all servers respond", poll_s=1)
    # An agent that is still starting leaves out the jobs' problems, which are most of the work.
    until(lambda: JOB_SAMPLE in scrape(leader), "the agent has started", poll_s=1)
    term, core = term_of(leader), {max(os.sched_getaffinity(0))}
    with ExitStack() as load, ThreadPoolExecutor() as scrapers:
        busy = [load.enter_context(running([sys.executable, "-c", BUSY_LOOP])) for _ in range(2)]
        for pid in (leader.pid, *(process.pid for process in busy)):
            os.sched_setaffinity(pid, core)
        list(scrapers.map(scrape_for_two_leases, [leader] * 2))
    assert (leader.leads(), term_of(leader)) == (True, term), leader.log()
