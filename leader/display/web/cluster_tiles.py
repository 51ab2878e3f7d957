"""The tiles in the web page's top box: the leader, the nodes and the Redis servers."""

from collections.abc import Sequence

from leader.base.plurals import MAX_LISTED_NAMES, list_names
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView, NodeView
from leader.display.formatting import cell, has_only_default, leader_cell, short_duration
from leader.display.status import NodeEligibilityState, is_observer, node_state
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


def _badges(items: Sequence[StyledText]) -> Html:
    """List nodes or servers, those with a fault first."""
    shown = sorted(items, key=lambda item: not item.style)[:MAX_BADGES]
    more = f"and {len(items) - len(shown)} more" if len(items) > len(shown) else ""
    return element("dd", *map(badge, shown), more, class_="badges")


def _leader_tile(view: ClusterStatusView, history: LeadershipHistoryView) -> Html:
    if view.elections and has_only_default(view.elections):
        election = view.elections[0]
        duration_ms = led_for_ms(election, history.leaderships)
        remark = "" if duration_ms is None else f"leads for {short_duration(duration_ms)}"
        return _tile("Leader", _line(leader_cell(election), remark))
    led: dict[StyledText, list[str]] = {}
    for election in sorted(view.elections, key=lambda each: bool(each.leader)):
        led.setdefault(leader_cell(election), []).append(election.election)
    lines = [_line(leader, f"for {list_names(names)}") for leader, names in led.items()]
    if len(lines) > MAX_LISTED_NAMES:
        lines[MAX_LISTED_NAMES:] = [element("dd", f"and {len(lines) - MAX_LISTED_NAMES} more", class_="dim")]
    return _tile("Leader" if len(led) == 1 else "Leaders", *lines)


def _node_tile(view: ClusterStatusView) -> Html:
    if view.tolerates < 0:  # every other node would look silent
        return _tile("Nodes", _line(cell("unknown")))
    nodes = [_describe_node(node, view.lease_ms) for node in view.nodes]
    ready = sum(not node.style for node in nodes)
    count = cell(f"{ready} of {len(nodes)}", "" if ready == len(nodes) else "yellow")
    return _tile("Nodes", _line(count, "ready"), _badges(nodes))


def _describe_node(node: NodeView, lease_ms: int) -> StyledText:
    state = node_state(node, lease_ms)
    if state is not NodeEligibilityState.READY:
        return cell(f"{node.name}: {state}", "yellow")
    return cell(f"{node.name}: observer" if is_observer(node.roles) else node.name)


def _server_tile(view: ClusterStatusView) -> Html:
    starting = view.starting_servers()
    servers = [
        cell(each.name) if each.votes and each.name not in starting else cell(f"{each.name}: no vote", "red")
        for each in view.instances
    ]
    voting = sum(not server.style for server in servers)
    style = "red" if voting < view.majority else "yellow" if voting < len(servers) else ""
    count = cell(f"{voting} of {len(servers)}", style)
    return _tile("Redis servers", _line(count, f"voting, {view.majority} needed"), _badges(servers))
