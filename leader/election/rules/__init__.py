"""The leader election protocol: its guarantee, its terms, and an index of its rules.

Guarantee. At any instant at most one agent answers "leader" for an election, as long as the rates of two
hosts' monotonic clocks differ by less than 10 %. Nothing is assumed about wall clocks, an instance's clock,
disk or restarts, message delay or order, or the length of a process pause.

Terms. A *cluster* is the *nodes* that share one *quorum* of *instances* (independent Redis servers). A node
runs one *agent*; each start of the agent is an *incarnation*. An *election* is a named leadership; each
instance stores one *record* for it. The *holder* (node, incarnation, term) has the *lease* until its
*deadline*; other nodes are *candidates* or *observers*. A *grant* is an instance's reply that its record now
names the holder. The *term* numbers a leadership and is its fencing token.

Problem. The usual lock is a key with a TTL on a majority of the servers. A server that restarts empty, or
whose clock is set forward, drops that key early and grants it again, while its holder still relies on it.

Approach. A record has no TTL. To take it over, an agent must have *seen it unchanged* for a full lease on its
own clock, and then uses compare-and-set on its version. A record that an instance lost, restored from an old
file or never had is first recreated, and watched like any other. A holder counts 0.9 of a lease from
*sending* each renewal, so it has stopped before its record can be taken, whatever the instances' clocks and
disks do. Two majorities share an instance, so two leaders would need a record that was taken while held.

The rules, stated in full in `leader/DESIGN.md`, are implemented here:

- R1 watch: `ServerLeaseTracker.takeable_at`; each (process, version) is timed from its first reply.
- R2 claim: `Elector._consider_claim`, `ElectionStateTracker.opens_at` and `next_term`.
- R3 deadline: `JointQuorum.deadline`; `LeaseTenure.update_deadline` never moves a leader's deadline back;
  `Elector._send_heartbeat` renews each instance independently.
- R4 stop first: `Elector._yield`, `_erase_holder` and `_release`; `LeaseTenure.enter` and `persisted`.
- R5 resume: `resume.resumable_holders`, `Elector._resumption`.
- R6 answer: `LeaseTenure.leads`, computed for each request by `election/leadership_status.py`.
- R7 one server, one vote: `quorum.votes`, `ElectionStateTracker.ambiguous_instances`.
- R8 silence is unknown: `ServerLeaseTracker.on_timeout`; a late grant counts from its send time or not at
  all.
- R9 memory of terms: `TermWriteTracker`; `Elector._consider_claim`, `_presave_term` and `_request_votes`.
- R10 one configuration: `ElectionStateTracker.accepts_configuration`, and the script `election/beat.lua`.
- Joint quorum: `JointQuorum`; `QuorumCompatibilityKey` has the steps of a change and its two leases.

At-most-once ticks (in `leader/jobs/claims`). A *tick* is one scheduled time of a *job*, at which every node
calls it. A *run* starts at most once within the *gap*. The gap is measured between calls, so a late claim
still belongs to its own tick. Only the leader begins to claim a tick, at every instance. An instance grants
the claim if its record names exactly this holder and the claim lists every start that the instance stores.
The agent therefore checks each start itself, using the two callers' clocks, since an instance's clock may be
set at any time. A former leader finishes a claim that some instance stores, without a holder. The job starts
after Q grants, if no instance nor the agent knows of a start within the gap. Unless the agent still leads, a
later reply must show each grant as stored.

The majorities of two claims overlap, and the shared instance shows the earlier one to the later. A claim is
not withdrawn when the job ends, so a late clock cannot start it again. The wait timeout is shorter than the
gap, so a late waiter cannot either. A node rewrites its starts to an instance that lost them.

Read `elector.py` first, and the other files in this order:

    elector.py            the state machine of one election
    tenure.py             one holder's stages, grants and deadline
    instance_tracker.py   one instance's record, and how long it has been unchanged
    election_state.py     all instances together: when to claim, with which term, and what blocks a claim
    quorum.py             majorities and deadlines
    resume.py             the saved term and the holder file
    calls.py, events.py   the requests to Redis; the elector's inputs and outputs
    coordinator.py        a node's elections together with its hooks and drains
    drains.py             the two phases of a drain
    reload_policy.py      the quorum changes that a reload accepts
    moved_server.py       the advice when a cluster's only server has a new address
    successors.py         ranking, backoff and preemption, on which safety does not depend
    handover_policy.py    the interface through which another feature ranks a node or proposes a hand-over

This package is pure: it never waits, sends, reads a clock or seeds randomness.
"""
