"""Read-only diagnostics of one Redis server, for `leader doctor`.

The probe collects facts and leaves their evaluation to the caller. It uses the same user and script as the
agent.

Permissions are tested by sending each command in a form that changes nothing, since servers check
permissions before arguments. Unlike `ACL DRYRUN`, this works on every version and for every user.
"""

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

from redis.exceptions import RedisError, ResponseError

from leader import clock
from leader.instances.connection import Link
from leader.instances.endpoint import Credentials, Endpoint
from leader.instances.error_replies import Kind
from leader.instances.instance import Instance
from leader.instances.problems import NoAnswer, NoVote, Problem, Subject, explain_answer
from leader.instances.registry import other_clusters, read_index, wall_ms
from leader.instances.resolver import Resolver
from leader.instances.wire import Caller, texts
from leader.protocol.calls import Configuration, Registration
from leader.sanitize import printable

_NO_COMMAND = "permissions to run"
_NO_CHANNEL = "channel"
_NO_KEY = "key"


@dataclass(frozen=True, slots=True)
class Missing:
    """The commands, key pattern and channel pattern that an ACL user lacks."""

    commands: tuple[str, ...] = ()
    keys: str = ""
    channels: str = ""

    def __bool__(self) -> bool:
        return bool(self.commands or self.keys or self.channels)

    @property
    def rules(self) -> str:
        """The ACL SETUSER rules that grant the missing permissions."""
        keys = [f"~{self.keys}"] if self.keys else []
        channels = [f"&{self.channels}"] if self.channels else []
        return " ".join([*keys, *channels, *(f"+{command}" for command in self.commands)])


async def missing_rights(link: Link, caller: Caller, elections: list[str]) -> Missing:
    """Find the permissions that the user lacks. The connection ends up subscribed and cannot be reused.

    Raises:
        RedisError: the connection failed.
    """
    commands: list[str] = []
    keys = channels = ""
    for name, *command in _harmless(caller, elections):
        error = await _refusal(link, command)
        if _NO_COMMAND in error:
            commands.append(name)
        elif _NO_CHANNEL in error:
            channels = caller.own if name == "subscribe" else channels
        elif _NO_KEY in error:
            keys = caller.own
    return Missing(tuple(dict.fromkeys(commands)), keys, channels)


def _harmless(caller: Caller, elections: list[str]) -> list[tuple[str, ...]]:
    """List each permission with a command that requires it but changes nothing.

    HSET with a missing value is rejected after the permission check. No node has an empty name, and the
    deleted key and the PUBLISH channel are unused. SUBSCRIBE comes last and tests the real channels.
    """
    keys = [*caller.keys(elections), caller.jobs_key]
    return [
        ("ping", "PING"),
        ("select", "SELECT", str(caller.database)),
        ("info", "INFO", "server"),
        ("time", "TIME"),
        ("client|setname", "CLIENT", "SETNAME", f"leader-{caller.node}"),
        ("script|load", "SCRIPT", "LOAD", "return 1"),
        ("evalsha", "EVALSHA", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"),
        *(("hmget", "HMGET", key, "format") for key in keys),
        ("hgetall", "HGETALL", keys[1]),
        *(("hset", "HSET", key, "field", "value", "odd") for key in keys),
        ("hdel", "HDEL", keys[1], ""),
        ("del", "DEL", f"{keys[1]}:nothing"),
        ("hget", "HGET", caller.jobs_key, ""),
        ("hlen", "HLEN", caller.jobs_key),
        ("hexists", "HEXISTS", caller.jobs_key, ""),
        ("publish", "PUBLISH", f"{caller.channel}:doctor", ""),
        ("subscribe", "SUBSCRIBE", caller.channel, caller.jobs_channel, caller.heirs_channel),
    ]


async def _refusal(link: Link, command: list[str]) -> str:
    """Send a command and return its permission error, or an empty string."""
    try:
        await link.ask(*command)
    except ResponseError as error:
        text = str(error)
        return text if "NOPERM" in text or "permission" in text else ""
    return ""


NOTHING_MISSING = Missing()

WATCHED_LEASES = 1.25 / 3
"""Sampling time in leases: just over one heartbeat, so that every agent registers, duplicates included."""
_LONGEST_LINE = 200
_BEATS = 10
_GLANCES = 40
"""Enough to detect two agents with one name, unless they register within 1/30 of a heartbeat interval."""
_PATIENCE_SHARE = 4
_READS_THE_CLOCK_AND_WRITES = "redis.call('TIME') return redis.call('DEL', KEYS[1])"
"""A script that writes after TIME, as the agent's scripts do. The deleted key is unused."""
_REFUSALS_OF_WRITES = {Kind.OUT_OF_MEMORY, Kind.CANNOT_SAVE, Kind.TOO_FEW_REPLICAS, Kind.REPLICA}


@dataclass(frozen=True, slots=True)
class ClockSample:
    """How far a server's wall clock is ahead of ours, accurate to `uncertainty_ms`."""

    ahead_ms: int
    give_or_take_ms: int


@dataclass(slots=True)
class Examined:
    """The facts collected about one Redis server. With a `problem` it cannot vote, and most are missing.

    `connect_ns` is the time from connecting to the first reply; `heartbeats_ns` are later round trips.
    `registry_samples` are successive registry snapshots. `certificate_expiry_ms` is Unix time.
    """

    name: str
    url: str
    user: str
    problem: Problem | None = None
    server: str = ""
    process: str = ""
    configuration: Configuration | None = None
    configured_by: str = ""
    info: Mapping[str, str] = field(default_factory=dict)
    missing: Missing = NOTHING_MISSING
    connect_ns: int = 0
    beats_ns: tuple[int, ...] = ()
    clocks: tuple[ClockSample, ...] = ()
    glances: tuple[tuple[Registration, ...], ...] = ()
    certificate_ends_ms: int | None = None
    other_clusters: tuple[str, ...] = ()
    """Other clusters with live nodes, if the ACL allows listing them."""


class Examiner:
    """Collects diagnostics from one Redis server."""

    def __init__(
        self, name: str, url: str, *, caller: Caller, credentials: Credentials, elections: Sequence[str]
    ) -> None:
        """Create the probe without connecting.

        Raises:
            ConfigurationError: `url` is invalid.
        """
        self._instance = Instance(
            name,
            url,
            cluster=caller.cluster,
            node=caller.node,
            configuration=caller.configuration,
            credentials=credentials,
        )
        self._endpoint = Endpoint.of(url, credentials)
        self._resolver = Resolver(self._endpoint.address.host, self._endpoint.address.port)
        self._caller = caller
        self._elections = list(elections)
        self._timeout_ns = clock.SECOND_NS
        self._watch_s = caller.configuration.lease_ms / 1000 * WATCHED_LEASES
        user = self._endpoint.credentials.username or "default"
        self._subject = Subject(name, self._endpoint.place, caller.cluster, user, tls=self._endpoint.tls)
        self._found = Examined(name, self._instance.url, user)

    async def examine(self, timeout_ns: int) -> Examined:
        """Run all checks, allowing `timeout_ns` for each."""
        self._timeout_ns = timeout_ns
        try:
            await self._first_beat()
        except NoVote as error:
            self._found.problem = error.problem
            if isinstance(error, NoAnswer):
                return self._found
        self._found.server = self._instance.server
        await self._beside(self._ask_info)
        await self._beside(self._ask_rights)
        await self._watch()
        await self._instance.close()
        return self._found

    async def _first_beat(self) -> None:
        before = clock.now_ns()
        await self._beat()
        self._found.connect_ns, self._found.beats_ns = clock.now_ns() - before, ()

    async def _beat(self) -> None:
        """Send an empty heartbeat, which writes nothing, and record latency and clock offset."""
        found = self._found
        timeout_ns, before_ms = self._timeout_ns, clock.wall_ms()
        reply = await self._instance.call([], registration="", timeout_ns=timeout_ns)
        after_ms = clock.wall_ms()
        away_ms = abs(after_ms - before_ms)
        sample = ClockSample(reply.wall_ms - (before_ms + after_ms) // 2, away_ms // 2 + 1)
        found.process = reply.process
        found.configuration, found.configured_by = reply.configuration, reply.configured_by
        found.beats_ns += (self._instance.round_trip_ns or 0,)
        found.clocks += (sample,)

    async def _ask_info(self, link: Link) -> None:
        """Collect INFO, other clusters and the certificate's expiry date."""
        if link.certificate_ends:
            self._found.certificate_ends_ms = int(ssl.cert_time_to_seconds(link.certificate_ends) * 1000)
        lines = [printable(line, _LONGEST_LINE) for line in str(await link.ask("INFO")).splitlines()]
        info = dict(line.split(":", 1) for line in lines if ":" in line)
        others = await other_clusters(link, self._caller.cluster) or ()
        self._found.info, self._found.other_clusters = info, others

    async def _ask_rights(self, link: Link) -> None:
        """Check for refused writes, key conflicts and missing permissions."""
        await self._try_to_write(link)
        await self._look_for_strangers(link)
        self._found.missing = await missing_rights(link, self._caller, self._elections)

    async def _try_to_write(self, link: Link) -> None:
        """Test writes harmlessly: a server reports memory and disk errors before it checks arguments."""
        try:
            await link.ask("HSET", self._caller.jobs_key, "field", "value", "odd")
        except ResponseError as error:
            self._notice(str(error), _REFUSALS_OF_WRITES)
        try:
            sha = str(await link.ask("SCRIPT", "LOAD", _READS_THE_CLOCK_AND_WRITES))
            await link.ask("EVALSHA", sha, "1", f"{self._caller.nodes_key}:nothing")
        except ResponseError as error:
            self._notice(str(error), {Kind.SCRIPT_WRITES})

    async def _look_for_strangers(self, link: Link) -> None:
        """Detect keys of ours that are not hashes, and so were written by another program."""
        for key in [*self._caller.keys(self._elections), self._caller.jobs_key]:
            try:
                await link.ask("HMGET", key, "format")
            except ResponseError as error:
                if "WRONGTYPE" in str(error):
                    self._notice(f"LEADERKEY wrongtype {key}", {Kind.KEY})

    def _notice(self, text: str, kinds: set[Kind]) -> None:
        """Record an error reply as the problem, if it is the first and is one of `kinds`."""
        problem = explain_answer(self._subject, text)
        if problem.kind in kinds and self._found.problem is None:
            self._found.problem = problem

    async def _beside(self, ask: Callable[[Link], Awaitable[None]], more_s: float = 0) -> None:
        """Run a check on a separate connection, ignoring failures."""
        link = Link(self._endpoint, self._resolver, self._timeout_ns / clock.SECOND_NS / _PATIENCE_SHARE)
        try:
            async with asyncio.timeout(self._timeout_ns / clock.SECOND_NS + more_s):
                await link.open()
                await ask(link)
        except (RedisError, OSError, ValueError):  # includes TimeoutError; the heartbeat reports it
            pass
        finally:
            link.abort()

    async def _watch(self) -> None:
        """Sample latency and the registry for slightly longer than one heartbeat interval."""
        if self._found.problem:
            return
        watching = asyncio.create_task(self._beside(self._glance, self._watch_s))
        try:
            for _ in range(_BEATS):
                await self._beat()
                await asyncio.sleep(self._watch_s / _BEATS)
        except NoVote as error:
            self._found.problem = error.problem
        await watching

    async def _glance(self, link: Link) -> None:
        """Take registry snapshots without removing expired entries, as an agent would."""
        for _ in range(_GLANCES):
            now_ms = wall_ms(await link.ask("TIME"))
            words = texts(await link.ask("HGETALL", self._caller.nodes_key))
            about = texts(await link.ask("HGETALL", self._caller.about_key))
            index = read_index(words, now_ms)
            said = dict(zip(about[::2], about[1::2], strict=True))
            glance = tuple(
                Registration(node, age_ms, said[node])
                for node, age_ms, stamp in sorted(index.entries)
                if stamp and node in said
            )
            self._found.glances += (glance,)
            await asyncio.sleep(self._watch_s / _GLANCES)
