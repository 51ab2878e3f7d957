"""The exception hierarchy and its exit codes.

    LeaderError                         1  base class; never raised itself
    ├── UsageError                      2  invalid command line or library call
    │   └── UnknownElection             2  no election of that name; the message names those that exist
    ├── ConfigurationError             78  invalid configuration file or environment
    ├── AgentAlreadyRunningError       75  another agent holds the socket or the state directory
    ├── AgentUnreachable                3  the agent is down or hung, access is denied, or a response is stale
    │   ├── AgentResponseLostError      3  no response arrived; the request may still be executed
    │   └── RouteUnavailableError       3  the agent responded with an error, as when a feature is down
    ├── LeadershipLost                 75  this node no longer leads, so its work must stop
    ├── Undecided                      75  a tick was not claimed in time, and no other claim is known
    ├── Refused                         1  the agent or the operating system denied the operation
    ├── TermPersistenceError            1  a term could not be written to disk, so nothing is claimed with it
    └── RedisServerUnusableError        1  a Redis server cannot vote

Every message is one sentence that says what happened, where, and what to do. Expected outcomes, such
as a refused call or a lost lease, are values of the protocol and not in this tree.
"""

import errno
from _collections_abc import Iterable

RESOURCE_ERRNOS = (errno.EAGAIN, errno.EMFILE, errno.ENFILE, errno.ENOMEM)
UNWRITABLE_DISK_ERRNOS = (errno.EDQUOT, errno.ENOSPC, errno.EROFS)


class LeaderError(Exception):
    """Base class for expected errors, which are shown to the user as one sentence.

    The sentence is "fault: advice". An error that is raised with the whole sentence has no separate `advice`.
    """

    exit_code = 1

    def __init__(self, fault: str = "", advice: str = "") -> None:
        self.fault, self.advice = fault, advice
        super().__init__(f"{fault}: {advice}" if advice else fault)


class UsageError(LeaderError):
    """The command line or the arguments of a library call are invalid."""

    exit_code = 2


class UnknownElection(UsageError):
    """The requested election does not exist."""


class ConfigurationError(LeaderError):
    """The configuration is invalid; `problems` has one message per error.

    `is_temporary` means that all of them can pass without an edit, as when a password file arrives late.
    """

    exit_code = 78

    def __init__(self, problems: str | Iterable[str], *, is_temporary: bool = False) -> None:
        self.problems = (problems,) if isinstance(problems, str) else tuple(problems)
        self.is_temporary = is_temporary
        super().__init__("\n".join(self.problems))


class AgentAlreadyRunningError(LeaderError):
    """Another agent holds the socket or the state directory."""

    exit_code = 75


class AgentUnreachable(LeaderError):
    """The local agent could not be contacted or did not respond in time, so its state is unknown."""

    exit_code = 3


class AgentResponseLostError(AgentUnreachable):
    """A request was sent but no response arrived; the agent may still execute it."""


class RouteUnavailableError(AgentUnreachable):
    """The agent responded with an error, for example because the route's feature is down.

    A screen may then leave out that part, since the verdict names each failed feature. It must not do so
    after a timeout, of which the verdict knows nothing.
    """


class LeadershipLost(LeaderError):
    """Raised when the node loses its leadership after the caller's work began, so that work must stop."""

    exit_code = 75


class Undecided(LeaderError):
    """Raised when the cluster cannot decide in time which node executes a scheduled run of a job.

    The caller must not start the job, because another process may already have started it.
    """

    exit_code = 75


class Refused(LeaderError):
    """The agent or the operating system denied the operation."""


class TermPersistenceError(LeaderError):
    """The election's term number could not be saved to disk (rule R9 in DESIGN.md).

    The agent keeps renewing the leases that it holds, but acquires no new ones.
    """


class RedisServerUnusableError(LeaderError):
    """A Redis server cannot be used for elections; the message names the server and suggests a fix."""


def explain_resource_error(error: OSError) -> tuple[str, str] | None:
    """Return the fault and the advice if the system ran out of processes, file descriptors or memory."""
    fault = f"no process or open file is left here ({error.strerror})"
    advice = "raise `ulimit -u` or `ulimit -n`, or try again later"
    return (fault, advice) if error.errno in RESOURCE_ERRNOS else None


def describe_resource_error(error: OSError) -> str:
    """Return the parts of `explain_resource_error` as one sentence, or "" for any other error."""
    return ": ".join(explain_resource_error(error) or ())


def describe_error(error: BaseException, known_path: object = "") -> str:
    """Return the cause of an error in the system's words, such as "/etc/x: Permission denied".

    Use it in place of `str(error)`, which is Python's text: "[Errno 13] Permission denied: '/etc/x'". The
    file is left out if it is `known_path`, which the caller's sentence already has. Any error other than
    the system's or leader's comes from data that could not be parsed or passed on.
    """
    if isinstance(error, LeaderError):
        return str(error)
    if not isinstance(error, OSError):
        return "invalid content"
    if not error.strerror:  # leader's own text, or a timeout
        return str(error) or ("timed out" if isinstance(error, TimeoutError) else "the connection was lost")
    file = error.filename.decode(errors="replace") if isinstance(error.filename, bytes) else error.filename
    return f"{file}: {error.strerror}" if file and str(file) != str(known_path) else error.strerror


def is_disk_unwritable(error: BaseException | None) -> bool:
    """Return whether the error says that a file system is full or read-only."""
    return isinstance(error, OSError) and error.errno in UNWRITABLE_DISK_ERRNOS


class suppress:  # noqa: N801 - the standard library's name
    """A context that ignores the given exceptions, like `contextlib.suppress`.

    Importing `contextlib` would take a tenth of the time that `leader once` needs to start a job.
    """

    def __init__(self, *kinds: type[BaseException]) -> None:
        self._kinds = kinds

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, self._kinds)


def shell_exit_code(code: int) -> int:
    """Convert the `returncode` of a subprocess to the exit code that a shell would report."""
    return code if code >= 0 else 128 - code
