"""Interpreter settings that keep the agent small and its pauses short."""

import gc
import importlib
import sys

THREAD_SWITCH_INTERVAL_S = 0.0001
"""A fiftieth of the default, so that a thread's disk write does not delay a handover."""
PARTLY_USED_PACKAGES = ("redis", "redis.asyncio", "redis.commands", "prometheus_client")
"""Packages whose `__init__.py` imports all their modules, of which the agent needs few."""


def defer_unused_imports() -> None:
    """Import `PARTLY_USED_PACKAGES` without their modules. Call this before anything else imports them.

    For example, the agent needs only redis-py's connections, but `import redis` also loads the clients for
    clusters and Sentinel, and a method for every Redis command. The unused modules take about 7 MB in all.
    With lazy imports in `__init__.py`, a module is loaded only if other code names it. All other files keep
    their normal imports, so everything that the agent uses is still loaded at its start.
    """
    sys.set_lazy_imports("all")
    try:
        for package in PARTLY_USED_PACKAGES:
            importlib.import_module(package)
    finally:
        sys.set_lazy_imports("normal")


def tune_interpreter() -> None:
    """Shorten the pauses that garbage collection and other threads cause. Call this after all imports."""
    gc.freeze()  # otherwise each full collection would scan all imported modules while renewals wait
    gc.enable()  # the entry point disables it during the imports
    sys.setswitchinterval(THREAD_SWITCH_INTERVAL_S)
