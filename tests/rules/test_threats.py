"""What a lying server and a duplicate node name can do to an election."""

from dataclasses import replace

from tests.rules.driver import IDENTITY, LEASE_MS, Driver
from tests.rules.quorum import STEP_MS, Quorum


def views_with_a_lying_server() -> tuple[Quorum, Quorum]:
    """Return the quorums of two nodes. They share y and z, but x keeps a separate record for each."""
    first, second = Quorum(Driver()), Quorum(Driver(replace(IDENTITY, node="b", incarnation="b-1")))
    second.instances |= {name: first.instances[name] for name in ("y", "z")}
    return first, second


def run_together(*views: Quorum) -> list[bool]:
    """Run the nodes side by side for three leases, and return which of them lead."""
    for _ in range(round(3 * LEASE_MS / STEP_MS)):
        for view in views:
            view.run(STEP_MS)
    return [view.nodes[0].leads() for view in views]


def test_lying_server_elects_no_second_leader_against_an_honest_majority() -> None:
    """The leader renews at both honest servers."""
    first, second = views_with_a_lying_server()
    assert run_together(first) == [True]
    assert run_together(first, second) == [True, False]
    assert second.leaders == []


def test_lying_server_elects_two_leaders_if_the_honest_servers_are_split() -> None:
    """This is a stated limit: the only server that the two majorities share is the liar."""
    first, second = views_with_a_lying_server()
    first.dead, second.dead = {"z"}, {"y"}
    assert run_together(first, second) == [True, True]


def test_second_agent_with_the_leaders_name_does_not_lead() -> None:
    """A holder includes the incarnation. `Quorum` fails if two nodes lead at once."""
    leader, clone = Driver(), Driver(replace(IDENTITY, incarnation="clone"))
    quorum = Quorum(leader, clone)
    quorum.cut = {clone}
    quorum.run(2 * LEASE_MS)
    quorum.cut = set()
    quorum.run(3 * LEASE_MS)
    assert quorum.leaders == [leader]
