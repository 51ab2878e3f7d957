"""Memory of `leader cron` beside its agent, and the starts of 200 lines that are due together.

    python -m tests.benchmarks.container_cron

Two replicas run for two minutes, as process 1 of their namespaces. It needs root.
The init process is a fork of the scheduler, so only its unshared pages are added to the scheduler's peak.
"""

import re
import sys
from collections import Counter
from pathlib import Path

from tests.benchmarks.lease import LEASE
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.replicas import Replica, replica_group

LINES, MINUTES, MAX_MB = 200, (1, 2), 25
COMMAND = r"echo $LEADER_JOB $(date '+\%-M \%S.\%N') >> starts; seq 100; sleep 40"


def main() -> int:
    """Run the benchmark."""
    with replica_group() as group:
        group.environment["LEADER_LEASE"] = LEASE
        leader = group.start("".join(f"* * * * * LEADER_JOB=job{n}; {COMMAND}\n" for n in range(LINES)))
        group.sleep_until(MINUTES[-1], 35)
        starts = [line.split() for line in group.lines("starts")]
        counts = Counter((job, int(minute)) for job, minute, _ in starts)
        wrong = sum(counts[f"job{number}", minute] != 1 for number in range(LINES) for minute in MINUTES)
        figures = [
            Figure("not started once", wrong, "", most=0),
            Figure("latest start", max(float(second) for *_, second in starts), "s"),
        ]
        report_row(f"{LINES} lines due together", OWN, figures, f"{len(MINUTES)} minutes")
        peak_mb = max(map(scheduler_peak_mb, group.replicas))
        ratio = peak_mb / peak_rss_mb(leader.agent.pid)
        figures = [Figure("RSS", peak_mb, "MB", most=MAX_MB), Figure("ratio", ratio, "times the agent")]
        report_row("the scheduler", OWN, figures, "with its init process")
        call_mb = sum(map(calls_mb, group.replicas)) / LINES
        report_row("a running call", OWN, [Figure("PSS", call_mb, "MB")], "without the job")
    return exit_code()


def peak_rss_mb(pid: int) -> float:
    """Return the highest resident memory of a process so far."""
    peak_kib = re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]
    return int(peak_kib) * 1024 / 1e6


def scheduler_peak_mb(replica: Replica) -> float:
    """Return the scheduler's peak, plus the unshared memory of the init process."""
    return peak_rss_mb(replica.scheduler.pid) + replica.init.memory_full_info().uss / 1e6


def calls_mb(replica: Replica) -> float:
    """Return the memory of all guards."""
    guards = [each for each in replica.init.children(recursive=True) if each.name() == "leader-once"]
    return sum(guard.memory_full_info().pss for guard in guards) / 1e6


if __name__ == "__main__":
    sys.exit(main())
