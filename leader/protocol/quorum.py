"""Quorum arithmetic: majorities, vote counting and lease deadlines.

It implements rules R3 (deadline) and R7 (one server, one vote), the median of R2, and joint quorums.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from leader.protocol.events import NS_PER_MS, Instant

T = TypeVar("T")


def majority(instances: int) -> int:
    """Return the size of a majority of this many Redis servers."""
    return instances // 2 + 1


def validity_ns(lease_ms: int) -> int:
    """Return how long a grant may be relied on: 0.9 of the lease (rule R3 in DESIGN.md).

    The remainder allows for clock rates that differ by less than 10 %.
    """
    return lease_ms * NS_PER_MS * 9 // 10


@dataclass(frozen=True, slots=True)
class LeaseGrant:
    """One instance's vote: the server that gave it, and when the request for it was *sent*."""

    server: str
    sent_at: Instant


def votes(grants: Mapping[str, LeaseGrant]) -> list[Instant]:
    """Return when each Redis server's latest lease grant was requested, newest first.

    A server that is listed under several names counts once.
    """
    newest: dict[str, Instant] = {}
    for grant in grants.values():
        newest[grant.server] = max(grant.sent_at, newest.get(grant.server, grant.sent_at))
    return sorted(newest.values(), reverse=True)


def deadline(grants: Mapping[str, LeaseGrant], needed: int, lease_ms: int) -> Instant | None:
    """Return until when `needed` Redis servers' lease grants are all valid, or None with too few.

    A grant is valid for 90 % of `lease_ms` from when its request was sent (rule R3 in DESIGN.md).
    """
    sent = votes(grants)
    if len(sent) < needed:
        return None
    return sent[needed - 1] + validity_ns(lease_ms)


def nth_earliest(moments: Iterable[tuple[str, Instant]], needed: int) -> Instant | None:
    """Return when `needed` servers are ready, given (server, time) pairs, or None with too few.

    If a server appears more than once, its latest time counts (rule R7 in DESIGN.md).
    """
    latest: dict[str, Instant] = {}
    for server, moment in moments:
        latest[server] = max(moment, latest.get(server, moment))
    ready = sorted(latest.values())
    return ready[needed - 1] if len(ready) >= needed else None


@dataclass(frozen=True, slots=True)
class JointQuorum:
    """The lists of Redis servers that must each give a majority.

    There is normally one. While the servers are being changed, both the old and new lists count, so the
    majorities of consecutive configurations always overlap.
    """

    lists: tuple[tuple[str, ...], ...]

    @property
    def instances(self) -> tuple[str, ...]:
        """The Redis server names of all lists, without duplicates."""
        return tuple(dict.fromkeys(name for names in self.lists for name in names))

    def _by_list(self, votes: Mapping[str, T]) -> Iterator[tuple[dict[str, T], int]]:
        """Yield each list's votes, by Redis server name, and its majority size."""
        for names in self.lists:
            yield {name: vote for name, vote in votes.items() if name in names}, majority(len(names))

    def has_majority(self, servers: Mapping[str, str]) -> bool:
        """Return whether these Redis servers form a majority of every server list.

        `servers` maps names to Redis run ids; names with the same id count once (rule R7 in DESIGN.md).
        """
        return all(len(set(members.values())) >= needed for members, needed in self._by_list(servers))

    def deadline(self, grants: Mapping[str, LeaseGrant], lease_ms: int) -> Instant | None:
        """Return the earliest lease deadline of all lists, or None if one lacks a majority."""
        ends = [deadline(members, needed, lease_ms) for members, needed in self._by_list(grants)]
        return None if None in ends else min(end for end in ends if end is not None)

    def majority_ready_at(self, moments: Mapping[str, tuple[str, Instant]]) -> Instant | None:
        """Return when a majority of every Redis server list is ready, or None with too few servers.

        `moments` maps each server's name to its run id and the time at which it is ready.
        """
        ready = [nth_earliest(members.values(), needed) for members, needed in self._by_list(moments)]
        return None if None in ready else max(moment for moment in ready if moment is not None)

    def spare_votes(self, names: Iterable[str]) -> int:
        """Return how many of these Redis servers may fail without losing quorum; negative without quorum."""
        given = set(names)
        return min(len(given.intersection(members)) - majority(len(members)) for members in self.lists)

    def has_any_majority(self, names: Iterable[str]) -> bool:
        """Return whether the named Redis servers form a majority of at least one server list.

        During a quorum change, that may suffice for a node on the previous or next configuration.
        """
        given = set(names)
        return any(len(given.intersection(members)) >= majority(len(members)) for members in self.lists)


def lower_median(values: Sequence[int]) -> int:
    """Return the median, using the lower middle value for an even count, or 0 if empty."""
    return sorted(values)[(len(values) - 1) // 2] if values else 0
