"""The limit on the settings that a node publishes in its registry entry, such as the names of its elections.

Other nodes ignore an entry of over 32,768 characters, so such a node would be invisible to them. This package
cannot import the entry's format; `tests/unit/node/test_entry_size.py` compares this count with real entries.
"""

import json
from collections.abc import Iterable

from leader.config.model import ElectionConfig, HealthCheckConfig, QuorumConfig
from leader.config.table import ConfigDiagnostics

MAX_CONFIGURED_CHARS = 30_500
"""The rest of the entry is for the fields that every node has."""
_PROCESS_ID_CHARS = 81
"""A server's run ID and replication ID, with a colon."""


def check_entry_size(
    elections: Iterable[ElectionConfig],
    quorum: QuorumConfig,
    fitness: HealthCheckConfig,
    diagnostics: ConfigDiagnostics,
) -> None:
    """Record an error if these settings would not fit into the node's registry entry."""
    priorities = {election.name: election.priority for election in elections}
    published = [
        priorities,
        dict.fromkeys(priorities, "candidate"),  # the longest role
        {server.canonical_name: "0" * _PROCESS_ID_CHARS for server in quorum.all_instances},
        dict.fromkeys(fitness.min_free_disk_percent, 100.0),
    ]
    chars = len(json.dumps(published, separators=(",", ":")))
    if chars > MAX_CONFIGURED_CHARS:
        diagnostics.add_error(
            "elections",
            f"need {chars} characters in this node's status, together with its servers and the paths of "
            f"fitness.min_free_disk, and other nodes read only {MAX_CONFIGURED_CHARS}: "
            "use fewer or shorter names",
        )
