"""A real server and its simulation model, which are subjected to the same faults."""

from collections import Counter
from dataclasses import dataclass, field

from tests.integration.instances_on_servers import back_up, replication_id
from tests.integration.sequences import ServerFault
from tests.simulation.instance import EMPTY_SNAPSHOT, InstanceSnapshot, ModelInstance
from tests.support.redis_servers import RedisServers


@dataclass
class ServerAndModel:
    """The first server of `server`, its model, and a count of the injected faults."""

    server: RedisServers
    model: ModelInstance = field(default_factory=lambda: ModelInstance("model"))
    faults: Counter[ServerFault] = field(default_factory=Counter)
    _saved: InstanceSnapshot = EMPTY_SNAPSHOT

    def inject(self, fault: ServerFault) -> None:
        """Apply the fault to the server and to the model."""
        self.faults[fault] += 1
        if fault in (ServerFault.SAVE, ServerFault.RESTART_AT_ONCE):
            self.server.save_now(0)
            self._saved = self.model.snapshot()
        match fault:
            case ServerFault.FLUSH:
                self.server.flush(0)
                self.model.restore(EMPTY_SNAPSHOT)
            case ServerFault.RESTART_AS_SAVED | ServerFault.RESTART_AT_ONCE:
                self.server.restart(0, keep_data=True)
                self.model.restart(self._saved)
            case ServerFault.RESTART_EMPTY:
                self.server.restart(0, keep_data=False)
                self._saved = EMPTY_SNAPSHOT
                self.model.restart(EMPTY_SNAPSHOT)
            case ServerFault.BACK_UP:
                before = replication_id(self.server)
                back_up(self.server)
                if replication_id(self.server) != before:
                    self.model.change_id()
            case ServerFault.SAVE:
                pass
