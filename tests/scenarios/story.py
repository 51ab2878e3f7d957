"""The scenario runner. A scenario has one command per line, each followed by its recorded events.

A scenario is a scripted run of the simulation. Lines indented by four spaces are recorded output, which a
test compares or, on request, regenerates. The idea comes from etcd-raft's `testdata`. The commands are the
`do_` methods below.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.events import ElectorEffect, PreemptionDeferred
from tests.scenarios.crontab import Crontab, ScenarioDivergedError
from tests.simulation import changes
from tests.simulation.agent import Agent
from tests.simulation.clock import BootClock
from tests.simulation.instance import EMPTY_SNAPSHOT, InstanceSnapshot
from tests.simulation.jobs_agent import JobAgent
from tests.simulation.machine import HostBehavior
from tests.simulation.network import MessageHold, NetworkConditions
from tests.simulation.promises import InvariantViolation
from tests.simulation.timeline import LEASE_MS, LEASE_NS
from tests.simulation.world import World, configuration

INDENT = "    "
TIMEOUT_LEASES = 12
STEADY = NetworkConditions(shortest_ns=MILLISECOND_NS, longest_ns=MILLISECOND_NS)


@dataclass(slots=True)
class ScenarioResult:
    """A scenario's transcript, and any violated guarantee or deviation from the script."""

    text: str
    broken: str = ""
    diverged: str = ""


@dataclass
class Story(Crontab):
    """A running scenario."""

    _holds: dict[str, MessageHold] = field(default_factory=dict)
    _saved: dict[str, InstanceSnapshot] = field(default_factory=dict)
    _stopped_clocks: dict[str, int] = field(default_factory=dict)
    """The reading at which each frozen machine's boot clock stands."""
    _steps: list[changes.QuorumStep] = field(default_factory=list)

    def do(self, line: str) -> None:
        """Execute one command."""
        words = line.split()
        commands: dict[str, Callable[..., None]] = {
            name.removeprefix("do_").replace("_", " "): getattr(self, name)
            for name in dir(self)
            if name.startswith("do_")
        }
        for length in (2, 1):
            command = commands.get(" ".join(words[:length]))
            if command is not None:
                command(*words[length:])
                return
        raise ValueError(f"no such command: {line}")

    # Cluster setup.

    def do_instances(self, *names: str) -> None:
        """Create instances: `instances 1 2 3`."""
        self.world.network.weather = STEADY
        self.world.promises.clocks_honest = True
        self.world.instances = names
        for name in names:
            self.world.add_server(name).on_ticks = self.promises.executed

    def do_elections(self, *names: str) -> None:
        """Set the elections of nodes created later: `elections default reports`."""
        self.world.elections = names

    def do_wall(self, name: str, wall_ms: str) -> None:
        """Freeze an instance's wall clock at a value (`wall 1 1000`) or step it (`wall 1 +5000`)."""
        server = self.world.servers[name]
        if wall_ms[0] in "+-":
            server.step_wall(int(wall_ms))
        else:
            server.set_wall(int(wall_ms))
            self.world.promises.clocks_honest = False

    def do_node(self, name: str, *options: str) -> None:
        """Create and start a node: `node A rate=953 priority=50 instances=3,4,5 disk=0.5 jobs=0.2`.

        `disk`, `jobs` and `hooks` are the times, in leases, to save a term, stop jobs and run hooks. The node
        has hooks only if `hooks` is given. `lease` is its lease as a multiple of the default. With
        `preempt=3`, it yields to a better node that has been present for three leases.
        """
        given = dict(option.split("=") for option in options)
        names = tuple(given["instances"].split(",")) if "instances" in given else None
        clock = BootClock(int(given.get("rate", "1000")))
        habits = HostBehavior(
            term_ns=lambda: _duration(given.get("disk", "0.0001"), "leases"),
            jobs_ns=lambda: _duration(given.get("jobs", "0.0001"), "leases"),
            hooks_ns=lambda: _duration(given.get("hooks", "0.0001"), "leases"),
            strike=self._strike,
            strike_tick=self.strike_tick,
        )
        node = self.world.add_node(
            name, names, clock=clock, priority=int(given.get("priority", "100")), habits=habits
        )
        node.hooked = "hooks" in given
        if "preempt" in given:
            node.preempt, node.preempt_delay_ms = True, int(float(given["preempt"]) * LEASE_MS)
        if "lease" in given:
            node.configuration = configuration(node.voters.instances, int(float(given["lease"]) * LEASE_MS))
        node.start()

    def do_move(self, name: str, instances: str) -> None:
        """Change a stopped node's instance list: `move A 1,2,6`."""
        self.world.move_node(name, tuple(instances.split(",")))

    def do_step(self, *options: str) -> None:
        """Define the first or next quorum generation: `step instances=1,4,5 lease=0.5`.

        The first generation is stable. A step after a stable one begins a change to the given list and lease.
        The next step, without options, completes the change.
        """
        given = dict(option.split("=") for option in options)
        names = tuple(given["instances"].split(",")) if "instances" in given else None
        lease_ms = int(float(given.get("lease", "1")) * LEASE_MS)
        if not self._steps:
            step = changes.stable_step(names or self.world.instances, lease_ms)
        elif self._steps[-1].configuration.previous:
            step = changes.final_step(self._steps[-1])
        else:
            step = changes.joint_step(self._steps[-1], names or self._steps[-1].voters.lists[0], lease_ms)
        self._steps.append(step)

    def do_bring(self, name: str, _: str, generation: str) -> None:
        """Restart an agent with the given generation: `bring A to 2`."""
        node, step = self.world.nodes[name], self._steps[int(generation) - 1]
        node.crash()
        node.voters, node.configuration = step.voters, step.configuration
        node.start()

    # Time.

    def do_calm(self) -> None:
        """Treat any later loss of leadership as a violation: `calm`."""
        self.world.promises.calm = True

    def do_run(self, amount: str, unit: str) -> None:
        """Advance time: `run 1.5 leases`, `run 20 ms`."""
        self.world.time.run_until(self.world.time.now + _duration(amount, unit))

    def do_wait(self, name: str, _: str = "leads", election: str = "default") -> None:
        """Advance time until a node leads: `wait A leads`."""

        def leads() -> bool:
            leader = self.world.leader(election)
            return leader is not None and leader.place == name

        if not self.world.time.run_until(self.world.time.now + TIMEOUT_LEASES * LEASE_NS, leads):
            raise ScenarioDivergedError(f"{name} never leads")

    def do_expect(self, name: str, *rest: str) -> None:
        """Check the leader: `expect A leads`, `expect nobody leads`, `expect somebody within 50 ms`."""
        self.world.sample()
        if rest[0] == "within":
            self._expect_within(name, _duration(*rest[1:3]))
            return
        leader = self.world.leader(rest[1] if len(rest) > 1 else None)
        if (leader.place if leader else "nobody") != name:
            raise ScenarioDivergedError(f"{leader.place if leader else 'nobody'} leads, not {name}")

    def _expect_within(self, name: str, limit: int) -> None:
        def leads() -> bool:
            leader = self.world.leader()
            return leader is not None and name in (leader.place, "somebody")

        if not self.world.time.run_until(self.world.time.now + limit, leads):
            raise InvariantViolation("found", f"{name} does not lead within {limit / LEASE_NS} leases")

    # Node events.

    def _agent(self, name: str) -> Agent:
        agent = self.world.nodes[name].agent
        if agent is None:
            raise ScenarioDivergedError(f"{name} does not run")
        return agent

    def do_freeze(self, name: str) -> None:
        """Suspend an agent, as with SIGSTOP: `freeze A`."""
        self._agent(name).freeze()

    def do_freeze_machine(self, name: str) -> None:
        """Suspend an agent together with its boot clock, as a hypervisor can: `freeze machine A`."""
        self._stopped_clocks[name] = self._agent(name).now
        self.do_freeze(name)

    def do_thaw(self, name: str) -> None:
        """Continue a suspended agent or machine: `thaw A`."""
        node, agent = self.world.nodes[name], self._agent(name)
        if name in self._stopped_clocks:
            stopped_ns = agent.now - self._stopped_clocks.pop(name)
            node.clock = replace(node.clock, offset=node.clock.offset - stopped_ns)
            agent.set_clock(node.clock)
        agent.thaw()

    def do_crash(self, name: str, when: str = "", effect: str = "") -> None:
        """Crash an agent now or just before an effect: `crash A`, `crash A before SaveLeaseHolder`."""
        if when:
            self.traps[name, effect] = when
        else:
            self.world.nodes[name].crash()

    def _strike(self, place: str, effect: ElectorEffect) -> None:
        if self.traps.pop((place, type(effect).__name__), ""):
            self.world.nodes[place].crash()

    def do_reboot(self, name: str) -> None:
        """Crash a node and give it a new boot ID: `reboot A`."""
        self.world.nodes[name].reboot()

    def do_start(self, *names: str) -> None:
        """Start agents: `start A`."""
        for name in names:
            self.world.nodes[name].start()

    def do_stop(self, name: str) -> None:
        """Stop an agent, as with SIGTERM: `stop A`."""
        self.world.nodes[name].stop()

    def do_stopped(self, name: str) -> None:
        """Require that a stopping agent has exited: `stopped A`."""
        if self.world.nodes[name].agent is not None:
            raise InvariantViolation("patience", f"{name} has not stopped")

    def do_reload(self, name: str) -> None:
        """Reload an agent, as with SIGHUP, keeping its leases: `reload A`."""
        self.world.nodes[name].reload()

    def do_step_down(self, name: str, _: str = "to", successor: str | None = None) -> None:
        """Request a step-down: `step down A`, `step down A to B`."""
        self.world.nodes[name].step_down(successor)

    def do_job(self, name: str, amount: str, unit: str) -> None:
        """Start a job of the given length under a node's leadership, if allowed: `job A 2 leases`."""
        self.world.nodes[name].begin_job("default", _duration(amount, unit))

    def do_scheduled_run(self, name: str, amount: str, unit: str) -> None:
        """Start a plain `once` run of the given length on a leader: `scheduled run A 2 leases`."""
        self.world.nodes[name].begin_run("default", _duration(amount, unit))

    def do_defer_preemption(self, name: str, amount: str, unit: str) -> None:
        """Mark an `is-leader` line as due on a node for the given time: `defer preemption A 2 leases`."""
        agent = self.world.nodes[name].agent
        assert agent is not None
        agent.tell(PreemptionDeferred(agent.now, agent.now + _duration(amount, unit)))

    def do_drain(self, name: str, amount: str, unit: str) -> None:
        """Request a handover once a node's jobs have ended, with a timeout: `drain A 2 leases`."""
        self.world.nodes[name].drain("default", _duration(amount, unit))

    def do_pause(self, name: str) -> None:
        """Stop a node from contending: `pause A`."""
        self.world.nodes[name].allow(allowed=False)

    def do_resume(self, name: str) -> None:
        """Let a paused node contend again: `resume A`."""
        self.world.nodes[name].allow(allowed=True)

    def do_disk(self, name: str, what: str, state: str) -> None:
        """Set a disk's state: `disk A terms full`, `disk A holders full`, `disk A holders good`.

        After `disk A loads 10`, a starting agent needs ten seconds to load each shared record.
        """
        disk = self.world.nodes[name].disk
        if what == "terms":
            disk.terms_writable = state == "good"
        elif what == "loads":
            disk.load_step_s = float(state)
        else:
            disk.runtime_writable = state == "good"

    def do_copy(self, name: str, place: str) -> None:
        """Copy a node's directory and start an agent in the copy: `copy A A2`."""
        self.world.nodes[place] = self.world.nodes[name].copied(place)
        self.world.nodes[place].start()

    # Instance events.

    def do_restart(self, name: str, _: str, what: str, *__: str) -> None:
        """Restart an instance: `restart 1 with all data`, `with no data`, `with older data` (last `save`)."""
        data = {"all": None, "no": EMPTY_SNAPSHOT, "older": self._saved.get(name, EMPTY_SNAPSHOT)}[what]
        self.world.servers[name].restart(data)

    def do_save(self, *names: str) -> None:
        """Take a snapshot of each instance: `save 1`."""
        for name in names:
            self._saved[name] = self.world.servers[name].model.snapshot()

    def do_roll_back(self, name: str) -> None:
        """Restore an instance's snapshot without a restart: `roll back 1`."""
        self.world.servers[name].roll_back(self._saved[name])

    def do_back_up(self, *names: str) -> None:
        """Change a master's replication ID, as `redis-cli --rdb` does: `back up 1`."""
        for name in names:
            self.world.servers[name].change_id()

    def do_flush(self, *names: str) -> None:
        """Delete all data of these instances: `flush 1`."""
        for name in names:
            self.world.servers[name].flush()

    def do_evict(self, what: str, *names: str) -> None:
        """Evict one key: `evict configuration 1 2`, `evict default 1`."""
        for name in names:
            self.world.servers[name].evict(None if what == "configuration" else what)

    def do_hang(self, name: str) -> None:
        """Make an instance hang: `hang 1`."""
        self.world.servers[name].hang()

    def do_go_on(self, name: str) -> None:
        """Let a hung instance continue: `go on 1`."""
        self.world.servers[name].go_on()

    def do_kill(self, name: str) -> None:
        """Kill an instance: `kill 1`."""
        self.world.servers[name].go_down()

    def do_point(self, name: str, _: str, server: str, __: str = "", node: str = "") -> None:
        """Redirect a name to another server, for one node or all: `point 3 at 2 for A`, `point 3 at 2`."""
        network, found = self.world.network, self.world.servers[server]
        if node:
            network.misdirected[node, name] = found
        else:
            network.destinations[name] = found

    def do_lie(self, name: str) -> None:
        """Give an instance's election record an implausible term: `lie 1`."""
        self.world.servers[name].lie("default")

    def do_forge(self, name: str, node: str, term_increase: str) -> None:
        """Make an instance name another holder, with a term relative to the stored one: `forge 1 B +5`."""
        self.world.servers[name].forge_holder("default", node, int(term_increase))

    # Network events.

    def do_cut(self, name: str, instances: str, *directions: str) -> None:
        """Drop traffic: `cut A 1,2`, `cut A 1 replies`, `cut A all notices`."""
        for instance in self._names(name, instances):
            self.world.network.cut(name, instance, *directions)

    def do_mend(self, name: str, instances: str) -> None:
        """Restore traffic: `mend A 1,2`, `mend A all`."""
        for instance in self._names(name, instances):
            self.world.network.mend(name, instance)

    def _names(self, node: str, instances: str) -> tuple[str, ...]:
        return self.world.nodes[node].voters.instances if instances == "all" else tuple(instances.split(","))

    def do_hold(self, direction: str, name: str, instances: str, kind: str = "") -> None:
        """Hold messages: `hold requests A 1,2 release`, `hold replies A all`, `hold notices B 1 held`."""
        wanted = self._names(name, instances)

        def matches(way: str, place: str, instance: str, kinds: frozenset[str]) -> bool:
            on_way = way == direction and place == name and instance in wanted
            return on_way and (not kind or kind in kinds)

        hold = self._holds[f"{direction} {name} {instances} {kind}".strip()] = MessageHold(matches)
        self.world.network.holds.append(hold)

    def do_let_go(self, *words: str) -> None:
        """Deliver held messages and stop holding: `let go requests A 1,2 release`."""
        hold = self._holds.pop(" ".join(words))
        self.world.network.holds.remove(hold)
        for deliver in hold.kept:
            deliver()

    def do_enough(self, *words: str) -> None:
        """Keep held messages but let later ones pass: `enough requests A 1,2 release`."""
        self._holds[" ".join(words)].matches = lambda *_: False

    def do_lose(self, *words: str) -> None:
        """Discard held messages and stop holding: `lose requests A 1,2 release`."""
        self.world.network.holds.remove(self._holds.pop(" ".join(words)))


def _duration(amount: str, unit: str) -> int:
    units = {"ms": MILLISECOND_NS, "s": 1000 * MILLISECOND_NS}
    return int(float(amount) * units.get(unit, LEASE_NS))


def play(text: str, *, checks_deadline: bool = True) -> ScenarioResult:
    """Run a scenario and return its result, with the recorded events under each command."""
    world = World(0, (), keeps_log=True, checks_deadline=checks_deadline, agent_type=JobAgent)
    story = Story(world)
    told: list[str] = []
    ending = ScenarioResult("")
    log = story.world.time.log
    assert log is not None
    for line in text.splitlines():
        if line.startswith(INDENT):
            continue
        told.append(line)
        if not line or line.startswith("#") or ending.broken or ending.diverged:
            continue
        log.clear()
        try:
            story.do(line)
            story.world.sample()
        except InvariantViolation as broken:
            ending.broken = str(broken)
        except ScenarioDivergedError as diverged:
            ending.diverged = str(diverged)
        told += [f"{INDENT}{entry}" for entry in log]
    ending.text = "\n".join(told) + "\n"
    return ending
