"""Interpreter settings that keep the agent's pauses short."""

import gc
import sys

THREAD_SWITCH_INTERVAL_S = 0.0001
"""A fiftieth of the default, so that a thread's disk write does not delay a handover."""


def tune_interpreter() -> None:
    """Shorten the pauses that garbage collection and other threads cause. Call this after all imports."""
    gc.freeze()  # otherwise each full collection would scan all imported modules while renewals wait
    gc.enable()  # the entry point disables it during the imports
    sys.setswitchinterval(THREAD_SWITCH_INTERVAL_S)
