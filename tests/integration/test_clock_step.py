"""A call of `once` that waits while the wall clock is stepped does not start its job."""

import socket
from pathlib import Path

from leader.api.claims import JobClaimRetryState, JobInvocation, claim_tick
from leader.base import clock
from leader.fastpath import receive_headers
from tests.integration.long_leases import seeded_quorum
from tests.integration.test_frozen import WallClock
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.job_api import run_job
from tests.support.polling import until

TWO_YEARS_S = 2 * 365 * 24 * 3600
GAP_MS = 45_000


def call_at(node: Node, ahead_s: int, wait_ms: int) -> JobClaimRetryState:
    """Build a call of the job by a cron whose clock is ahead of the real one."""
    call = JobInvocation(str(node.socket), "backup", "default")
    call.tick_ms += ahead_s * 1000
    return JobClaimRetryState(call, {}, GAP_MS, wait_ms)


def test_call_that_waits_through_a_large_step_neither_repeats_a_run_nor_blocks_the_next(
    tmp_path: Path,
) -> None:
    """The follower boots two years ahead, is corrected while its call waits, and then becomes the leader."""
    with (
        seeded_quorum() as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, "10s"), "a", quorum) as cluster,
        socket.socket(socket.AF_UNIX) as connection,
    ):
        first, second = cluster.wait_for_leader(), cluster.add("b")
        wall_clock = WallClock(tmp_path, second)
        wall_clock.jump(TWO_YEARS_S)
        second.start()
        assert run_job(first, "backup", gap_ms=GAP_MS) == "yours"
        until(lambda: all(vote["holder"] == "a" for vote in second.votes()), "b has read all servers")

        # Without a step, the call is reported as missed, and the error names the clock.
        missed = claim_tick(call_at(second, TWO_YEARS_S, wait_ms=0))
        assert missed["leader-claim"] == "missed"
        assert "clock" in missed["leader-error"]

        waiting = call_at(second, TWO_YEARS_S, wait_ms=35_000)
        connection.connect(str(second.socket))
        connection.sendall(waiting.request())
        for _ in range(3):
            second.status()  # the agent reads requests in order, so the call waits after this
        wall_clock.jump(-TWO_YEARS_S)
        first.stop()
        response = waiting.call.parse_claim_response(
            receive_headers(connection, clock.now_ns() + clock.MINUTE_NS)
        )
        until(second.leads, "b takes over")
        next_run = claim_tick(call_at(second, 60, wait_ms=30_000))

        assert (response["leader-claim"], next_run["leader-claim"]) == ("missed", "yours")
        assert "clock was stepped" in response["leader-error"]
