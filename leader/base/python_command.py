"""The command line of a child process that runs one of this program's modules."""

import sys


def python_command() -> tuple[str, ...]:
    """Return the interpreter, with the options that make a child import the same libraries as this process.

    The working directory is never searched, since it may be an application's.
    """
    if sys.flags.isolated:
        return sys.executable, "-I"
    return (sys.executable, "-E", "-P") if sys.flags.ignore_environment else (sys.executable, "-P")
