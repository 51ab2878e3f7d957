"""The description of a node that all screens share."""

import json
from dataclasses import replace

import pytest

from leader.base.documents import internal_fields
from leader.display.decode import read_agent
from leader.display.nodes import count_hidden_nodes, describe_nodes, most_relevant, unlisted_stopped_count
from leader.http_server.http import json_line
from tests.unit.display.examples import HEALTHY, UNANIMOUS, node
from tests.unit.display.node_examples import FAULTS, NO_CRON, STOPPED, THREE, with_third_node


@pytest.mark.parametrize("state", FAULTS)
def test_node_that_cannot_run_jobs_has_a_fault(state):
    """Of two faults, the more significant one is shown."""
    *others, third = describe_nodes(with_third_node(*FAULTS[state]))
    assert (third.state, third.has_fault, third.style) == (state, True, "yellow")
    assert bool(third.reason) == (state != "silent")
    assert [(each.label().text, each.has_fault) for each in others] == [("leads", False), ("ready", False)]


def test_full_disk_is_a_fault_without_any_crontab():
    """Cron failover reports a full disk only for an election that has jobs."""
    third = describe_nodes(with_third_node({}, {"disk_fault": "is read-only"}))[2]
    assert (third.state, third.reason) == ("disk full", "its disk is read-only")


def test_leader_without_cron_shows_both_its_role_and_its_fault():
    """It keeps leading if no other node can take over."""
    view = replace(with_third_node(*FAULTS["no cron"]), elections=(replace(UNANIMOUS, leader="web-3"),))
    assert describe_nodes(view)[2].label()[:2] == ("leads, no cron", "bold yellow")


def test_without_a_majority_this_node_is_cut_off_and_the_others_are_unknown():
    """This node's own entry ages too, but it must not call itself silent."""
    view = replace(
        THREE, tolerates=-1, nodes=tuple(replace(each, seen_ms_ago=60_000) for each in THREE.nodes)
    )
    assert [each.label().text for each in describe_nodes(view)] == ["unknown", "cut off", "unknown"]


def test_stopped_node_comes_last_and_is_dimmed_without_a_fault():
    """A stop is intended. Those beyond the list are only counted."""
    stopped = describe_nodes(replace(THREE, **STOPPED))[-1]
    assert (stopped.name_cell()[:2], stopped.label()[:2]) == (("web-0", "dim"), ("stopped 2h ago", "dim"))
    assert not stopped.has_fault
    assert unlisted_stopped_count(replace(THREE, **STOPPED | {"stopped_count": 1000})) == 999


def test_few_rows_go_to_live_faults_then_recent_silence_then_the_leader():
    """A stopped node gets a row only if one is left over."""
    silent = [replace(node(f"old-{n}", "candidate"), seen_ms_ago=90_000 - n) for n in range(2)]
    view = with_third_node(*FAULTS["no cron"])
    view = replace(view, nodes=(*silent, *view.nodes), **STOPPED)
    chosen = most_relevant(describe_nodes(view), 4)
    assert [each.name for each in chosen] == ["web-3", "old-1", "old-0", "web-1"]


def test_details_survive_the_json_of_a_verdict():
    """The commands decode them."""
    view = replace(with_third_node(*FAULTS["no cron"]), **STOPPED)
    assert read_agent(json.loads(json_line(view, internal_fields))) == view


@pytest.mark.parametrize(
    ("entry", "faults", "label", "sentence"),
    [
        ({"seen_ms_ago": 10_000}, {}, "silent for 10s", "web-3: "),
        ({"paused": True, "reason": "by root"}, {}, "paused", "web-3 is paused by root"),
        ({}, {"cron_fault": "no-daemon"}, "no cron", NO_CRON),
        ({"reason": "crond died on web-3"}, {"cron_fault": "no-daemon"}, "no cron", "crond died on web-3"),
        ({"reason": "it has been full"}, {"cron_fault": "no-space"}, "disk full", "web-3: it has been full"),
        ({"roles": {"default": "observer"}, "fit": False, "reason": "busy"}, {}, "unhealthy", "web-3: busy"),
    ],
)
def test_fault_has_a_label_and_a_sentence_that_names_the_node_once(entry, faults, label, sentence):
    """The reasons about cron already name it."""
    third = describe_nodes(with_third_node(entry, faults))[2]
    assert (third.label()[:2], third.describe()) == ((label, "bold yellow"), sentence)


def test_only_this_node_is_bold_and_a_node_without_a_role_is_dim():
    """With several elections, a leader's label counts them."""
    observer = replace(HEALTHY.nodes[2], name="web-4", roles={"default": "observer"})
    view = replace(HEALTHY, nodes=(*HEALTHY.nodes[:2], observer, node("web-5", "candidate")))
    nodes = describe_nodes(replace(view, **STOPPED))
    assert [(each.name_cell().style, *each.label()[:2], each.style, each.is_observer) for each in nodes] == [
        ("", "leads 1", "bold green", "", False),
        ("bold", "leads 1", "bold green", "", False),
        ("", "observer", "dim", "", True),
        ("", "ready", "", "", False),
        ("dim", "stopped 2h ago", "dim", "dim", False),
    ]


def test_paused_node_stays_paused_without_a_majority():
    """It knows that without the Redis servers."""
    view = replace(with_third_node(*FAULTS["paused"]), node="web-3", tolerates=-1)
    assert describe_nodes(view)[2].describe() == "web-3 is paused by root"


@pytest.mark.parametrize(("rows", "order"), [(5, "d e a b c"), (4, "e d c b")])
def test_leader_and_this_node_move_up_only_if_the_nodes_do_not_fit(rows, order):
    """So does the node that went silent last. Here b is this node, and c leads."""
    ages_ms = {"a": 100, "b": 900, "c": 900, "d": 60_000, "e": 20_000}
    nodes = tuple(replace(node(name, "candidate"), seen_ms_ago=ms) for name, ms in ages_ms.items())
    view = replace(THREE, node="b", nodes=nodes, elections=(replace(UNANIMOUS, leader="c"),))
    assert [each.name for each in most_relevant(describe_nodes(view), rows)] == order.split()


@pytest.mark.parametrize(("tolerates", "text"), [(0, "2 more, all fine"), (-1, "2 more")])
def test_hidden_nodes_are_called_fine_only_with_a_majority(tolerates, text):
    """Without one, their state is unknown."""
    view = replace(THREE, node="web-1", tolerates=tolerates)
    nodes = describe_nodes(view)
    assert count_hidden_nodes(view, nodes, nodes[:1])[:2] == (text, "dim")
