"""The relay that forwards a job's output and keeps its tail."""

import errno
import subprocess
import sys
from subprocess import PIPE

from leader.guards.output_relay import TAIL_BYTES
from tests.support.polling import WAIT_TIMEOUT_S

PROGRAM = """
import os, sys
from leader.guards.output_relay import JobOutputRelay

relay = JobOutputRelay()
with relay:
    os.system("seq 100000")
relay.wait_drained()
sys.stderr.buffer.write(relay.tail)
sys.exit(relay.write_errno)
"""
WRAPPER = """
import subprocess, sys
from leader.guards import output_relay

output_relay.EOF_TIMEOUT_NS, output_relay.TIMEOUT_MARK_NS = (int(word) * 10**9 for word in sys.argv[1:3])
relay = output_relay.JobOutputRelay()
with relay:
    subprocess.run(sys.argv[3:])
relay.wait_drained()
print(relay.tail)
"""
DAEMON = "sh", "-c", "exec 3<&0; cat <&3 &"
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


def relayed(*command: str, eof_timeout_s: int, mark_s: int = 1000) -> list[str]:
    """Return a command that runs another behind a relay, and then prints the tail."""
    return [sys.executable, "-c", WRAPPER, str(eof_timeout_s), str(mark_s), *command]


def test_outer_relays_do_not_wait_again_for_a_daemon():
    """The daemon can still write through all three."""
    command = relayed(*relayed(*relayed(*DAEMON, eof_timeout_s=0), eof_timeout_s=1000), eof_timeout_s=1000)
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE) as process:
        assert process.wait(WAIT_TIMEOUT_S) == 0
        assert process.communicate(b"late\n")[0].endswith(b"\nlate\n")


def test_outer_relay_waits_again_after_the_timeout_mark_has_expired():
    """The inner job's background process prints after the outer script has ended."""
    inner = relayed("sh", "-c", "(sleep 1; echo last) &", eof_timeout_s=0, mark_s=0)
    wait_for_unlock = f"{sys.executable} -c 'import os; os.lockf(1, os.F_LOCK, 0)'"
    command = relayed("sh", "-c", f'"$@"; {wait_for_unlock}', "sh", *inner, eof_timeout_s=1000)
    done = subprocess.run(command, capture_output=True, check=True, timeout=WAIT_TIMEOUT_S)
    assert rb"last\n" in done.stdout.splitlines()[-1]
