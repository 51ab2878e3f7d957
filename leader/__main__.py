"""Where the command `leader` starts: the fast paths of four commands, else the whole command line.

Cron asks `leader is-leader` before each job, on each node, so that one command is answered on a few
built-in modules, before anything else is loaded. `run`, `once` and `fence` start jobs, so they load
little, too, and so does `leader-once`. Nothing here may import more at the top.
"""

import posix
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

INTERRUPTED = 130
NOT_STARTED = 75
"""No job is started, and nothing is known of it."""


def main() -> None:
    """End the process with the command's exit code; Ctrl-C ends it with 130 and no traceback."""
    try:
        run_fast(*sys.argv[1:2])
        if sys.argv[1:2] == ["agent"]:
            if "--dev" not in sys.argv:
                let_reload_wait()
            leave_first_place()
        from leader.cli.main import main as command_line

        sys.exit(command_line())
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except OSError as error:  # the whole command line sees to its own
        sys.exit(give_up(error))
    except ImportError as error:  # a Python that was built without a part of its library, such as ctypes
        sys.stderr.write(f"leader: this Python lacks a part of its library ({error}): install all of it\n")
        sys.exit(NOT_STARTED)


def shell() -> None:
    """End the process as `leader-once`, the shell of a crontab, which is a program of its own."""
    load_fast()
    from leader.jobs.crontab_shell import PROGRAM
    from leader.jobs.crontab_shell import main as run

    end_loading()
    try:
        code = run(sys.argv[1:])
    except KeyboardInterrupt:
        code = INTERRUPTED
    except OSError as error:
        code = give_up(error, PROGRAM)
    posix._exit(code)  # noqa: SLF001 - its public name


def give_up(error: OSError, program: str = "") -> int:
    """The exit code of a job that the system did not let start, with the reason on standard error."""
    from leader.errors import shortage

    told = shortage(error) or f"the system does not let it go on: {error}"
    sys.stderr.write(f"{program or f'leader {sys.argv[1]}'}: {told}\n")
    return NOT_STARTED


def run_fast(command: str = "") -> None:
    """End the process with the code of a command in a hurry; return if it is none, or help is asked for."""
    if command == "is-leader":
        from leader.fastpath import is_leader

        end_fast(is_leader)
    load_fast()
    if command == "run":
        from leader.jobs.run import main as run
    elif command == "once":
        from leader.jobs.once import main as run
    elif command == "fence":
        from leader.jobs.fence import main as run
    else:
        return
    end_loading()
    end_fast(run)


def load_fast() -> None:
    """Search for no garbage while modules load: there is none, and a reload, a job or a person waits.

    Who goes on for longer begins to then.
    """
    import gc

    gc.disable()


def end_loading() -> None:
    """Search from now on, but not through what is loaded, which the processes of a job share."""
    import gc

    gc.freeze()
    gc.enable()


def let_reload_wait() -> None:
    """Keep a SIGHUP until the agent listens to signals: until then it would end the process.

    The file may have been read before it came, so it is not ignored. A development agent first starts
    servers, which would be deaf to it.
    """
    import signal

    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})


def leave_first_place() -> None:
    """Go on as a child of this process, before it has grown, if it is the first of a container."""
    if posix.getpid() == 1:
        from leader.cli.pid1 import go_on_as_child

        go_on_as_child()


def end_fast(command: "Callable[[list[str]], int | None]") -> None:
    """End the process with what the command returns, if it returns a code.

    Nothing is buffered and nothing is open by then, so the interpreter need not be taken down first.
    """
    try:
        code = command(sys.argv[2:])
    except KeyboardInterrupt:
        code = INTERRUPTED
    if code is not None:
        posix._exit(code)  # noqa: SLF001 - its public name


if __name__ == "__main__":
    main()
