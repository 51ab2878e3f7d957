"""Keep a module that the agent does not use out of its memory."""

import importlib.util
import sys


def defer_metadata_import() -> None:
    """Make `importlib.metadata` load at its first use. Call this before importing redis-py.

    redis-py imports it for a version number that the agent never sends, at a cost of 2 MB.
    """
    name = "importlib.metadata"
    if name in sys.modules or (spec := importlib.util.find_spec(name)) is None or spec.loader is None:
        return
    spec.loader = importlib.util.LazyLoader(spec.loader)
    vars(importlib)["metadata"] = sys.modules[name] = module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
