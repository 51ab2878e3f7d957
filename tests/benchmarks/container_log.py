"""The time that `leader cron` takes to log 200,000 lines as JSON, against text, and its memory meanwhile.

    python -m tests.benchmarks.container_log

The job copies a file, so it waits only for the scheduler. Each time runs from the arrival of the line about
the run's start to that of its result, at the reader of the log's pipe. It needs root.
"""

import json
import os
import statistics
import sys
import time
from contextlib import ExitStack

from tests.benchmarks.container_cron import MAX_MB, scheduler_peak_mb
from tests.benchmarks.rows import OWN, Figure, exit_code, report_row
from tests.support.replicas import replica_group

LINES, ROUNDS, MAX_RATIO = 200_000, 7, 5
OUTPUTS = {
    "plain lines": lambda n: f"2026-01-14 02:00:00 INFO sent invoice {n} to its customer",
    "JSON lines": lambda n: json.dumps({"time": "2026-01-14T02:00:00Z", "level": "info", "invoice": n}),
}


class LoggingReplica:
    """The only replica of a cluster, whose log is a pipe to this process."""

    def __init__(self, stack: ExitStack, style: str) -> None:
        self._group, self._minute = stack.enter_context(replica_group(1)), 0
        self._reading, writing = os.pipe()
        stack.callback(os.close, self._reading)
        # Each run has its own job, since the runs are closer together than the gap.
        minutes = range(1, len(OUTPUTS) * ROUNDS + 1)
        crontab = "".join(f"{n} 12 * * * LEADER_JOB=report{n} cat output\n" for n in minutes)
        (self._group.app / "crontab").write_text(crontab)
        self._group.set_time(0)
        self.replica = self._group.add(entrypoint=f"exec leader cron --log {style} crontab", stdout=writing)
        os.close(writing)
        self._group.leader()

    def time_run_ms(self, output: str) -> float:
        """Let a job print this, and return how long its log took."""
        (self._group.app / "output").write_text(output)
        self._minute += 1
        self._group.set_time(self._minute, -2)
        count = self._read_until(b"started the run")
        started = time.perf_counter()
        count += self._read_until(b"done after")
        assert count >= LINES + 2, "lines were lost"
        return (time.perf_counter() - started) * 1000

    def _read_until(self, text: bytes) -> int:
        count, data = 0, b""
        while text not in data:
            data = os.read(self._reading, 2**20)
            assert data, "the replica has exited"
            count += data.count(b"\n")
        return count


def main() -> int:
    """Run the benchmark."""
    with ExitStack() as stack:
        as_text, as_json = LoggingReplica(stack, "text"), LoggingReplica(stack, "json")
        for name, make_line in OUTPUTS.items():
            output = "".join(f"{make_line(number)}\n" for number in range(LINES))
            pairs = [(as_text.time_run_ms(output), as_json.time_run_ms(output)) for _ in range(ROUNDS)]
            text_ms, json_ms = map(statistics.median, zip(*pairs, strict=True))
            figures = [
                Figure("time", json_ms, "ms"),
                Figure("ratio", json_ms / text_ms, "times text", most=MAX_RATIO),
            ]
            report_row(name, OWN, figures, f"{LINES} lines; the median of {ROUNDS} runs")
        memory = Figure("RSS", scheduler_peak_mb(as_json.replica), "MB", most=MAX_MB)
        report_row("the logging scheduler", OWN, [memory], "with its init process")
    return exit_code()


if __name__ == "__main__":
    sys.exit(main())
