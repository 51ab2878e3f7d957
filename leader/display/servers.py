"""A Redis server's short name and state, as the summaries of `status`, `top` and the web page show them."""

from typing import NamedTuple

from leader.base.snapshot import ClusterStatusView, RedisServerView
from leader.display.formatting import whole_duration
from leader.display.short_names import ShortNames


class ServerPresenter(NamedTuple):
    """One Redis server on a screen. The verdict has the cause of its `fault`, which is empty if it works."""

    server: RedisServerView
    short_name: str
    fault: str
    can_vote: bool
    style: str
    """The colour of a fault: red only if it costs the majority."""


def describe_server_states(view: ClusterStatusView) -> list[ServerPresenter]:
    """Describe the Redis servers, in the order of the configuration."""
    names, starting = ShortNames.of(view), view.starting_servers()
    colour = "red" if view.tolerates < 0 else "yellow"
    servers = []
    for server in view.instances:
        fault = _describe_fault(server, view.lease_ms, is_starting=server.name in starting)
        can_vote = server.votes and server.name not in starting
        servers.append(ServerPresenter(server, names.server(server.name), fault, can_vote, fault and colour))
    return servers


def _describe_fault(server: RedisServerView, lease_ms: int, *, is_starting: bool) -> str:
    if server.votes and not server.problem:
        return "cannot vote yet" if is_starting else ""
    if server.answered_ms_ago is None:
        return "no vote so far"
    if 2 * server.answered_ms_ago >= lease_ms:
        return f"silent for {whole_duration(server.answered_ms_ago)}"
    return "has a problem" if server.votes else "no vote"
