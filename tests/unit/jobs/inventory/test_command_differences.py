"""The comparison of the nodes' command digests."""

import json

import pytest

from leader.base.steps import run_at_once
from leader.jobs.catch_up.owed_lines import fingerprint
from leader.jobs.inventory.command_differences import find_command_differences
from leader.jobs.inventory.wire import decode_inventory, encode_inventory
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot


def inventory_with(*digests: int | None) -> CrontabInventory:
    """Return an inventory with one line of the job `clean` for each digest."""
    return CrontabInventory(tuple(GuardedCrontabLine("clean", command_digest=digest) for digest in digests))


@pytest.mark.parametrize(
    ("digests", "expected"),
    [
        ({"a": [1], "b": [0], "c": [1]}, ["(a, c) and (b)"]),
        ({"a": [1], "b": [2], "old": [None], "without": []}, ["(a) and (b); unknown on old"]),
        ({"a": [1, 2], "b": [1]}, ["(a) and (b)"]),
        ({"a": [1, 2], "b": [2, 1]}, []),
        ({"a": [1], "old": [None]}, []),
        ({"a": [1], "without": []}, []),
    ],
)
def test_nodes_are_grouped_by_their_commands(digests: dict[str, list], expected: list[str]) -> None:
    """A line without a digest is unknown, and a missing line is drift. Neither is a difference."""
    nodes = [NodeCronSnapshot(name, inventory=inventory_with(*values)) for name, values in digests.items()]
    nodes.append(NodeCronSnapshot("unscanned"))
    assert [each.describe() for each in run_at_once(find_command_differences(nodes))] == expected
    assert run_at_once(find_command_differences(nodes, "other")) == []


def test_command_digest_is_no_part_of_a_line_identity() -> None:
    """A corrected command must not cancel a late run (rule R12)."""
    first, second = inventory_with(1, 2).lines
    assert (first.key, fingerprint.__wrapped__(first)) == (second.key, fingerprint.__wrapped__(second))


def test_command_digests_only_add_a_key_to_the_stored_inventory() -> None:
    """Released agents ignore unknown keys."""
    new, released = (json.loads(encode_inventory(inventory_with(digest))) for digest in (7, None))
    assert new == released | {"command_digests": [7]}


@pytest.mark.parametrize("digests", [[256], [True], ["7"], [], [1, 2], None])
def test_inventory_with_invalid_command_digests_is_rejected(digests: object) -> None:
    """The text comes from another node."""
    document = json.loads(encode_inventory(inventory_with(7))) | {"command_digests": digests}
    assert decode_inventory(json.dumps(document)) is None
