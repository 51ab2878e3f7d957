"""Whether a node tells the others that it could lead."""

from types import SimpleNamespace

import pytest

from leader.election.rules.events import LeadershipEndCause
from leader.membership.entry import NOTIFICATIONS, SYNC_FAILING
from tests.unit.agent.offline_agent import offline_agent
from tests.unit.node.published_entries import published_entry


async def test_node_contends_until_it_is_paused_even_if_it_only_watches_one_election(tmp_path):
    """A leader hands over only to a node that contends."""
    with offline_agent(tmp_path, elections={"default": {}, "watched": {"priority": 0}}) as agent:
        agent.driver.start(agent.workers)
        assert published_entry(agent).contends
        agent.eligibility.forbid(LeadershipEndCause.PAUSED, "maintenance")
        assert not published_entry(agent).contends


@pytest.mark.parametrize(
    ("sync_problem", "has_synced", "expected"),
    [
        ("", False, {NOTIFICATIONS}),
        ("no reply", True, {NOTIFICATIONS, SYNC_FAILING}),
        ("no reply", False, {SYNC_FAILING}),
    ],
)
async def test_node_whose_first_sync_keeps_failing_is_no_sender(tmp_path, sync_problem, has_synced, expected):
    """It raises no alert, so the other nodes must not wait for it."""
    with offline_agent(tmp_path, jobs={"on_trouble": ["true"]}) as agent:
        agent.records = SimpleNamespace(sync_problem=sync_problem, has_synced=has_synced)
        assert {NOTIFICATIONS, SYNC_FAILING}.intersection(published_entry(agent).features) == expected
