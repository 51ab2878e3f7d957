"""Signals that end the demo early."""

import os
import signal

import pytest

from leader.cli.demo import exit_on_signal


def test_sighup_ends_demo() -> None:
    """SIGHUP means that the terminal was closed."""
    with pytest.raises(SystemExit) as ended, exit_on_signal():
        os.kill(os.getpid(), signal.SIGHUP)
    assert ended.value.code == 128 + signal.SIGHUP


def test_demo_ignores_sighup_under_nohup() -> None:
    """The demo continues without its terminal."""
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with exit_on_signal():
            os.kill(os.getpid(), signal.SIGHUP)
    finally:
        signal.signal(signal.SIGHUP, before)
