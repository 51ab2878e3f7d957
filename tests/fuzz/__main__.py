"""The fuzzers of requests, replies, peers' messages and crontabs: `python -m tests.fuzz --count 1000000`."""

import argparse
import sys
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor

from leader.base import clock
from tests.fuzz.crontabs import run_crontabs, run_shell_lines
from tests.fuzz.job_settings import run_settings_requests
from tests.fuzz.peers import run_peer_messages
from tests.fuzz.runs import run_messages, run_replies, run_requests

CHUNK = 5000
MESSAGES_SHARE = 10
"""One in this many reply cases is a pub/sub connection, which takes ten times as long."""


def run_all(run: Callable[[int, int], Counter[str]], count: int, jobs: int) -> Counter[str]:
    """Run `count` seeds from 0 in parallel and count the outcomes."""
    with ProcessPoolExecutor(jobs) as pool:
        starts = range(0, count, CHUNK)
        chunks = [pool.submit(run, first, min(CHUNK, count - first)) for first in starts]
        account: Counter[str] = Counter()
        for chunk in chunks:
            account += chunk.result()
        return account


def main() -> None:
    """Run all fuzzers and print their input counts, outcomes and durations."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--count", type=int, default=1_000_000)
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--only", default="", help="run only the fuzzers whose name contains this")
    chosen = parser.parse_args()
    messages = chosen.count // MESSAGES_SHARE
    for name, run, count in (
        ("requests", run_requests, chosen.count),
        ("requests with job settings", run_settings_requests, messages),
        ("replies", run_replies, chosen.count - messages),
        ("replies that are published", run_messages, messages),
        ("exchanges between peers", run_peer_messages, messages),
        ("shell lines", run_shell_lines, chosen.count),
        ("crontabs", run_crontabs, chosen.count),
    ):
        if chosen.only not in name:
            continue
        began = clock.now_ns()
        account = run_all(run, count, chosen.jobs)
        seconds = (clock.now_ns() - began) / 1e9
        sys.stdout.write(f"{account.total()} {name} in {seconds:.0f} s: {dict(account.most_common())}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
