"""Mutants of the tick claim rules, which the checkers must kill in a scenario and in random seeds."""

from functools import partial

from tests.simulation.mutants import Mutant

TICKS = "leader/claims/tick_claim.py"
TALLY = "leader/claims/vote_tally.py"
RUN_STORE = "tests/simulation/jobs_instance.py"
MEMORY = "leader/claims/run_cache.py"
TRACKER = "leader/claims/run_tracker.py"
REFRESH = "leader/claims/run_refresh.py"
ONCE = "tests/simulation/jobs_once.py"

TickMutant = partial(Mutant, seeds="tests.simulation.jobs_seeds")

JOB_MUTANTS = (
    TickMutant(
        "a tick is granted to anybody",
        "holder check",
        "tick-claim-of-a-deposed-leader",
        RUN_STORE,
        "if not _is_holder(claim, process, records):",
        "if False:",
    ),
    TickMutant(
        "a start that one instance shows is no refusal",
        "trace 12",
        "tick-data-loss-one-remembers",
        TICKS,
        "        if start is not None and not self._may_be_rerun(start):\n",
        "        start = None if self._tally.is_won(leads=True) else start\n"
        "        if start is not None and not self._may_be_rerun(start):\n",
        by_seeds=False,  # needs a majority to lose data, and the intact server to be silent until the claim
    ),
    TickMutant(
        "a tick needs the new list alone",
        "joint quorum",
        "tick-claim-over-a-change",
        TALLY,
        "return self.quorum.has_majority(stored | self._granted) and (\n"
        "            leads or self.quorum.has_majority(stored)\n"
        "        )",
        "new = JointQuorum(self.quorum.lists[:1])\n"
        "        return new.has_majority(stored | self._granted) and (leads or new.has_majority(stored))",
        by_seeds=False,  # needs the first list to stop responding between the election and the claim
    ),
    TickMutant(
        "a quarter of the gap",
        "gap",
        "tick-data-loss-remembered",
        ONCE,
        "            schedule.gap_ms,\n",
        "            schedule.gap_ms // 4,\n",
    ),
    TickMutant(
        "a claim ends with its job",
        "the claim outlives the job",
        "tick-claim-outlives-job",
        RUN_STORE,
        "(*(kept for kept in runs if kept is not old), new)",
        "(*(kept for kept in runs if kept is not old), *(() if new.run.state.rank > 2 else (new,)))",
    ),
    TickMutant(
        "half of the patience",
        "wait",
        "tick-patience",
        TICKS,
        "self.deadline = now + request.wait_ms * NS_PER_MS",
        "self.deadline = now + request.wait_ms * NS_PER_MS // 4",
    ),
    TickMutant(
        "no try without patience",
        "wait",
        "tick-no-patience",
        TICKS,
        "is_pending = untried or bool(self._pending.keys() & context.responsive)",
        "is_pending = bool(self._pending.keys() & context.responsive)",
    ),
    TickMutant(
        "a claim that stands is held to be another's",
        "nonce",
        "tick-claim-answer-lost",
        RUN_STORE,
        "if any(kept.run.nonce == new.run.nonce and kept.run.state.is_start for kept in runs):",
        "if False:",
    ),
    TickMutant(
        "what was missed counts as claimed",
        "nonce",
        "tick-missed-and-asked-again",
        TALLY,
        "run.nonce == self.nonce and run.state is RunState.RUNNING for",
        "run.nonce == self.nonce for",
    ),
    TickMutant(
        "a claim that stands is never tried enough",
        "wait",
        "tick-asked-again-without-overlap",
        TICKS,
        "untried = any(self._tally.needs_grant(instance) for instance in context.responsive - self._tried)",
        "untried = not self._tried >= context.responsive",
    ),
    TickMutant(
        "its own claim stands in the way",
        "nonce",
        "tick-answer-lost",
        TICKS,
        "k.run.state.is_start and k.run.nonce != self.request.nonce)",
        "k.run.state.is_start)",
    ),
    TickMutant(
        "an instance dates a start",
        "dates",
        "tick-clocks-set",
        TICKS,
        "since = min(by_callers, known.first_seen_at)",
        "since = known.since",
    ),
    TickMutant(
        "a notice dates a start that no instance shows",
        "dates",
        "tick-late-notice-of-what-is-lost",
        TICKS,
        "since = min(by_callers, known.first_seen_at)",
        "since = min(by_callers, known.first_seen_at) if known.is_confirmed else known.since",
        by_seeds=False,  # needs a notification a minute late, after every instance has lost the start
    ),
    TickMutant(
        "what this node remembers is not asked",
        "memory",
        "tick-data-loss-remembered",
        TICKS,
        "            if self._is_same_tick(known) and",
        "            if known.run.nonce in self._claimed_at and self._is_same_tick(known) and",
    ),
    TickMutant(
        "a lost start is not written again",
        "memory",
        "tick-data-loss-written-again",
        TRACKER,
        "for known in lost:",
        "for known in ():",
    ),
    TickMutant(
        "who has lost its data once is not looked at again",
        "memory",
        "tick-data-loss-twice",
        REFRESH,
        "not recreated <= self._handled",
        "not dict(recreated).keys() <= dict(self._handled).keys()",
        by_seeds=False,  # a server must lose its data twice within a lease, just after a start
    ),
    TickMutant(
        "an instance says which start is the newest",
        "memory",
        "tick-data-loss-after-clocks-were-set",
        MEMORY,
        "return [known for known in starts if known.run.tick_ms > newest_ms - DEFAULT_GAP_MS]",
        "return sorted(starts, key=lambda known: -known.since)[:1]",
        by_seeds=False,  # most clocks must be set back, an agent restarted, and then a start be lost
    ),
    TickMutant(
        "a claim that was not won is written again",
        "claim",
        "tick-claim-not-won",
        MEMORY,
        "confirmed = (known for known in own if known.is_own or known.run.state is not RunState.RUNNING)",
        "confirmed = own",
    ),
    TickMutant(
        "what no instance shows is held to run",
        "overlap",
        "tick-overlap-lost",
        TICKS,
        "shown = (run for run in running if run.nonce in self._claimed_at)",
        "shown = running",
        by_seeds=False,  # needs all instances to lose a run whose end only its node knows
    ),
    TickMutant(
        "a claim is granted beside a start that was not judged",
        "claim",
        "tick-claim-meets-an-unread-start",
        RUN_STORE,
        "if is_other and kept.run.nonce not in claim.cleared:",
        "if False:",
        by_seeds=False,  # needs a start that only an instance without a reply to the leader's read has
    ),
    # The confirmation of the holder before a claim.
    TickMutant(
        "the leader claims without a confirmation",
        "confirmation",
        "tick-as-an-outage-begins",
        TICKS,
        " or not self._tally.is_holder_confirmed:",
        ":",
    ),
    TickMutant(
        "one confirmation is enough",
        "confirmation",
        "tick-as-an-outage-begins",
        TALLY,
        "self.quorum.has_majority(self._confirmed | ",
        "bool(self._confirmed | ",
    ),
    TickMutant(
        "any reply is a confirmation",
        "confirmation",
        "tick-after-two-instances-restart",
        TALLY,
        "result.verdict is RunOperationVerdict.HOLDER and ",
        "",
    ),
    TickMutant(
        "the new list alone confirms the holder",
        "confirmation",
        "tick-over-a-change",
        TALLY,
        "self.quorum.has_majority(self._confirmed | ",
        "JointQuorum(self.quorum.lists[:1]).has_majority(self._confirmed | ",
        by_seeds=False,  # needs a change of the quorum
    ),
    TickMutant(
        "a confirmation survives a timeout",
        "confirmation",
        "tick-confirmed-by-instances-in-turn",
        TICKS,
        "self._tally.on_timeout(instance)",
        "pass",
        by_seeds=False,  # needs one instance to fail just as another returns
    ),
    TickMutant(
        "a rerun relies on confirmations from before its wait",
        "confirmation",
        "tick-rerun-as-an-outage-begins",
        TICKS,
        "if self._conflicting_start() is not None:",
        "if False:",
        by_seeds=False,  # needs an outage while a rerun waits
    ),
    TickMutant(
        "a stored claim does not count as a confirmation",
        "confirmation",
        "tick-stored-claim-needs-no-confirmation",
        TALLY,
        "self._confirmed | self._already_stored | ",
        "self._confirmed | ",
        by_seeds=False,  # needs a restart during a claim, and then an instance that is down
    ),
    TickMutant(
        "the leader's read is no attempt",
        "wait",
        "tick-reads-time-out",
        TICKS,
        "        self._tried.add(instance)\n",
        "        if not isinstance(operation, ConfirmHolder):\n            self._tried.add(instance)\n",
        by_seeds=False,  # needs instances that answer heartbeats but no reads
    ),
    TickMutant(
        "requests are retried after the deadline",
        "wait",
        "tick-reads-time-out",
        TICKS,
        "if now >= self.deadline:",
        "if False:",
        by_seeds=False,  # needs instances that answer heartbeats but no reads
    ),
    TickMutant(
        "the deadline may pass between the confirmation and the claim",
        "wait",
        "tick-no-patience",
        TICKS,
        "        self._tried.discard(instance)\n",
        "        if not self._is_claiming:\n            self._tried.discard(instance)\n",
    ),
)
