"""Effect on the leader when one of three Redis servers hangs.

    python -m tests.benchmarks.faults

Counts lost leaderships, and measures renewal delay (the time beyond one heartbeat interval) at the other two
servers, from well before the fault until well after it. Goals: no leadership lost, and no renewal more than
10 ms late.
"""

import selectors
import socket
import sys
from collections.abc import Callable
from itertools import pairwise
from urllib.parse import urlsplit

from leader.base.clock import now_ns
from tests.benchmarks.goals import check_max, exit_code
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.nodes import Cluster
from tests.benchmarks.own import own_cluster, settle
from tests.support.redis_servers import RedisServers

HEARTBEAT_MS = LEASE_S * 1000 / 3
DURATION_S = 10 * LEASE_S
FAULT_AFTER_S = 2 * LEASE_S
WARM_UP_S = 10
"""Time for an agent to finish its start-up work."""


def subscribe(url: str) -> socket.socket:
    """Open a connection subscribed to one instance's renewal notifications."""
    parts = urlsplit(url)
    assert parts.hostname is not None
    assert parts.port is not None
    channel = socket.create_connection((parts.hostname, parts.port))
    channel.sendall(b"SUBSCRIBE leader:bench:0\r\n")
    channel.recv(65_536)
    return channel


def lateness_ms(urls: list[str], fault: Callable[[], object]) -> list[float]:
    """Return each renewal's delay beyond one heartbeat interval, at these instances.

    The fault is injected several heartbeats into the measurement.
    """
    selector = selectors.DefaultSelector()
    channels = [subscribe(url) for url in urls]
    for channel in channels:
        selector.register(channel, selectors.EVENT_READ)
    heard: dict[int, list[int]] = {channel.fileno(): [] for channel in channels}
    began = now_ns()
    strikes_at, ends_at = (began + int(seconds * 1e9) for seconds in (FAULT_AFTER_S, DURATION_S))
    struck = False
    while (now := now_ns()) < ends_at:
        if not struck and now >= strikes_at:
            fault()
            struck = True
        for key, _ in selector.select(((ends_at if struck else strikes_at) - now) / 1e9):
            if b"held" in key.fileobj.recv(65_536):
                heard[key.fd].append(now_ns())
    for channel in channels:
        channel.close()
    selector.close()
    return [
        (later - earlier) / 1e6 - HEARTBEAT_MS
        for moments in heard.values()
        for earlier, later in pairwise(moments)
    ]


def observe(cluster: Cluster, quorum: RedisServers, what: str, fault: Callable[[], object]) -> None:
    """Measure and print the effect of one fault at the first instance."""
    before = cluster.wait_for_leader().client.leadership()
    late = lateness_ms(quorum.urls[1:], fault)
    after = cluster.wait_for_leader().client.leadership()
    lost = int((before.node, before.term) != (after.node, after.term))
    renewals, leaderships = f"{what}: the latest renewal", f"{what}: leaderships lost"
    print(
        f"{what}: {len(late)} renewals of the others, the latest by {max(late):.1f} ms, "
        f"{check_max(renewals, max(late), 10, 'ms')}; lost: {lost}, {check_max(leaderships, lost, 0, '')}",
        flush=True,
    )


def main() -> int:
    """Run the benchmark; return 3 if a goal was missed."""
    with own_cluster(LEASE_S, 3, 3) as (cluster, quorum):
        settle(cluster, WARM_UP_S)
        observe(cluster, quorum, "an instance hung", lambda: quorum.hang(0))
        quorum.resume(0)
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
