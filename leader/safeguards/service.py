"""The agent's side of the safeguards: it shares the leader's cron failover check, and serves the report."""

from collections.abc import Callable, Mapping
from typing import Any

from leader.alerts.cluster_state import ClusterState
from leader.alerts.engine import ReplicatedTable
from leader.base import clock
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.validators import require_name
from leader.config.model import Config
from leader.cron_failover.readiness import MAX_NAMED_JOBS, CronHandoverBlock, CronHandoverBlockReason
from leader.election.rules.elector import Elector
from leader.node.registry_entry import ALERTS
from leader.records.model import ReplicatedTableSchema
from leader.safeguards.model import SafeguardReport
from leader.safeguards.rules import CronFailoverCheck, assume_paused, evaluate_safeguards, unknown_safeguards
from leader.server.http import json_response
from leader.server.router import FeatureRoutes

PUBLISH_INTERVAL_NS = 5 * clock.SECOND_NS


class SafeguardService:
    """Evaluate the safeguards on request, and publish the part that only a leader knows."""

    def __init__(
        self,
        config: Config,
        *,
        checks: ReplicatedTable[CronFailoverCheck],
        electors: Mapping[str, Elector],
        cluster_state: Callable[[], ClusterState | None],
        handover_block: Callable[[str], CronHandoverBlock | None],
        has_jobs: Callable[[str], bool],
    ) -> None:
        """`cluster_state` returns None while alerts are down. The other callbacks take an election."""
        self._config = config
        self._checks = checks
        self._electors = electors
        self._cluster_state = cluster_state
        self._handover_block = handover_block
        self._has_jobs = has_jobs

    def report(self, *, if_paused: bool = False) -> SafeguardReport:
        """Return the current state of the safeguards, or that after a pause of this node. It uses no I/O."""
        state = self._cluster_state()
        if state is None:
            return unknown_safeguards(self._config.node.name, clock.wall_ms(), ALERTS)
        shared = {name: check for name in self._electors if (check := self._checks.get(name))}
        return evaluate_safeguards(assume_paused(state) if if_paused else state, shared | self._own_checks())

    async def run(self, heartbeats: RedisHeartbeatSchedule) -> None:
        """Publish each change of this leader's checks, until cancelled."""
        await heartbeats.poll(PUBLISH_INTERVAL_NS, self._publish)

    def _publish(self) -> None:
        for election, check in self._own_checks().items():
            # A cluster without jobs has no use for the record, and so writes nothing.
            if check != self._checks.get(election) and self._has_jobs(election):
                self._checks.put(election, check)

    def _own_checks(self) -> dict[str, CronFailoverCheck]:
        now = clock.now_ns()
        return {
            name: CronFailoverCheck(term, self._config.elections[name].follow_cron, self._block_of(name))
            for name, elector in self._electors.items()
            if (term := elector.leading_term(now))
        }

    def _block_of(self, election: str) -> CronHandoverBlock | None:
        block = self._handover_block(election)
        # One more name than is displayed shows that the list is incomplete.
        return block and CronHandoverBlock(block.reason, block.jobs[: MAX_NAMED_JOBS + 1])


def register_safeguard_route(routes: FeatureRoutes, report: Callable[[bool], SafeguardReport]) -> None:
    """Register `/v1/safeguards`. `report` gets whether the request has the query `?if-paused`."""
    routes.get("/v1/safeguards", lambda request: json_response(200, report(request.query == "if-paused")))


def _encode_check(check: CronFailoverCheck) -> object:
    block = check.block and {"reason": check.block.reason, "jobs": check.block.jobs}
    return {"term": check.term, "follows_cron": check.follows_cron, "block": block}


def _decode_check(document: dict[str, Any]) -> CronFailoverCheck:
    block = None
    if values := document["block"]:
        jobs = tuple(map(require_name, values["jobs"]))
        block = CronHandoverBlock(CronHandoverBlockReason(values["reason"]), jobs)
    return CronFailoverCheck(int(document["term"]), bool(document["follows_cron"]), block)


CRON_FAILOVER_CHECK_SCHEMA: ReplicatedTableSchema[CronFailoverCheck] = ReplicatedTableSchema(
    "cron-failover-checks", 1000, 1000, _encode_check, _decode_check
)
"""By election. Only its leader writes a record."""
