"""The registry entry of every valid configuration is small enough for the other nodes to read."""

from bisect import bisect_left
from dataclasses import replace

import pytest

from leader.base.snapshot import ElectionRole, HostResourceUsage
from leader.config.load import from_document
from leader.config.model import Config
from leader.election.rules.events import LeadershipEndCause
from leader.errors import ConfigurationError
from leader.membership.entry import (
    CONFIG_REFUSED,
    EXITING,
    HOSTS_SERVER,
    MAX_REASON_CHARS,
    PAUSED_INDEFINITELY,
    QUORUM_CHANGE,
    SYNC_FAILING,
    NodeRegistryEntry,
    PublishedLeadershipEndCause,
    decode,
    encode,
    published_features,
    trim_ends,
)
from leader.membership.reader import MAX_REGISTRATION_CHARS
from leader.model.cron_readiness import CronReadiness, CronReadinessReport
from leader.model.node_cron import NodeCronStatus
from leader.node.own_entry import encode_within_limit
from leader.problems.kinds import ALERTED_KINDS
from tests.unit.agent.offline_agent import offline_agent
from tests.unit.node.published_entries import published_entry

SPARE_CHARS = 320
"""Room for further fields. A new field takes its size from this, since a released limit cannot shrink."""
NOW_MS = 1_800_000_000_000


def load(
    elections: int, name_length: int = 64, priority: int = 100, servers: int = 3, disks: int = 0
) -> Config:
    """Load a configuration with so many elections, servers and paths for the health check."""
    document = {
        "cluster": "prod",
        "quorum": {"instances": [f"redis://10.0.0.{number + 1}" for number in range(servers)]},
        "elections": {f"{number:0{name_length}}": {"priority": priority} for number in range(elections)},
        "fitness": {"min_free_disk": {f"/srv/büro/{number:0100}": "5%" for number in range(disks)}},
    }
    return from_document(document, "leader.toml", node="a")


def largest_config(**shape: int) -> Config:
    """Return the valid configuration of this shape that has the most elections."""

    def is_refused(elections: int) -> bool:
        try:
            load(elections, **shape)
        except ConfigurationError:
            return True
        return False

    return load(bisect_left(range(2000), True, key=is_refused) - 1, **shape)


def largest_entry(config: Config) -> NodeRegistryEntry:
    """Return the entry of a working node with this configuration, with the longest values."""
    disks = dict.fromkeys(["/", *config.fitness.min_free_disk_percent], 100.0)
    return NodeRegistryEntry(
        node="a",
        version="10.10.10.post20270104195015",
        generation=1000,
        started_ms=NOW_MS,
        incarnation="0" * 32,
        contends=False,
        sees_majority=False,
        vitals=HostResourceUsage(100.25, 100.0, disks),
        priorities={name: election.priority for name, election in config.elections.items()},
        roles=dict.fromkeys(config.elections, max(ElectionRole, key=len)),
        processes={server.canonical_name: f"{0:040}:{0:040}" for server in config.quorum.all_instances},
        ahead_s=-100_000,
        readiness=dict.fromkeys(config.elections, CronReadinessReport(CronReadiness.NO_COMMAND, True)),
        cron=NodeCronStatus("0" * 24, NOW_MS, False, False, NOW_MS, "0" * 24, NOW_MS, NOW_MS, 44_000),
        features=published_features(
            (),
            has_receivers=True,
            marks=dict.fromkeys(
                (QUORUM_CHANGE, CONFIG_REFUSED, HOSTS_SERVER, SYNC_FAILING, PAUSED_INDEFINITELY, EXITING),
                True,
            ),
        ),
        services=(),
        alert_kinds=ALERTED_KINDS,
        disk_fault="has no free inodes",
        former_cluster="0" * 16,
        rivals=("n" * 64,) * 3,
        source="n" * 64,
        hosted_server="0" * 8,
    )


@pytest.mark.parametrize(
    "shape",
    [{}, {"name_length": 4, "priority": 10_000}, {"name_length": 4, "servers": 15, "disks": 200}],
    ids=["long names", "short names", "servers and disks"],
)
def test_largest_valid_configuration_nearly_fills_the_entry(shape: dict[str, int]) -> None:
    """A lower limit would refuse configurations that work."""
    free_chars = MAX_REGISTRATION_CHARS - len(encode(largest_entry(largest_config(**shape))))
    assert SPARE_CHARS <= free_chars < SPARE_CHARS + 400


def test_too_many_elections_are_refused_with_the_remedy() -> None:
    """200 of the longest names still fit."""
    assert len(load(200).elections) == 200
    with pytest.raises(ConfigurationError, match=r"elections: need \d+ characters .* fewer or shorter names"):
        load(220)


@pytest.mark.parametrize("elections", [150, 200])
def test_oldest_ends_are_dropped_until_the_entry_fits(elections: int) -> None:
    """The node has lost all its leaderships at once."""
    config = load(elections)
    ends = [PublishedLeadershipEndCause(name, NOW_MS, "paused", "patch day") for name in config.elections]
    entry = replace(largest_entry(config), ended=trim_ends(ends), reason="patch day")
    text = encode_within_limit(entry)
    assert MAX_REGISTRATION_CHARS - 200 < len(text) <= MAX_REGISTRATION_CHARS < len(encode(entry))
    published = decode("a", text)
    assert (published.ended[-1], published.reason) == (ends[-1], "patch day")


async def test_reason_of_a_pause_is_cut_to_fit_the_entry(tmp_path) -> None:
    """JSON needs twelve characters for each of these."""
    elections = {name: {} for name in load(200).elections}
    with offline_agent(tmp_path, elections=elections) as agent:
        agent.driver.start(agent.workers)
        agent.eligibility.forbid(LeadershipEndCause.PAUSED, "🔧" * MAX_REASON_CHARS)
        entry = published_entry(agent)
    assert entry.reason.startswith("🔧")
    assert len(encode(entry)) <= MAX_REGISTRATION_CHARS
