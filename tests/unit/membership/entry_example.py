"""An example of a node's entry in the registry."""

from leader.membership.entry import (
    NodeRegistryEntry,
)
from leader.model.cron_readiness import CronReadinessReport

ENTRY = NodeRegistryEntry(
    node="b",
    version="1",
    generation=3,
    started_ms=1_790_000_000_000,
    incarnation="i",
    contends=True,
    sees_majority=True,
    priorities={"default": 50},
    roles={"default": "candidate"},
    processes={"10.0.0.1:6379/0": "p1"},
    readiness={"default": CronReadinessReport()},
)
