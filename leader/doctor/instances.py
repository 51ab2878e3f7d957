"""Rules for the Redis servers, individually and as a quorum, and for their clocks.

The inputs are probe results (`leader/instances/probe.py`), the lease and the majority. Leases never depend on
wall clocks.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations
from math import ceil
from statistics import median

from leader.config.quorum import SHORTEST_LEASE_MS
from leader.doctor import Finding, Severity
from leader.durations import format_duration
from leader.instances.error_replies import Kind
from leader.instances.probe import Examined
from leader.protocol.calls import Configuration
from leader.protocol.events import NS_PER_MS
from leader.protocol.quorum import Voters

MOST_SKEW_MS = 1_000
JUMP_MS = 250


def examine_clocks(examined: Sequence[Examined]) -> Iterator[Finding]:
    """Report wall clocks that differ or jumped; blame the local clock if it differs from most."""
    skews = {one.name: one.clocks[-1].ahead_ms for one in examined if one.clocks}
    typical = int(median(skews.values())) if skews else 0
    if abs(typical) > MOST_SKEW_MS:
        yield _skewed("host-clock", "this machine", -typical, "most Redis servers")
    for one in examined:
        if not one.clocks:
            continue
        away, slack = skews[one.name] - typical, one.clocks[-1].give_or_take_ms
        if abs(away) - slack > MOST_SKEW_MS:
            yield _skewed("instance-clock", f"Redis server {one.name}", away, "the others")
        first, last = one.clocks[0], one.clocks[-1]
        jump = last.ahead_ms - first.ahead_ms
        if abs(jump) > JUMP_MS + first.give_or_take_ms + last.give_or_take_ms:
            yield Finding(
                Severity.WARNING,
                "instance-clock-jump",
                f"the wall clock of Redis server {one.name}, or this machine's, "
                f"jumped by {jump} ms during this check",
                "leases are safe; ages in the registry and the times of runs are wrong for a while",
                "run chrony or systemd-timesyncd, and nothing else that sets the clock",
            )


def _skewed(code: str, whose: str, ahead_ms: int, than: str) -> Finding:
    way = "ahead of" if ahead_ms > 0 else "behind"
    return Finding(
        Severity.WARNING,
        code,
        f"the wall clock of {whose} is {abs(ahead_ms) / 1000:.1f} s {way} that of {than}",
        "leases do not depend on it, but scheduled runs and the times in status and history do",
        f"synchronise it: on {whose}, install and start chrony or systemd-timesyncd",
    )


BEATS_OF_PATIENCE = 10
"""The request timeout is a tenth of the lease; a new connection or two heartbeats must fit into it."""
NEARLY = 0.9
OLDEST = (6, 2)
DAY_MS = 24 * 60 * 60 * 1000
CERTIFICATE_DAYS = 14


@dataclass(frozen=True, slots=True)
class ExaminedQuorum:
    """The probe results of all Redis servers, with this node's quorum settings."""

    examined: Sequence[Examined]
    configuration: Configuration
    voters: Voters
    is_misspelt: bool = False
    """Whether an unresolvable host name, already reported, explains why other nodes list other servers."""

    @property
    def votes(self) -> list[str]:
        """The Redis servers that can vote."""
        return [one.name for one in self.examined if one.problem is None]

    @property
    def spare(self) -> int:
        """The number of further servers that may fail; negative if a majority is already lost."""
        return self.voters.spare(self.votes)


def shortest_lease_ms(one: Examined) -> int:
    """Return the minimum lease that allows for a new connection and twice the slowest heartbeat."""
    slowest_ns = max(one.connect_ns, 2 * max(one.beats_ns, default=0))
    return ceil(BEATS_OF_PATIENCE * slowest_ns / NS_PER_MS)


def speed(quorum: ExaminedQuorum) -> str:
    """Describe the measured latency, if any Redis server replied."""
    measured = [one for one in quorum.examined if one.beats_ns]
    lease = f"the lease is {format_duration(quorum.configuration.held_lease_ms)}"
    if not measured:
        return f"no answer to measure, {lease}"
    slowest_ns = max(max(one.beats_ns) for one in measured)
    safe = format_duration(max(SHORTEST_LEASE_MS, *map(shortest_lease_ms, measured)))
    return f"slowest answer {_ms(slowest_ns)} ms, shortest safe lease {safe}, {lease}"


def examine(quorum: ExaminedQuorum, wall_ms: int) -> list[Finding]:
    """Check the Redis servers; `wall_ms` is the current wall-clock time."""
    found: list[Finding] = []
    for one in quorum.examined:
        found += [*_vote(one, quorum), *_configuration(one, quorum), *_speed(one, quorum)]
        found += [*_version(one), *_memory(one), *_persistence(one, quorum), *_company(one)]
        found += _certificate(one, wall_ms)
    return [*found, *_duplicates(quorum), *examine_clocks(quorum.examined)]


def _vote(one: Examined, quorum: ExaminedQuorum) -> Iterator[Finding]:
    """Report why a server cannot vote, or which permissions its user lacks."""
    bad = Severity.WARNING if quorum.spare >= 0 else Severity.CRITICAL
    if one.missing:
        yield Finding(
            bad if one.problem else Severity.WARNING,
            "instance-rights",
            f"Redis server {one.name} denies user {one.user} permissions that an agent needs",
            _standing(quorum) if one.problem else "requests from the agent or its jobs fail there",
            f"allow it there: ACL SETUSER {one.user} {one.missing.rules} (and keep it: ACL SAVE, "
            "or CONFIG REWRITE)",
        )
    if one.problem and not (one.missing and one.problem.kind is Kind.NO_PERMISSION):
        what, _, remedy = one.problem.sentence.partition("; ")
        yield Finding(bad, f"instance-{one.problem.kind}", what, _standing(quorum), remedy)


def _standing(quorum: ExaminedQuorum) -> str:
    """Describe the impact of the unavailable servers on the quorum."""
    spare, counted = quorum.spare, f"{len(quorum.votes)} of {len(quorum.examined)} Redis servers vote"
    if spare < 0:
        return f"{counted}: this node cannot lead without {-spare} more"
    return f"{counted}: " + (f"{spare} more may fail" if spare else "if one more fails, nobody can lead")


def _configuration(one: Examined, quorum: ExaminedQuorum) -> Iterator[Finding]:
    kept, own = one.configuration, quorum.configuration
    if kept is None or kept == own or kept.is_beside(own):
        return
    if quorum.is_misspelt and replace(kept, fingerprint=own.fingerprint) == own:
        return
    what = (
        f"the lease is {format_duration(kept.lease_ms)} there and {format_duration(own.lease_ms)} here"
        if kept.lease_ms != own.lease_ms
        else "the list of Redis servers differs"
        if kept.fingerprint != own.fingerprint
        else f"the generation is {kept.generation} there and {own.generation} here"
    )
    yield Finding(
        Severity.CRITICAL,
        "instance-other-configuration",
        f"Redis server {one.name} stores a different configuration from this node's, "
        f"written by node {one.configured_by}: {what}",
        "nodes that differ in it cannot share a quorum: this node does not lead while the other is active",
        f"compare the [quorum] of {one.configured_by} and this node and make them the same; for a planned "
        "change use [quorum.previous], in two steps: see `leader quorum`",
    )


def _speed(one: Examined, quorum: ExaminedQuorum) -> Iterator[Finding]:
    needed, lease = shortest_lease_ms(one), quorum.configuration.held_lease_ms
    if needed > lease:
        yield Finding(
            Severity.WARNING,
            "instance-slow",
            f"Redis server {one.name} is slow for a lease of {format_duration(lease)}: a new connection took "
            f"{_ms(one.connect_ns)} ms, the slowest answer {_ms(max(one.beats_ns, default=0))} ms",
            "requests time out after a tenth of the lease, so votes are missed, and the leader may change",
            f"raise quorum.lease to {format_duration(needed)} or more on every node, or find what is slow "
            "with: redis-cli --latency",
        )


def _version(one: Examined) -> Iterator[Finding]:
    found = re.match(r"Redis (\d+)\.(\d+)", one.server)
    if found and (int(found[1]), int(found[2])) < OLDEST:
        yield Finding(
            Severity.WARNING,
            "instance-old",
            f"Redis server {one.name} is {one.server}",
            "leader needs Redis 6.2 or later, or Valkey; older versions are untested",
            "install a later version there",
        )


def _memory(one: Examined) -> Iterator[Finding]:
    limit, policy = _number(one, "maxmemory"), one.info.get("maxmemory_policy", "")
    room = limit or _number(one, "total_system_memory")
    used = _number(one, "used_memory")
    if room and used > NEARLY * room and not one.problem:
        yield Finding(
            Severity.WARNING,
            "instance-memory",
            f"Redis server {one.name} uses {used / room:.0%} of its memory",
            "a full server refuses writes, so it cannot vote",
            "raise maxmemory there, or move other data elsewhere",
        )
    if not limit and policy.startswith("allkeys-"):
        yield Finding(
            Severity.INFO,
            "instance-policy",
            f"Redis server {one.name} has maxmemory-policy {policy}, and no maxmemory yet",
            "it votes until somebody sets a maxmemory: then it could evict leases",
            "CONFIG SET maxmemory-policy noeviction there, and CONFIG REWRITE",
        )


def _persistence(one: Examined, quorum: ExaminedQuorum) -> Iterator[Finding]:
    failed = [
        name
        for name in ("rdb_last_bgsave_status", "aof_last_bgrewrite_status", "aof_last_write_status")
        if one.info.get(name) == "err"
    ]
    if failed and not one.problem:
        yield Finding(
            Severity.WARNING,
            "instance-persistence",
            f"Redis server {one.name} cannot save to its disk ({', '.join(failed)})",
            "with stop-writes-on-bgsave-error, or a failing append-only file, it refuses writes",
            "free space there and look into its log; leases do not need its disk: save '' turns saving off",
        )
    fork_ms, patience_ms = _number(one, "latest_fork_usec") / 1000, _patience_ms(quorum)
    if fork_ms > patience_ms:
        yield Finding(
            Severity.WARNING,
            "instance-fork",
            f"Redis server {one.name} paused for {fork_ms:.0f} ms at its last save",
            f"requests time out after {patience_ms:.0f} ms, a tenth of the lease",
            "turn saving off there (leases do not need it), move other data elsewhere, or raise quorum.lease",
        )


def _company(one: Examined) -> Iterator[Finding]:
    """Check a server's replicas and clients."""
    replicas = _number(one, "connected_slaves")
    if replicas:
        yield Finding(
            Severity.WARNING,
            "instance-replicas",
            f"Redis server {one.name} has replicas: {replicas}",
            "if a failover promotes a replica, votes that were not yet replicated are lost",
            "detach them (REPLICAOF NO ONE on each), and use no Sentinel or operator that fails over",
        )
    clients, most = _number(one, "connected_clients"), _number(one, "maxclients")
    if most and clients > NEARLY * most:
        yield Finding(
            Severity.WARNING,
            "instance-clients",
            f"Redis server {one.name} has {clients} of at most {most} clients",
            "at the limit, an agent that loses its connection cannot reconnect",
            "raise maxclients there, or close idle clients with its timeout",
        )


def _certificate(one: Examined, wall_ms: int) -> Iterator[Finding]:
    if one.certificate_ends_ms is None:
        return
    days = (one.certificate_ends_ms - wall_ms) / DAY_MS
    if days < CERTIFICATE_DAYS:
        yield Finding(
            Severity.WARNING,
            "instance-certificate",
            f"the certificate of Redis server {one.name} expires in {days:.1f} days",
            "from then on no agent connects to it",
            "renew it there, and let the server load it (CONFIG SET tls-cert-file, or a restart)",
        )


def _duplicates(quorum: ExaminedQuorum) -> Iterator[Finding]:
    """Report addresses that reach the same server, whose failure would count twice."""
    known = [one for one in quorum.examined if one.process]
    for one, other in combinations(known, 2):
        if _run_id(one) == _run_id(other):
            yield Finding(
                Severity.CRITICAL,
                "instance-duplicate",
                f"addresses {one.name} ({one.url}) and {other.name} ({other.url}) are the same server",
                "it votes twice, so a majority may be fewer servers than it seems",
                "list an independent server in place of one of them, in quorum.instances on every node",
            )


def _run_id(one: Examined) -> str:
    return one.process.partition(":")[0]


def _patience_ms(quorum: ExaminedQuorum) -> float:
    return quorum.configuration.held_lease_ms / BEATS_OF_PATIENCE


def _number(one: Examined, name: str) -> int:
    text = one.info.get(name, "")
    return int(text) if text.isdecimal() else 0


def _ms(duration_ns: int) -> str:
    return f"{duration_ns / NS_PER_MS:.1f}"
