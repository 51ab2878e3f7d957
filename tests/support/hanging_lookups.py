"""Run `leader` with user and group lookups that hang while the file `hang` is in its runtime directory.

A lookup on the main thread does not hang. Its stack is appended to the file `blocking-lookups` instead.
"""

import grp
import os
import pwd
import runpy
import threading
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path


def look_up(function: Callable, *arguments: object) -> object:
    """Call a lookup function once the test allows it."""
    directory = Path(os.environ["LEADER_RUNTIME_DIR"])
    if threading.current_thread() is threading.main_thread():
        with (directory / "blocking-lookups").open("a") as file:
            traceback.print_stack(limit=5, file=file)
    else:
        while (directory / "hang").exists():
            time.sleep(0.02)
    return function(*arguments)


if __name__ == "__main__":
    for module, names in (
        (pwd, ("getpwuid", "getpwnam", "getpwall")),
        (grp, ("getgrgid", "getgrnam", "getgrall")),
        (os, ("getgrouplist", "initgroups", "getlogin")),
    ):
        for name in names:
            setattr(module, name, partial(look_up, getattr(module, name)))
    runpy.run_module("leader", run_name="__main__")
