"""A simulated server: a model instance with a wall clock that can hang, stop, lose data or roll back."""

from collections import deque
from collections.abc import Callable
from dataclasses import replace

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import MAX_TERM, LeaseHolder
from tests.simulation.instance import EMPTY_SNAPSHOT, InstanceSnapshot, ModelInstance, ScriptResult
from tests.simulation.network import InFlightRequest, Network
from tests.simulation.timeline import WALL_MS

MAX_SNAPSHOTS = 6
IMPLAUSIBLE_TERM = MAX_TERM - 1
LONG_AGO_NS = 2**62


class Server:
    """One Redis server, which receives requests and sends replies and notifications."""

    def __init__(self, network: Network, name: str, wall_ms: int = WALL_MS) -> None:
        self.network = network
        self.time = network.time
        self.name = name
        self.model = ModelInstance(name)
        self.up = True
        self.hung = False
        self.losses = 0
        """Number of times that it lost some or all of its data."""
        self.runs_lost = 0
        """Number of times that it lost run records."""
        self.lost_at = -LONG_AGO_NS
        """Time of the last loss of run records."""
        self.on_ticks: Callable[[Server, InFlightRequest, ScriptResult], None] | None = None
        """Called after each script call that concerns job runs."""
        self._wall_ms = wall_ms
        self._wall_rate = 1
        self._waiting: list[InFlightRequest] = []
        self._snapshots: deque[InstanceSnapshot] = deque([EMPTY_SNAPSHOT], maxlen=MAX_SNAPSHOTS)

    @property
    def wall_ms(self) -> int:
        """Return the current wall clock time."""
        return self._wall_ms + self.time.now // MILLISECOND_NS * self._wall_rate

    def arrive(self, sent: InFlightRequest) -> None:
        """Handle a request; a hung server queues it until it resumes."""
        if not self.up:
            self.network.refuse(sent)
        elif self.hung:
            self._waiting.append(sent)
            self.network.expect_silence(sent)
        else:
            executed = self.model.execute(sent.request, self.wall_ms)
            self.network.reply(sent, executed)
            if executed.notices:
                self.network.publish(self, executed.notices)
            if executed.runs:
                self.network.publish(self, executed.runs)
            if executed.published_shared:
                self.network.publish(self, executed.published_shared)
            if self.on_ticks is not None and executed.ticks is not None:
                self.on_ticks(self, sent, executed)

    # Faults.

    def save(self) -> None:
        """Save a snapshot that a later fault may restore."""
        self._snapshots.append(self.model.snapshot())

    def older(self) -> InstanceSnapshot:
        """Return a random saved snapshot."""
        return self.time.random.choice(self._snapshots)

    def restart(self, data: InstanceSnapshot | None = None) -> None:
        """Restart as a new process with `data`, by default the current data."""
        self.up, self.hung = True, False
        self._waiting.clear()
        if data is not None:
            self._lose()
        self.model.restart(self.model.snapshot() if data is None else data)
        what = "all its data" if data is None else "older data" if data.records else "no data"
        self.time.tell(f"{self.name} restarts with {what}")

    def roll_back(self, data: InstanceSnapshot) -> None:
        """Revert to older data under the same `run_id`, as after replicating from a lagging server."""
        self._lose()
        self.model.roll_back(data)
        self.time.tell(f"{self.name} is rolled back")

    def change_id(self) -> None:
        """Change the replication ID and keep all data."""
        self.model.change_id()
        self.time.tell(f"{self.name} has another replication id")

    def _lose(self) -> None:
        self.losses += 1
        self.runs_lost += 1
        self.lost_at = self.time.now

    def flush(self) -> None:
        """Delete all data and keep running."""
        self._lose()
        self.model.restore(EMPTY_SNAPSHOT)
        self.time.tell(f"{self.name} is flushed")

    def evict(self, election: str | None) -> None:
        """Evict the election's record, or the configuration if `election` is None."""
        if election is None:
            self.model.configuration, self.model.configured_by = None, ""
        else:
            self.losses += 1
            self.model.records.pop(election, None)
        self.time.tell(f"{self.name} evicts {election or 'the configuration'}")

    def go_down(self) -> None:
        """Shut down and refuse all requests."""
        self.up = False
        self._waiting.clear()
        self.time.tell(f"{self.name} goes down")

    def hang(self) -> None:
        """Suspend processing and queue incoming requests."""
        self.hung = True
        self.time.tell(f"{self.name} hangs")

    def go_on(self) -> None:
        """Resume after a hang and execute the queued requests."""
        if self.hung:
            self.hung = False
            self.time.tell(f"{self.name} goes on")
            waiting, self._waiting = self._waiting, []
            for sent in waiting:
                self.arrive(sent)

    @property
    def lies(self) -> bool:
        """Return whether any record has an implausible term."""
        return any(record.term == IMPLAUSIBLE_TERM for record in self.model.records.values())

    def lie(self, election: str) -> None:
        """Store an implausible term for an election, as after a manual edit."""
        record = self.model.records.get(election)
        if record is not None:
            self.model.records[election] = replace(record, term=IMPLAUSIBLE_TERM)
            self.time.tell(f"{self.name} lies about the term of {election}")

    def forge_holder(self, election: str, node: str, term_increase: int) -> None:
        """Make an election's record name another holder, as a hostile server could."""
        record = self.model.records[election]
        holder = LeaseHolder(node, "forged", record.term + term_increase)
        self.model.records[election] = replace(record, holder=holder, term=max(record.term, holder.term))
        self.time.tell(f"{self.name} pretends that {holder} holds {election}")

    def repent(self) -> None:
        """Evict all records with an implausible term."""
        for election in [
            name for name, record in self.model.records.items() if record.term == IMPLAUSIBLE_TERM
        ]:
            self.evict(election)

    def set_wall(self, wall_ms: int) -> None:
        """Freeze the wall clock at the given time."""
        self._wall_ms, self._wall_rate = wall_ms, 0

    def step_wall(self, step_ms: int) -> None:
        """Step the wall clock forward or back."""
        self._wall_ms = max(1, self._wall_ms + step_ms)
        self.time.tell(f"the wall clock of {self.name} is set by {step_ms} ms")
