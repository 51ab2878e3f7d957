"""The agent runs one node's elections, from startup to the final handover.

It wires together the election driver, one worker per Redis server, the node registry and the API backend.
All tasks share one task group, so the agent exits if any of them fails.
"""

import asyncio
import contextlib
import logging
import secrets
import stat
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from random import SystemRandom

from leader import clock
from leader.agent.api_backend import Answers, Parts
from leader.agent.control import Steered, Steering
from leader.agent.election_driver import Conductor
from leader.agent.eligibility import Contention
from leader.agent.event_bus import Changes
from leader.agent.fitness import Fitness
from leader.agent.history import History
from leader.agent.history_file import HistoryFile
from leader.agent.history_recorder import HistoryWriter
from leader.agent.hooks import Hooks
from leader.agent.instance_worker import Lane, ReadingTurns, SharedByLanes, answering
from leader.agent.lease_files import Leases
from leader.agent.logs import log
from leader.agent.membership import OtherClusters, OwnEntry, Registry, Succession
from leader.agent.notices import TOGETHER_S, HandOverNotices, Received, RecordNotices
from leader.agent.notifications import Messages
from leader.agent.pause import PauseStore
from leader.agent.run_reports import JobLane
from leader.agent.runs import Jobs, Quorum, Sight
from leader.agent.scheduling import Beats
from leader.agent.shutdown import Departure, Guards, Leaving, leave
from leader.agent.stalls import Stall, Stalls
from leader.agent.store import HolderStore, TermStore, boot_id, directory_id, machine_id
from leader.agent.watchdog import Guarded, Watchdog, device_of
from leader.config.model import Config
from leader.errors import ConfigurationError
from leader.instances.instance import Instance
from leader.instances.problems import Ineligible, NoAnswer
from leader.protocol.calls import Holder, Registration, State, Version, server_of
from leader.protocol.elector import Elector, Identity
from leader.protocol.events import (
    NS_PER_MS,
    Cause,
    Noticed,
    RegistrySeen,
    StepDownAsked,
)
from leader.protocol.resume import Place

LONGEST_SILENCE_LEASES, LEAST_SILENCE_NS = 3, 8_000_000_000
"""How long a job may still be running on a silent node: a crashed agent is usually restarted."""


async def _nobody() -> None:
    """Do nothing: an agent without an API server has no clients to disconnect."""


@dataclass(frozen=True, slots=True)
class Directories:
    """The agent's runtime and state directories. The caller holds their locks."""

    runtime: Path
    state: Path


class Agent:
    """The daemon that takes part in elections and claims job runs on behalf of one node."""

    def __init__(
        self, config: Config, directories: Directories, socket: Path, instances: Sequence[Instance]
    ) -> None:
        """Build the components. `socket` is the API socket's path, which is passed on to hooks."""
        self.config = config
        self.changes = Changes(config.node.name)
        self._incarnation = secrets.token_hex(16)
        addresses = {instance.name: instance.known_as for instance in config.quorum.all_instances}
        self.registry = Registry({address: name for name, address in addresses.items()})
        self._lease_ns = config.quorum.held_lease_ms * NS_PER_MS
        self.departure = Departure()
        self._goes_on = False
        self._started_at = clock.now_ns()
        self.beats = Beats(self._started_at, self._lease_ns // 3)
        self._tells_twins_until = self._started_at + self._lease_ns
        about = {
            "LEADER_NODE": config.node.name,
            "LEADER_CLUSTER": config.cluster,
            "LEADER_SOCKET": str(socket),
        }
        self.hooks = Hooks(config.elections, about)
        self.conductor = self._make_conductor(directories, socket)
        self._history_file = HistoryFile(directories.state)
        self.history = History(self._history_file, config.node.name, config.cluster)
        self._history_writer = HistoryWriter(
            self.history, self.conductor.electors, self.registry, self.changes
        )
        self._notices = RecordNotices(config.node.name, self.conductor.electors, self._take_in, self._rest)
        self._stalls = Stalls(self.beats, self._lease_ns, self._history_writer.look, self._happened)
        self.contention = Contention(self.conductor.feed_all)
        resumes = any(elector.tenure is not None for elector in self.conductor.electors.values())
        self.fitness = Fitness(config.fitness, about, self.contention, self.changes, resumes=resumes)
        self.succession = Succession(config.node.name, self.conductor.electors, self.registry, self._lease_ns)
        self.lanes: dict[str, Lane] = {}
        self._hand_overs = HandOverNotices(
            config.node.name, self.lanes, self.conductor.feed_each, self._rest, self._lease_ns // 10
        )
        around = self._make_surroundings(addresses)
        self.lanes |= {instance.name: Lane(instance, around) for instance in instances}
        self._jobs = self._make_jobs(instances, around)
        self._messages = Messages(config.jobs.on_trouble, about, self._jobs.led)
        self._steering = self._make_steering(PauseStore(directories.state))
        self._watchdog = self._make_watchdog()
        self._other_clusters = OtherClusters(
            config.cluster, instances, self._alive_nodes, self.beats, self._lease_ns
        )
        self.answers = Answers(
            Parts(
                config,
                self.conductor,
                self.contention,
                self.lanes,
                self.registry,
                self._jobs,
                self.changes,
                self.history,
                self._steering,
                self._other_clusters,
                self._messages,
            )
        )

    def _make_surroundings(self, addresses: Mapping[str, str]) -> SharedByLanes:
        own_entry = OwnEntry(
            self.config,
            self._incarnation,
            addresses,
            self.conductor.electors,
            self.contention,
            self.fitness,
            self.history.own_ends,
            self.lanes,
            self.registry,
            self.succession,
        )
        return SharedByLanes(
            feed=self.conductor.feed_each,
            registration=own_entry.text,
            heard=self._check_distinct,
            learned=self._learned,
            turns=ReadingTurns(self.lanes, self._lease_ns // 3),
            changes=self.changes,
            lease_ns=self._lease_ns,
        )

    def _make_jobs(self, instances: Sequence[Instance], around: SharedByLanes) -> Jobs:
        lanes = {instance.name: JobLane(instance, around.patience_ns) for instance in instances}
        return Jobs(
            Quorum(
                self.config.node.name,
                lanes,
                self.config.quorum.voters(),
                self.config.quorum.held_lease_ms,
            ),
            Sight(
                self._holder,
                self._drains,
                self._not_silent,
                self._renewed_records,
                self._alive_nodes,
                self._nodes_seen_lately,
            ),
            self.conductor.guards,
            self.changes,
            self.beats,
        )

    def _make_steering(self, pauses: PauseStore) -> Steering:
        steered = Steered(
            self.config.node.name,
            self.conductor,
            self.contention,
            self._jobs,
            self.registry,
            self.changes,
            self._forget,
            self._lease_ns,
            self._hand_overs.announce,
            self.departure,
        )
        return Steering(steered, pauses)

    def _make_watchdog(self) -> Watchdog | None:
        device = device_of(self.config.watchdog)
        guarded = Guarded(self.conductor, self.contention, self._lease_ns, self._started_at)
        return Watchdog(self.config.watchdog, device, guarded) if device else None

    def _make_conductor(self, directories: Directories, socket: Path) -> Conductor:
        terms = TermStore(directories.state, self.config.cluster)
        holders = HolderStore(directories.runtime, self._place(directories.runtime), self.hooks.elections)
        resumable = holders.load()
        electors = {
            name: Elector(
                Identity(
                    election=name,
                    node=self.config.node.name,
                    incarnation=self._incarnation,
                    voters=self.config.quorum.voters(),
                    configuration=self.config.configuration(),
                    priority=election.priority,
                    preempt=election.preempt,
                    preempt_delay_ms=election.preempt_delay_ms,
                    beat_offset_ns=self.beats.began % self.beats.length_ns,
                    reserve_ms=self.config.watchdog.reserve_ms(self.config.quorum.held_lease_ms),
                ),
                self._started_at,
                random=SystemRandom(),
                highest_term=terms.highest(name),
                resumable=resumable.get(name, ()),
            )
            for name, election in self.config.elections.items()
        }
        guards = Guards(returning_until=self._started_at + self._lease_ns // 10 if resumable else 0)
        open_to_all = self.config.api.socket_mode & stat.S_IWOTH != 0
        leases = Leases(socket, self.config.node.name, self._lease_ns, open_to_all=open_to_all)
        return Conductor(electors, (terms, holders, leases), (guards, self.hooks), self.changes)

    def _place(self, runtime: Path) -> Place:
        return Place(
            boot=boot_id(),
            machine=machine_id(),
            directory=directory_id(runtime),
            cluster=self.config.cluster,
            node=self.config.node.name,
            configuration=self.config.configuration(),
        )

    # Lifecycle.

    async def run(self, see_off: Callable[[], Awaitable[None]] = _nobody, *, goes_on: bool = False) -> None:
        """Take part in elections until `shutdown_signal` is triggered, then hand over.

        `drain_clients` returns once API clients have their last responses; leases are renewed meanwhile.
        `is_reloaded` is true if this process replaced a running agent.

        Raises:
            ExceptionGroup: a component of the agent failed.
        """
        self._goes_on = goes_on
        async with asyncio.TaskGroup() as group:
            lanes = self.lanes.values()
            tasks = [group.create_task(lane.run(), name=f"worker {lane.name}") for lane in lanes]
            tasks += [
                group.create_task(
                    lane.instance.listen(
                        partial(self._notices.put, lane.name),
                        self._jobs.heard,
                        partial(self._hand_overs.hear, self.conductor.electors),
                    ),
                    name=f"notices {lane.name}",
                )
                for lane in lanes
            ]
            tasks.append(group.create_task(self._jobs.run(), name="jobs"))
            tasks.append(group.create_task(self.conductor.keep_time(), name="time"))
            tasks.append(group.create_task(self.hooks.run(), name="hooks"))
            tasks.append(group.create_task(self._messages.run(), name="notifications"))
            tasks.append(group.create_task(self.fitness.run(), name="fitness"))
            tasks.append(group.create_task(self._steering.run(), name="control"))
            tasks.append(group.create_task(self._stalls.run(), name="stalls"))
            tasks.append(group.create_task(self._history_file.run(), name="history"))
            tasks.append(group.create_task(self._other_clusters.run(), name="other clusters"))
            self.conductor.start(self.lanes)
            if self._watchdog is not None:
                self._watchdog.begin()
                tasks.append(group.create_task(self._watchdog.run(), name="watchdog"))
            self._steering.begin()
            self.fitness.begin()
            leaving = await self.departure.wait()
            await self._leave(leaving, see_off)
            for task in tasks:
                task.cancel()
        await self._close(leaving)

    async def _leave(self, leaving: Leaving, see_off: Callable[[], Awaitable[None]]) -> None:
        """Hand over the elections that no new process will resume, while all tasks still run."""

        async def see_clients_off() -> None:
            self._jobs.stop()  # a reloading leader claims ticks up to here, since no other node would
            await see_off()

        self.conductor.save_seen_terms()
        electors = self.conductor.electors
        holds = any(elector.tenure is not None for elector in electors.values())
        if not leaving.keeps:
            self._jobs.stop()
            heirs = {name: elector.heir(None, clock.now_ns()).node for name, elector in electors.items()}
            await self._hand_overs.announce({name: node for name, node in heirs.items() if node})
            self.contention.forbid(Cause.RELEASED, leaving.why)
        await leave(leaving, self.conductor, self._answered, see_clients_off)
        if not leaving.keeps:
            await self._leave_registry(holds=holds)

    async def _close(self, leaving: Leaving) -> None:
        """Close all timers, files and connections."""
        if self._watchdog is not None:
            self._watchdog.close(hands_on=bool(leaving.keeps), is_followed=leaving.is_followed)
        self.conductor.close()
        if not leaving.keeps:
            self.conductor.take_leases_away()
        self._notices.close()
        self._history_writer.close()
        self._history_file.close()
        for lane in self.lanes.values():
            await lane.instance.close()

    async def _leave_registry(self, *, holds: bool) -> None:
        """Remove this node from the registry. `was_leader` refers to the start of the shutdown."""
        for lane in self.lanes.values():
            lane.leave()
        await self._answered()
        silent = [lane.name for lane in self.lanes.values() if lane.problem or not lane.is_idle]
        if holds and silent:
            log.warning(
                "%s did not respond during shutdown: this agent's lease there expires within one lease",
                ", ".join(silent),
            )

    async def _answered(self) -> None:
        """Wait until no Redis request is pending, for a quarter of a lease at most."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._lease_ns / 1e9 / 4):
                while waiting := [lane for lane in self.lanes.values() if not lane.is_idle]:
                    await waiting[0].drained()

    def _take_in(self, notices: Sequence[Received]) -> None:
        self.conductor.feed_each((notice.election, Noticed(name, notice.record)) for name, notice in notices)
        for _, notice in notices:
            self._history_writer.notice(notice.election, notice.record)

    def _rest(self) -> None:
        """Pause all Pub/Sub subscriptions briefly while another node takes over."""
        for lane in self.lanes.values():
            lane.instance.rest(TOGETHER_S)

    def _learned(self, instance: str, registrations: Sequence[Registration]) -> None:
        self.registry.learn(instance, registrations, clock.now_ns())
        node = self.config.node.name
        candidates = {e: self.registry.candidates(e, node) for e in self.conductor.electors}
        self.conductor.feed_each((election, RegistrySeen(seen)) for election, seen in candidates.items())

    def _happened(self, happening: Stall) -> None:
        """Log a stall and step down if the lease may have expired during it."""
        self.changes.tell(
            happening.kind, happening.sentence, level=logging.WARNING, duration_ms=happening.duration_ms
        )
        self.history.happened(happening.kind, happening.duration_ms, happening.sentence)
        if happening.unseats:
            reason = f"{happening.sentence}, and its lease may have expired on the other nodes' clocks"
            self.conductor.feed_all(StepDownAsked(reason, cause=happening.cause, rests=False))

    def _check_distinct(self, lane: Lane) -> None:
        """Reject a Redis server that is listed twice, since it has only one vote (rule R7).

        After a reload, only warn: a server that reports another's identity must not stop a running agent.
        """
        if clock.now_ns() >= self._tells_twins_until:
            return
        server = server_of(lane.process)
        twins = [
            other.name
            for other in self.lanes.values()
            if other is not lane and server_of(other.process) == server
        ]
        if not twins:
            return
        sentence = f"{self.config.source}: [quorum] lists one server twice, as {twins[0]} and as {lane.name}"
        if not self._goes_on:
            raise ConfigurationError(f"{sentence}: list each server once")
        self._tells_twins_until = 0
        log.warning("%s: they have one vote together, so list each server once", sentence)

    async def _forget(self, node: str) -> dict[str, str]:
        """Remove a node from every Redis server's registry; return error messages by server name."""
        patience_ns = self._lease_ns // 10
        failures = {}
        for name, lane in self.lanes.items():
            try:
                await lane.instance.forget(node, patience_ns)
            except (NoAnswer, Ineligible) as error:
                failures[name] = error.problem.sentence
        return failures

    # Cluster state for the job coordinator.

    def _holder(self, election: str) -> Holder | None:
        """Return this node's holder identity if it leads the election right now (rule R6)."""
        elector = self.conductor.electors.get(election)
        leads = elector is not None and elector.leads(clock.now_ns())
        return elector.tenure.holder if leads and elector and elector.tenure else None

    def _drains(self, election: str) -> bool:
        return self._steering.drains(election)

    def _not_silent(self) -> frozenset[str]:
        return frozenset(lane.name for lane in answering(self.lanes, clock.now_ns()))

    def _renewed_records(self) -> frozenset[tuple[str, Version]]:
        electorates = (elector.electorate for elector in self.conductor.electors.values())
        witnesses = (witness for electorate in electorates for witness in electorate.witnesses.values())
        records = ((witness.name, witness.record) for witness in witnesses)
        return frozenset((name, r.version) for name, r in records if r is not None and r.state is State.FRESH)

    def _alive_nodes(self) -> frozenset[str]:
        now = clock.now_ns()
        seen = {node for node, (at, _) in self.registry.nodes().items() if now - at < self._lease_ns}
        return frozenset(seen | {self.config.node.name})

    def _nodes_seen_lately(self) -> frozenset[str]:
        silence_ns = max(LONGEST_SILENCE_LEASES * self._lease_ns, LEAST_SILENCE_NS)
        return self.registry.seen_since(clock.now_ns() - silence_ns) | {self.config.node.name}
