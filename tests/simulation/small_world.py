"""State transitions for the exhaustive search.

Normally a request and its reply arrive within one heartbeat, in any order relative to other messages. Any
other outcome is a fault and is charged to the budget.
"""

from collections.abc import Iterator
from dataclasses import replace

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.elector import Elector, ElectorSettings
from leader.election.rules.events import (
    ElectorEffect,
    ElectorEvent,
    LeaderJobsEnded,
    LeadershipGained,
    LeaseHolderSaved,
    LeaseRecordPublished,
    LeaseReplyReceived,
    LeaseRequestUnanswered,
    SaveLeaseHolder,
    SaveTerm,
    SendLeaseRequest,
    StepDownRequested,
    StopLeaderJobs,
    TermSaved,
    TimerFired,
)
from leader.election.rules.quorum import JointQuorum
from tests.simulation.instance import EMPTY_SNAPSHOT, ModelInstance, Request
from tests.simulation.small_state import (
    CONFIGURATION,
    HEARTBEAT_NS,
    MAX_MESSAGE_AGE_NS,
    NAMES,
    NODES,
    NUMBERS,
    WALL_MS,
    Agent,
    FaultBudget,
    Message,
    SearchInvariantError,
    World,
    copy_elector,
    copy_instance,
    with_agent,
    with_instance,
)


def begin(budget: FaultBudget) -> World:
    """Return the initial state: empty instances and two newly started agents."""
    agents = tuple(Agent(node, 0, None) for node in NODES)
    world = World(0, agents, tuple(ModelInstance(name) for name in NAMES), (), budget)
    for index in range(len(agents)):
        world = _start(world, index)
    return world


def begin_led(budget: FaultBudget) -> World:
    """Return the state one lease after the start: a leads with all three instances, and b has seen it."""
    world = begin(replace(budget, hand_overs=0, crashes=0, faults=0, restarts=0))
    while not world.messages or not _leads(world, 0):
        _, world = min(steps(world), key=lambda step: (step[0] == "a beat passes", step[0]))
    while world.messages:
        _, world = next(steps(world))
    return world._replace(budget=budget)


def steps(world: World) -> Iterator[tuple[str, World]]:
    """Yield the name and resulting state of every possible next step.

    Raises:
        SearchInvariantError: a step violates an invariant.
    """
    for message in world.messages:
        yield from _message_steps(world, message)
    for index, agent in enumerate(world.agents):
        yield from _agent_steps(world, index, agent)
    if world.budget.restarts:
        yield from _restarts(world)
    yield from _advance(world)


# Messages.


def _message_steps(world: World, message: Message) -> Iterator[tuple[str, World]]:
    name = f"{NODES[message.agent]}'s {type(message.call.operation).__name__} at {NAMES[message.instance]}"
    listening = _is_listening(world, message)
    if message.reply is not None:
        yield f"{name}: the late answer arrives", _arrive(_without(world, message), message)
        return
    done, answered = _execute_request(world, message)
    if listening:
        yield f"{name} and its answer", _arrive(_published(done, answered), answered)
    if not listening:
        yield f"{name} is carried out late", done
    elif world.budget.faults:
        waiting = done._replace(messages=(*done.messages, answered))
        yield f"{name} is carried out, its answer is late", _charge_faults(waiting, 1)


def _is_listening(world: World, message: Message) -> bool:
    agent = world.agents[message.agent]
    return agent.elector is not None and agent.starts == message.start


def _without(world: World, message: Message) -> World:
    return world._replace(messages=tuple(other for other in world.messages if other is not message))


def _charge_faults(world: World, faults: int) -> World:
    return world._replace(budget=replace(world.budget, faults=world.budget.faults - faults))


def _execute_request(world: World, message: Message) -> tuple[World, Message]:
    """Execute a request; return the state without it, and its reply."""
    instance = copy_instance(world.instances[message.instance])
    request = Request(CONFIGURATION, NODES[message.agent], (message.call,))
    executed = instance.execute(request, WALL_MS + world.now // MILLISECOND_NS)
    answered = message._replace(reply=executed.reply)
    return with_instance(_without(world, message), message.instance, instance), answered


def _published(world: World, answered: Message) -> World:
    """Notify the other agent of a write immediately; a lost notification would only cost time."""
    assert answered.reply is not None
    answer = answered.reply.results[0]
    other = 1 - answered.agent
    if answer.verdict != "granted" or world.agents[other].elector is None:
        return world
    return _handle(world, other, LeaseRecordPublished(NAMES[answered.instance], answer.record))


def _arrive(world: World, answered: Message) -> World:
    reply = answered.reply
    assert reply is not None
    event = LeaseReplyReceived(
        NAMES[answered.instance],
        answered.call.nonce,
        reply.process,
        reply.wall_ms,
        WALL_MS + world.now // MILLISECOND_NS,
        reply.configuration,
        reply.configured_by,
        reply.results[0],
    )
    return _handle(world, answered.agent, event)


# Agents.


def _agent_steps(world: World, index: int, agent: Agent) -> Iterator[tuple[str, World]]:
    elector = agent.elector
    if elector is None:
        yield f"{agent.node} starts again", _start(world, index)
        return
    if elector.wake_at <= world.now:
        yield f"{agent.node} beats", _heartbeat(world, index)
    if world.budget.crashes:
        yield f"{agent.node} crashes", _crash(world, index)
    if world.budget.hand_overs and elector.leads(world.now):
        paid = world._replace(budget=replace(world.budget, hand_overs=world.budget.hand_overs - 1))
        yield f"{agent.node} hands over", _handle(paid, index, StepDownRequested("asked"))


def _heartbeat(world: World, index: int) -> World:
    """Time out the agent's unanswered requests, then fire its timer."""
    for message in world.messages:
        mine = message.agent == index and message.start == world.agents[index].starts
        if mine and not message.overdue and message.sent_at < world.now:
            told = tuple(m._replace(overdue=True) if m is message else m for m in world.messages)
            world = world._replace(messages=told)
            world = _handle(world, index, LeaseRequestUnanswered(NAMES[message.instance], message.call.nonce))
    return _handle(world, index, TimerFired())


def _start(world: World, index: int) -> World:
    agent = world.agents[index]
    identity = ElectorSettings(
        "default", agent.node, f"{agent.node}-{agent.starts + 1}", JointQuorum((NAMES,)), CONFIGURATION
    )
    newest = max((holder.term for holder in agent.holders), default=0)
    elector = Elector(
        identity,
        world.now,
        random=NUMBERS,
        highest_term=agent.highest_term,
        resumable=tuple(holder for holder in agent.holders if holder.term == newest),
    )
    started = agent._replace(starts=agent.starts + 1, elector=elector)
    return _execute_effects(with_agent(world, index, started), index, elector.start(world.now))


def _crash(world: World, index: int) -> World:
    """Kill the agent. Its requests may still arrive, but their replies are dropped."""
    crashed = with_agent(world, index, world.agents[index]._replace(elector=None))
    left = tuple(m for m in world.messages if m.agent != index or m.reply is None)
    budget = replace(world.budget, crashes=world.budget.crashes - 1)
    return crashed._replace(messages=left, budget=budget)


def _handle(world: World, index: int, event: ElectorEvent) -> World:
    agent = world.agents[index]
    assert agent.elector is not None
    elector = copy_elector(agent.elector)
    world = with_agent(world, index, agent._replace(elector=elector))
    return _execute_effects(world, index, elector.handle(event, world.now))


def _execute_effects(world: World, index: int, effects: list[ElectorEffect]) -> World:
    for effect in effects:
        agent = world.agents[index]
        match effect:
            case SendLeaseRequest():
                sent = Message(index, agent.starts, NAMES.index(effect.instance), effect.call, world.now)
                world = world._replace(messages=(*world.messages, sent))
            case SaveTerm():
                world = with_agent(world, index, agent._replace(highest_term=effect.term))
                world = _handle(world, index, TermSaved(effect.term))
            case SaveLeaseHolder():
                world = with_agent(world, index, agent._replace(holders=effect.holders))
                world = _handle(world, index, LeaseHolderSaved(effect.holders))
            case StopLeaderJobs():
                world = _handle(world, index, LeaderJobsEnded(effect.term))
            case LeadershipGained():
                world = _gained(world, effect)
            case _:
                pass
    return world


def _gained(world: World, gained: LeadershipGained) -> World:
    term, before = gained.holder.term, world.highest_led
    if term < before or (term == before and not gained.resumed):
        raise SearchInvariantError(f"{gained.holder} leads after term {before}")
    snapshots = world.snapshots or tuple(instance.snapshot() for instance in world.instances)
    return world._replace(highest_led=term, snapshots=snapshots)


# Instances and time.


def _restarts(world: World) -> Iterator[tuple[str, World]]:
    budget = replace(world.budget, restarts=world.budget.restarts - 1)
    for index, name in enumerate(NAMES):
        kinds = [("without data", EMPTY_SNAPSHOT), ("with its data", world.instances[index].snapshot())]
        if world.snapshots:
            kinds.append(("with older data", world.snapshots[index]))
        for kind, data in kinds:
            instance = copy_instance(world.instances[index])
            instance.restart(data)
            yield f"{name} restarts {kind}", with_instance(world, index, instance)._replace(budget=budget)


def _advance(world: World) -> Iterator[tuple[str, World]]:
    """Advance one heartbeat, if the budget covers the timers and requests still pending in this one.

    A crashed agent's requests are then lost, except that one may be delayed instead.
    """
    paused = {
        index
        for index, agent in enumerate(world.agents)
        if agent.elector is not None and agent.elector.wake_at <= world.now
    }
    new = [m for m in world.messages if m.sent_at == world.now and m.reply is None]
    late = [m for m in new if m.agent not in paused and _is_listening(world, m)]
    lost = [m for m in new if not _is_listening(world, m)]
    price = len(paused) + len(late)
    for kept in (None, *lost):
        if price + (kept is not None) <= world.budget.faults:
            left = tuple(m for m in world.messages if m is kept or m not in lost)
            name = (
                "a beat passes"
                if kept is None
                else f"a beat passes, but not {NODES[kept.agent]}'s last request"
            )
            yield name, _charge_faults(_later(world, left), price + (kept is not None))


def _later(world: World, messages: tuple[Message, ...]) -> World:
    now = world.now + HEARTBEAT_NS
    return world._replace(
        now=now, messages=tuple(m for m in messages if now - m.sent_at <= MAX_MESSAGE_AGE_NS)
    )


def check(world: World) -> None:
    """Check that at most one agent leads.

    Raises:
        SearchInvariantError: both agents lead.
    """
    if all(_leads(world, index) for index in range(len(NODES))):
        raise SearchInvariantError("two leaders")


def _leads(world: World, index: int) -> bool:
    elector = world.agents[index].elector
    return elector is not None and elector.leads(world.now)
