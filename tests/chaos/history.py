"""The record of a run: probe responses, releases, job starts, daemons, alerts and faults.

All timestamps are nanoseconds on the host's boot clock. The files are JSON Lines, so a run can be checked
again later. This module depends only on the user-visible behavior of `leader`.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

NS_PER_S = 1_000_000_000
MILLISECOND_NS = 1_000_000
CHANGED = "quorum changed"
"""The operator's action on one node. It is not a fault, but it restarts the agent."""
SET_CLOCK = "agent's clock set"
"""The kind of fault that sets a node's wall clock by more than a tenth of the lease."""
DAEMON_CRASHED, DAEMON_BROKEN = "daemon crashed", "daemon broken"
"""The kinds of fault after which a service's restart may be delayed by a backoff."""


@dataclass(frozen=True, slots=True)
class ProbeResponse:
    """A node's response to a leadership probe, with send and receive times."""

    asked: str
    """The probed node."""
    sent: int
    received: int
    status: int
    """200 if the node is the leader, 503 if not."""
    term: int = 0
    node: str = ""
    """The node name in the response."""
    remaining_ms: int = 0

    @property
    def is_yes(self) -> bool:
        """Return whether the node reported being the leader."""
        return self.status == 200

    @property
    def end(self) -> int:
        """Return the lease's expiry time, counted from when the request was sent."""
        return self.sent + self.remaining_ms * MILLISECOND_NS


@dataclass(frozen=True, slots=True)
class Release:
    """A server's notification that a term was released."""

    term: int
    at: int


@dataclass(frozen=True, slots=True)
class Tick:
    """A scheduled time at which every node called `leader once` for a job."""

    number: int
    job: str
    at: int
    wait: int
    """Max wait in nanoseconds."""
    fails: bool = False
    """Whether the job exits with an error."""


@dataclass(frozen=True, slots=True)
class JobStart:
    """The start of a tick's job on a node."""

    number: int
    node: str


@dataclass(frozen=True, slots=True)
class DaemonEvent:
    """An event that a copy of the service's daemon has recorded."""

    event: str
    """`started`, `stopping`, `stopped`, `failed` at its start, or `conflict` if another copy had the lock."""
    at: int
    node: str
    term: int
    pid: int


@dataclass(frozen=True, slots=True)
class ServiceRecovery:
    """A fault-free period in which the nodes agreed on a leader, and the lab waited for its daemon."""

    begin: int
    end: int
    is_running: bool
    """Whether the daemon was running at the end."""


@dataclass(frozen=True, slots=True)
class AlertMessage:
    """A message that an agent passed to its alert command."""

    at: int
    """When the lab read it, which is up to a tick period after it was sent."""
    jobs: tuple[str, ...]
    text: str


@dataclass(frozen=True, slots=True)
class FaultInterval:
    """The interval and targets of an injected fault."""

    kind: str
    begin: int
    end: int
    touches: tuple[str, ...] = ()
    """Such as `agent:a`, `service:a`, `server:1`, `link:a:1`."""
    forgets: tuple[int, ...] = ()
    """Servers whose tick records are unreliable because of possible data loss or a wrong clock."""


@dataclass(frozen=True, slots=True)
class RecoveryPeriod:
    """A fault-free period in which the lab waited for all nodes to agree on a leader, and for the records."""

    begin: int
    answered: int | None
    """Time by which all agents responded, including restarted ones; None if they never did."""
    agreed: int | None
    """Time at which all nodes named the same leader; None if they never did."""
    end: int
    restored: int | None
    """Time by which a majority of the servers had all job histories again; None if they never did."""


@dataclass(frozen=True, slots=True)
class Overload:
    """An interval in which runnable agents had to wait for a CPU."""

    begin: int
    end: int


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """An agent's file descriptor count and resident bytes at two fault-free times."""

    node: str
    descriptors: tuple[int, int]
    resident: tuple[int, int]


@dataclass(slots=True)
class History:
    """All data recorded in a run."""

    servers: int
    lease_ms: int
    answers: list[ProbeResponse] = field(default_factory=list)
    releases: list[Release] = field(default_factory=list)
    ticks: list[Tick] = field(default_factory=list)
    starts: list[JobStart] = field(default_factory=list)
    faults: list[FaultInterval] = field(default_factory=list)
    recoveries: list[RecoveryPeriod] = field(default_factory=list)
    overloads: list[Overload] = field(default_factory=list)
    """In chronological order."""
    sizes: list[ResourceUsage] = field(default_factory=list)
    jumps: dict[str, int] = field(default_factory=dict)
    """Number of wall clock jumps logged, by node."""
    changes: int = 0
    """Number of completed two-step quorum changes."""
    crashes: list[str] = field(default_factory=list)
    """One message per unexpected exit of an agent or a `leader run`, and per log with a traceback."""
    alerts: list[AlertMessage] = field(default_factory=list)
    alerts_until: int = 0
    """The time up to which alerts were recorded."""
    daemons: list[DaemonEvent] = field(default_factory=list)
    service_recoveries: list[ServiceRecovery] = field(default_factory=list)

    @property
    def majority(self) -> int:
        """Return the number of servers in a majority."""
        return self.servers // 2 + 1


@dataclass(frozen=True, slots=True, order=True)
class Violation:
    """The time, rule and description of a violated guarantee."""

    at: int
    rule: str
    what: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.what}"


def quiet_ns(history: History, begin: int, end: int) -> int:
    """Return the longest continuous time without overload between `begin` and `end`."""
    within = [one for one in history.overloads if begin < one.end and one.begin < end]
    begins = [begin, *(one.end for one in within)]
    ends = [*(one.begin for one in within), end]
    return max(0, *(after - before for before, after in zip(begins, ends, strict=True)))


def read_json_lines(file: Path) -> Iterator[dict[str, Any]]:
    """Yield the objects of a JSON Lines file, ignoring an incomplete last line."""
    if file.exists():
        for line in file.read_text().splitlines(keepends=True):
            if line.endswith("\n"):
                yield json.loads(line)


def parse_responses(lines: Iterable[dict[str, Any]]) -> list[ProbeResponse]:
    """Parse the responses recorded by the prober."""
    return [ProbeResponse(**line) for line in lines]


def parse_daemon_events(lines: Iterable[dict[str, Any]]) -> list[DaemonEvent]:
    """Parse the events recorded by the daemons."""
    return [DaemonEvent(**line) for line in lines]


def parse_releases(lines: Iterable[dict[str, Any]]) -> list[Release]:
    """Parse the releases recorded by the listener."""
    return [Release(**line) for line in lines]
