"""The leader, the nodes and the Redis servers in the web page's top box."""

from dataclasses import replace

import pytest

from tests.unit.display.examples import CLUSTER, DEFAULT, NO_MAJORITY, large
from tests.unit.display.web_page import DATA, parse_page


def tiles(view, **query) -> dict[str, list[str]]:
    """Return each tile's main values and then its remarks and badges, by its title."""
    header = parse_page(replace(DATA, view=view), **query).find("header")[0]
    return {tile.texts("dt")[0]: tile.texts("b") + tile.texts("span") for tile in header.find("div")}


@pytest.mark.parametrize("job", ["", "archive"])
def test_top_box_names_the_leader_and_lists_faults_first(job: str) -> None:
    """A job's page has it too."""
    nodes = (*CLUSTER.nodes[:2], replace(CLUSTER.nodes[2], paused=True))
    found = tiles(replace(CLUSTER, elections=(DEFAULT,), nodes=nodes), job=job)
    assert found["Leader"][0] == "web-1"
    assert found["Nodes"] == ["2 of 3", "ready", "web-3: paused", "web-1", "web-2"]
    assert found["Redis servers"] == ["4 of 5", "voting, 3 needed", "e: no vote", *"abcd"]


def test_leader_and_nodes_are_unknown_without_a_majority() -> None:
    """The other nodes are neither called ready nor silent."""
    found = tiles(NO_MAJORITY)
    assert (found["Leader"], found["Nodes"], found["Redis servers"][0]) == (
        ["unknown"],
        ["unknown"],
        "2 of 5",
    )


def test_large_cluster_has_short_tiles_with_the_vacant_election_first() -> None:
    """It is the last of 51 elections."""
    view = large(50, 200)
    found = tiles(replace(view, elections=(*view.elections, replace(DEFAULT, election="z", leader=""))))
    assert found["Leaders"][0] == "nobody"
    assert max(map(len, found.values())) <= 7
