"""The tiles in the web page's top box: the leader, the nodes and the Redis servers."""

from collections.abc import Iterable

from leader.base.plurals import MAX_LISTED_NAMES, list_names
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.display.formatting import cell, has_only_default, leader_cell, short_duration
from leader.display.nodes import (
    NodePresenter,
    NodeState,
    count_hidden_nodes,
    describe_nodes,
    most_relevant,
    running_nodes,
)
from leader.display.servers import describe_server_states
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.display.timeline import led_for_ms
from leader.display.web.markup import Html, badge, element, styled

MAX_BADGES = 5
"""More would push the worst problem off a phone's screen. The tables below list all."""


def cluster_tiles(view: ClusterStatusView, history: LeadershipHistoryView) -> Html:
    """Render the three tiles."""
    return element("dl", _leader_tile(view, history), _node_tile(view), _server_tile(view), class_="tiles")


def _tile(title: str, *lines: Html) -> Html:
    return element("div", element("dt", title), *lines)


def _line(value: StyledText, remark: str = "") -> Html:
    return element("dd", styled("b", value), " ", styled("span", cell(remark, "dim")) if remark else "")


def _badges(items: Iterable[StyledText], rest: str) -> Html:
    """List nodes or servers. `rest` counts those that are left out."""
    return element("dd", *map(badge, items), rest and f"and {rest}", class_="badges")


def _leader_tile(view: ClusterStatusView, history: LeadershipHistoryView) -> Html:
    """Render "web1 leads for 3h" or, with named elections, a line per leader: "web1 for mail"."""
    short_names = ShortNames.of(view)
    if view.elections and has_only_default(view.elections):
        election = view.elections[0]
        duration_ms = led_for_ms(election, history.leaderships)
        remark = "" if duration_ms is None else f"leads for {short_duration(duration_ms)}"
        return _tile("Leader", _line(leader_cell(election, short_names), remark))
    led: dict[StyledText, list[str]] = {}
    # Elections without a leader come first, so that the limit below never hides them.
    for election in sorted(view.elections, key=lambda each: bool(each.leader)):
        led.setdefault(leader_cell(election, short_names), []).append(election.election)
    lines = [_line(leader, f"for {list_names(names)}") for leader, names in led.items()]
    if len(lines) > MAX_LISTED_NAMES:
        lines[MAX_LISTED_NAMES:] = [element("dd", f"and {len(lines) - MAX_LISTED_NAMES} more", class_="dim")]
    return _tile("Leader" if len(led) == 1 else "Leaders", *lines)


def _node_tile(view: ClusterStatusView) -> Html:
    if view.tolerates < 0:  # every other node would look silent
        return _tile("Nodes", _line(cell("unknown")))
    nodes = describe_nodes(view)
    total = len(running_nodes(nodes))
    ready = total - sum(node.has_fault for node in nodes)
    shown = most_relevant(nodes, MAX_BADGES)
    badges = _badges(map(_node_badge, shown), count_hidden_nodes(view, nodes, shown).text)
    count = cell(f"{ready} of {total}", "" if ready == total else "yellow")
    return _tile("Nodes", _line(count, "ready"), badges)


def _node_badge(node: NodePresenter) -> StyledText:
    if node.state is not NodeState.READY:
        return cell(f"{node.short_name}: {node.state}", node.style)
    return cell(f"{node.short_name}: observer" if node.is_observer else node.short_name)


def _server_tile(view: ClusterStatusView) -> Html:
    servers = sorted(describe_server_states(view), key=lambda server: server.can_vote)
    voting = sum(server.can_vote for server in servers)
    style = "red" if voting < view.majority else "yellow" if voting < len(servers) else ""
    count = cell(f"{voting} of {len(servers)}", style)
    badges = (
        cell(each.short_name) if each.can_vote else cell(f"{each.short_name}: no vote", "red")
        for each in servers[:MAX_BADGES]
    )
    more = f"{len(servers) - MAX_BADGES} more" if len(servers) > MAX_BADGES else ""
    return _tile("Redis servers", _line(count, f"voting, {view.majority} needed"), _badges(badges, more))
