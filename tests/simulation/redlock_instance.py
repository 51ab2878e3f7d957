"""A model of Redlock's three Redis commands, which plugs into the simulated server.

A lock is a key with a TTL that expires by the server's own wall clock. As in Redis, a key that survives a
restart keeps its absolute expiry time.
Source: Redis documentation, "Distributed Locks with Redis".
"""

from dataclasses import dataclass
from enum import Enum

from leader.election.rules.calls import HeartbeatReply, QuorumCompatibilityKey
from tests.simulation.instance import InstanceSnapshot, ModelInstance, Request, ScriptResult
from tests.simulation.network import Network
from tests.simulation.server import Server
from tests.simulation.timeline import LEASE_MS

NO_CONFIGURATION = QuorumCompatibilityKey(0, "", 0)
NO_REPLY = HeartbeatReply("", 0, None, "", ())


class LockOperation(Enum):
    """The commands: `SET key value NX PX ttl`, and two scripts that compare the value first."""

    LOCK = "lock"
    EXTEND = "extend"
    UNLOCK = "unlock"


@dataclass(frozen=True, slots=True)
class Command(Request):
    """One command for one instance, delivered like a script call."""

    asked: LockOperation = LockOperation.LOCK
    value: str = ""
    serial: int = 0
    """The number of the client's round that sent it."""


@dataclass(frozen=True, slots=True)
class CommandResult(ScriptResult):
    """The result of a command."""

    done: bool = False


@dataclass(frozen=True, slots=True)
class Lock:
    """The key: its random value, and when it expires on the server's wall clock."""

    value: str
    expires_ms: int


@dataclass(frozen=True, slots=True)
class LockSnapshot(InstanceSnapshot):
    """A snapshot of a server's data: the lock key, if it exists."""

    lock: Lock | None = None


class LockInstance(ModelInstance):
    """An instance that stores the lock key of one election."""

    lock: Lock | None = None

    def snapshot(self) -> InstanceSnapshot:
        """Return a snapshot of the current data."""
        return LockSnapshot({}, None, "", {}, lock=self.lock)

    def restore(self, data: InstanceSnapshot) -> None:
        """Replace the current data with a snapshot."""
        super().restore(data)
        self.lock = data.lock if isinstance(data, LockSnapshot) else None

    def execute(self, request: Request, wall_ms: int) -> ScriptResult:
        """Execute one command at the given wall clock time."""
        assert isinstance(request, Command)
        if self.lock is not None and wall_ms > self.lock.expires_ms:
            self.lock = None
        return CommandResult("ok", NO_REPLY, (), done=self._carry_out_command(request, wall_ms))

    def _carry_out_command(self, command: Command, wall_ms: int) -> bool:
        mine = self.lock is not None and self.lock.value == command.value
        if command.asked is LockOperation.UNLOCK:
            self.lock = None if mine else self.lock
            return mine
        may = mine if command.asked is LockOperation.EXTEND else self.lock is None
        if may:
            self.lock = Lock(command.value, wall_ms + LEASE_MS)
        return may


class LockServer(Server):
    """A simulated server that stores a lock, with the usual hangs, restarts and clock steps."""

    def __init__(self, network: Network, name: str) -> None:
        super().__init__(network, name)
        self.model = LockInstance(name)

    def evict(self, election: str | None) -> None:
        """Evict the lock, which is the only key."""
        del election
        self.flush()
