"""Calls of the C library, for the system calls that Python lacks."""

import _ctypes  # the `ctypes` package would add a tenth to the CPU time of each job
import os


class _CFunction(_ctypes.CFuncPtr):
    """A C function that returns an integer."""

    _flags_ = _ctypes.FUNCFLAG_CDECL | _ctypes.FUNCFLAG_USE_ERRNO


def call_libc(name: str, *arguments: int | bytes) -> int:
    """Call a function that returns -1 on failure, and return its result.

    Raises:
        OSError: the function has failed, or does not exist.
    """
    program = _ctypes.dlopen(None)  # type: ignore[arg-type] # None stands for the running program
    result: int = _CFunction(_ctypes.dlsym(program, name))(*arguments)
    if result == -1:
        number = _ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
