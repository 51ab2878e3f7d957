"""What ends the demo before its story is told."""

import os
import signal

import pytest

from leader.cli.demo import exit_on_signal


def test_a_hang_up_ends_it() -> None:
    """Its terminal was closed."""
    with pytest.raises(SystemExit) as ended, exit_on_signal():
        os.kill(os.getpid(), signal.SIGHUP)
    assert ended.value.code == 128 + signal.SIGHUP


def test_a_hang_up_that_nohup_ignores_does_not_end_it() -> None:
    """It goes on without its terminal."""
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with exit_on_signal():
            os.kill(os.getpid(), signal.SIGHUP)
    finally:
        signal.signal(signal.SIGHUP, before)
