"""The attempts of `leader once --retries`, with a fake agent and real commands."""

import subprocess
import sys

import pytest

from leader.election.rules.drains import DrainPhase
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.api.fakes import FakeSource, thread


def run_once(path, script, *options, draining=False):
    """Run a script with two retries and a line of input; return the process and the reported states."""
    source = FakeSource()
    source.decides.set()
    source.operator.drain_phase = DrainPhase.WAITING_FOR_JOBS if draining else None
    command = [sys.executable, "-m", "leader", "once", "report", "--socket", path, *options]
    command += ["--retries", "2", "--retry-delay", "1ms", "-c", script]
    with thread(path, source):
        done = subprocess.run(
            command, input="line\n", capture_output=True, text=True, check=False, timeout=WAIT_TIMEOUT_S
        )
    return done, {run.state for run in source.ended}


@pytest.mark.parametrize(("successful", "attempts", "state"), [(2, "12", "done"), (4, "123", "failed")])
def test_failed_command_is_repeated_with_its_input_until_it_succeeds(path, successful, attempts, state):
    """Only the last attempt is reported, and cron has no message to mail."""
    done, states = run_once(path, f"echo $LEADER_ATTEMPT $(cat); test $LEADER_ATTEMPT = {successful}")
    assert done.stdout.splitlines() == [f"{attempt} line" for attempt in attempts]
    assert (done.returncode, done.stderr, states) == (int(state == "failed"), "", {state})


@pytest.mark.parametrize(
    ("options", "draining", "reason"), [((), True, "handing over"), (("--force",), False, "a forced run")]
)
def test_denied_retry_ends_the_run_as_failed_with_the_reason(path, options, draining, reason):
    """Either the agent or the guard may deny it."""
    done, states = run_once(path, "echo $LEADER_ATTEMPT; exit 3", *options, draining=draining)
    assert (done.returncode, done.stdout, states) == (3, "1\n", {"failed"})
    assert reason in done.stderr
