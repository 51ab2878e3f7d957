"""The relay that forwards a job's output and keeps its tail."""

import errno
import subprocess
import sys

from leader.jobs.output_relay import TAIL_BYTES
from tests.support.polling import WAIT_TIMEOUT_S

PROGRAM = """
import os, sys
from leader.jobs.output_relay import JobOutputRelay

relay = JobOutputRelay()
with relay:
    os.system("seq 100000")
relay.wait_drained()
sys.stderr.buffer.write(relay.tail)
sys.exit(relay.write_errno)
"""
COMMAND = [sys.executable, "-c", PROGRAM]
OUTPUT = b"".join(b"%d\n" % number for number in range(1, 100_001))


def test_relay_forwards_all_output_and_keeps_its_tail():
    """The output is larger than a pipe."""
    done = subprocess.run(COMMAND, capture_output=True, check=True, timeout=WAIT_TIMEOUT_S)
    assert (done.stdout, done.stderr) == (OUTPUT, OUTPUT[-TAIL_BYTES:])


def test_relay_reports_a_full_disk_and_still_keeps_the_tail():
    """The job itself sees no write error."""
    command = ["sh", "-c", '"$@" >/dev/full', "sh", *COMMAND]
    done = subprocess.run(command, capture_output=True, check=False, timeout=WAIT_TIMEOUT_S)
    assert (done.returncode, done.stderr) == (errno.ENOSPC, OUTPUT[-TAIL_BYTES:])
