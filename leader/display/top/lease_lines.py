"""An election's lease and votes, and its line in the header of a screen without the panel Election."""

import math
from collections.abc import Iterator

from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, ElectionRole, ElectionView
from leader.display.formatting import has_only_default, leader_cell, short_duration, whole_duration
from leader.display.short_names import ShortNames
from leader.display.table import StyledText
from leader.display.timeline import led_for_ms
from leader.display.top.layout import MIN_NAME_WIDTH
from leader.display.top.lines import ScreenLine, shorten_name
from leader.display.top.model import DashboardData
from leader.model.cluster_state import parse_utc

BAR_WIDTH = 10
LATE_RENEWAL_SHARE = 0.4
"""A leader counts on 9 s of a 10 s lease, and renews it after 3.3 s. Until the next poll, the screen counts
down by up to 1 s more. So a working leader can show 4.7 s, which is less than half.
"""


def lease_lines(data: DashboardData, width: int) -> Iterator[ScreenLine]:
    """Yield a line for each election, the worst first. `width` is the terminal's."""
    agent, name_width = data.view, max(MIN_NAME_WIDTH, width // 4)
    has_names = not has_only_default(agent.elections)
    for view in worst_first(agent):
        name = StyledText(f"{shorten_name(view.election, name_width)}: " if has_names else "")
        if view.leader:
            leader = leader_cell(view)._replace(text=ShortNames.of(agent).node(view.leader, name_width))
            yield name, leader, *_lease(data, view)
        elif agent.tolerates < 0:  # the verdict has the cause
            yield name, StyledText(leader_cell(view).text)
        else:
            yield name, leader_cell(view), describe_vacancy(data, view)


def worst_first(agent: ClusterStatusView) -> list[ElectionView]:
    """Sort the elections: first those without a leader, then those whose lease renewal is overdue."""
    return sorted(agent.elections, key=lambda view: (bool(view.leader), not is_renewal_late(agent, view)))


def is_renewal_late(agent: ClusterStatusView, view: ElectionView) -> bool:
    """Return whether less of the lease is left than ever is with a working leader."""
    return lease_left_ms(agent, view) < LATE_RENEWAL_SHARE * agent.lease_ms


def voting_servers(agent: ClusterStatusView, view: ElectionView) -> set[str]:
    """Return the servers that store an unexpired lease of the election's leader."""
    holding = {
        vote.instance
        for vote in view.votes
        if vote.state == "held" and vote.holder == view.leader and vote.standing_ms < agent.lease_ms
    }
    return holding.intersection(server.name for server in agent.instances if server.votes)


def _lease(data: DashboardData, view: ElectionView) -> Iterator[StyledText]:
    agent, left_ms = data.view, lease_left_ms(data.view, view)
    yield StyledText(" (this node)  " if view.leader == agent.node else "  ")
    yield from (StyledText("lease ", "dim"), lease_bar(agent, view))
    yield StyledText(f" {short_duration(left_ms):>5}  ")
    if is_renewal_late(agent, view):
        yield StyledText(f"not renewed for {short_duration(agent.lease_ms - left_ms)}", "bold")
    elif (duration_ms := led_for_ms(view, data.history.leaderships)) is not None:
        yield StyledText(f"leads for {short_duration(duration_ms)}")


def lease_bar(agent: ClusterStatusView, view: ElectionView) -> StyledText:
    """Draw how much of the lease is left."""
    bar = progress_bar(lease_left_ms(agent, view), agent.lease_ms)
    return StyledText(bar, "red" if is_renewal_late(agent, view) else "green")


def describe_vacancy(data: DashboardData, view: ElectionView) -> StyledText:
    """Continue "nobody", as in "  for 4s; this node may take over in 2.0s", or say why it is unknown."""
    if view.unknown:  # the reason why this node cannot tell who leads
        return StyledText(printable(f"  {view.unknown}"))
    details = []
    newest = next((entry for entry in data.history.leaderships if entry.election == view.election), None)
    if newest and newest.ended:  # the history may not have the end yet
        details.append(f"for {whole_duration(max(0, data.wall_ms - parse_utc(newest.ended)))}")
    may_lead = view.role is ElectionRole.CANDIDATE and not (data.view.pause or data.view.unfit)
    if may_lead and view.takeover_in_ms is not None:  # it is None if too few servers respond
        details.append(f"this node may take over in {short_duration(view.takeover_in_ms)}")
    elif view.reason:  # why this node does not take over
        details.append(ShortNames.of(data.view).render(view.reason))
    return StyledText(printable(f"  {'; '.join(details)}"))


def lease_left_ms(agent: ClusterStatusView, view: ElectionView) -> int:
    """Return the time until the leader's lease expires.

    If another node leads, this is estimated from its last renewal on a majority of the Redis servers.
    """
    if view.role is ElectionRole.HOLDER:
        return view.remaining_ms
    record_ages = sorted(vote.standing_ms for vote in view.votes if vote.holder == view.leader)
    if len(record_ages) < agent.majority:
        return 0
    return max(0, agent.lease_ms - record_ages[agent.majority - 1])


def progress_bar(left_ms: int, total_ms: int) -> str:
    """Draw the remaining fraction of a duration, rounding up so that only zero looks empty."""
    full = min(BAR_WIDTH, math.ceil(BAR_WIDTH * left_ms / max(1, total_ms)))
    return "▇" * full + "▁" * (BAR_WIDTH - full)
