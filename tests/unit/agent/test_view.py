"""The node roles that an agent shows follow the current leader, not the last registration."""

from dataclasses import replace

from leader.agent.view import with_current_roles
from leader.base.snapshot import ElectionRole
from tests.unit.display.examples import CLUSTER

ELECTION = CLUSTER.elections[0]
WEB_1, WEB_2 = CLUSTER.nodes[:2]


def roles(leader: str, **registered: ElectionRole) -> list[str]:
    """Return the displayed roles of two nodes."""
    nodes = [
        replace(node, name=name, roles={ELECTION.election: role})
        for node, (name, role) in zip((WEB_1, WEB_2), registered.items(), strict=True)
    ]
    shown = with_current_roles(nodes, [replace(ELECTION, leader=leader)])
    return [node.roles[ELECTION.election] for node in shown]


def test_current_leader_is_shown_as_holder_before_its_registration_updates() -> None:
    """The previous leader is shown as a candidate again."""
    assert roles("b", a=ElectionRole.HOLDER, b=ElectionRole.CANDIDATE) == ["candidate", "holder"]
    assert roles("", a=ElectionRole.HOLDER, b=ElectionRole.OBSERVER) == ["candidate", "observer"]


def test_roles_in_unknown_elections_are_shown_as_registered() -> None:
    """This node has no better information about them."""
    node = replace(WEB_1, roles={"others": "holder"})
    assert with_current_roles([node], [ELECTION]) == (node,)
