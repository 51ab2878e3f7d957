"""Mutants of the election rules, which the simulation must detect.

Each names the scenario in `tests/scenarios/stories` in which it violates an invariant. `soak.py` also runs
each table against the seeds of its simulation.
"""

from dataclasses import dataclass
from functools import partial


@dataclass(frozen=True, slots=True)
class Mutant:
    """A replacement of `old` with `new` in a file, and the scenario that detects it."""

    file: str
    name: str
    story: str
    old: str
    new: str = ""
    by_seeds: bool = True
    """Whether a few thousand seeds kill it; false if another check masks it or its trigger is too rare."""


in_elector = partial(Mutant, "leader/election/rules/elector.py")
in_election_state = partial(Mutant, "leader/election/rules/election_state.py")
in_calls = partial(Mutant, "leader/election/rules/calls.py")
in_agent_model = partial(Mutant, "tests/simulation/agent.py")
in_shutdown = partial(Mutant, "leader/election/shutdown.py")
in_server_model = partial(Mutant, "tests/simulation/instance.py")
in_coordinator = partial(Mutant, "leader/election/rules/coordinator.py")
in_successors = partial(Mutant, "leader/election/rules/successors.py")
in_quorum = partial(Mutant, "leader/election/rules/quorum.py")
in_resume = partial(Mutant, "leader/election/rules/resume.py")
in_tenure = partial(Mutant, "leader/election/rules/tenure.py")
in_instance_tracker = partial(Mutant, "leader/election/rules/instance_tracker.py")

LEASE_MUTANTS = (
    # R1, watch.
    in_server_model(
        "no run_id",
        "restart-with-older-data",
        'return f"{self.name}{self._starts}:{self._histories}"',
        "return self.name",
    ),
    in_server_model(
        "only run_id, no master_replid",
        "roll-back-in-a-running-server",
        'return f"{self.name}{self._starts}:{self._histories}"',
        'return f"{self.name}{self._starts}"',
    ),
    in_server_model(
        "a promotion is taken for a backup",
        "roll-back-in-a-running-server",
        "if is_own and not self._has_followed",
        "if is_own",
    ),
    in_server_model(
        "no version in the comparison",
        "renewed-unseen",
        "if record.version != take.expected:",
        "if False:",
    ),
    in_instance_tracker(
        "takes without watching",
        "slow-disk",
        "return moment is not None and moment <= now",
        "return moment is not None",
    ),
    in_instance_tracker(
        "no watch",
        "watch",
        "return self.unchanged_since + max(self.max_lease_ms, lease_ms) * MILLISECOND_NS",
        "return self.unchanged_since",
    ),
    in_instance_tracker(
        "watch too short",
        "watch",
        "return self.unchanged_since + max(self.max_lease_ms, lease_ms) * MILLISECOND_NS",
        "return self.unchanged_since + max(self.max_lease_ms, lease_ms) * MILLISECOND_NS * 9 // 10",
    ),
    in_instance_tracker(
        "only its own lease is watched",
        "record-with-a-longer-lease",
        "max(self.max_lease_ms, lease_ms)",
        "lease_ms",
        by_seeds=False,
    ),
    in_instance_tracker(
        "a longer lease is forgotten with its record",
        "shorter-lease-after-forgetting",
        "        self.max_lease_ms = max(self.max_lease_ms, record.lease_ms)",
        "        self.max_lease_ms = record.lease_ms",
        by_seeds=False,
    ),
    in_instance_tracker(
        "watch goes on over a new version",
        "watch",
        "if known is None or (known.process, known.version) != (record.process, record.version):",
        "if known is None or known.process != record.process:",
    ),
    in_instance_tracker(
        "fresh is taken as released",
        "flush",
        "if self.record.state is LeaseState.RELEASED:",
        "if self.record.state is not LeaseState.HELD:",
    ),
    in_server_model(
        "release in a later process",
        "release-in-a-later-process",
        "        if record.process != self.process:",
        "        if isinstance(call.operation, ReleaseLease):\n"
        "            record = replace(record, process=self.process)\n"
        "        if record.process != self.process:",
    ),
    # R2, claim.
    in_quorum(
        "half is a majority",
        "half-a-quorum",
        "return instances // 2 + 1",
        "return max(1, instances // 2)",
    ),
    in_server_model(
        "a term below the stored one is granted",
        "lower-term",
        "if not take.incumbent and take.holder.term <= record.term:",
        "if False:",
        by_seeds=False,
    ),
    in_quorum("upper median", "repeated-term", "(len(values) - 1) // 2", "len(values) // 2"),
    in_election_state(
        "terms are not near the clocks",
        "repeated-term",
        "return max(self.known_term + 1, self.median_ms())",
        "return self.known_term + 1",
    ),
    in_election_state(
        "every term is believed",
        "liar",
        "tracker.plausible = term <= self.known_term or term <= self._highest_plausible_term()",
        "tracker.plausible = True",
    ),
    # R3, deadline.
    in_elector(
        "the lease counts from the reply",
        "slow-replies",
        "tenure.grant(tracker.name, reply.process, pending.sent_at)",
        "tenure.grant(tracker.name, reply.process, now)",
    ),
    in_quorum(
        "no margin for drift",
        "watch",
        "return lease_ms * MILLISECOND_NS * 9 // 10",
        "return lease_ms * MILLISECOND_NS",
    ),
    in_quorum(
        "the newest vote makes the deadline",
        "half-a-renewal",
        "return sent[needed - 1] + validity_ns(lease_ms)",
        "return sent[0] + validity_ns(lease_ms)",
    ),
    in_tenure(
        "a deadline moves back",
        "name-of-a-dead-instance",
        "valid_until = max(self.deadline, valid_until or self.deadline)",
        "pass",
    ),
    # R4, stop first.
    in_elector(
        "hands over without stopping",
        "hand-over",
        "        tenure.yield_until = tenure.deadline or now\n        "
        "tenure.enter(TenureStage.YIELDING, now)",
        "        tenure.yield_until = tenure.deadline or now",
    ),
    in_elector(
        "releases while jobs run",
        "hand-over",
        "        self._effects.append(StopLeaderJobs(tenure.holder.term))",
        "        self._effects.append(StopLeaderJobs(tenure.holder.term))\n        "
        "self._erase_holder(tenure, now)",
    ),
    in_elector(
        "releases before the file is struck",
        "release-before-strike",
        "        tenure.enter(TenureStage.ERASING, now)\n",
        "        tenure.enter(TenureStage.ERASING, now)\n"
        "        for name in sorted(tenure.requested):\n"
        "            self._send(self.election_state.trackers[name], ReleaseLease(tenure.holder), now)\n",
    ),
    in_elector(
        "releases what the file still names",
        "strike-fails",
        "        self._unreleasable.add(tenure.holder)",
        "        for name in sorted(tenure.requested):\n"
        "            self._send(self.election_state.trackers[name], ReleaseLease(tenure.holder), now)",
    ),
    in_elector(
        "a late grant revives a leadership",
        "late-grant",
        "if tenure is None or tenure.stage is not TenureStage.LEADING or tenure.leads(now):",
        "if True:",
    ),
    in_server_model(
        "release ignores the term",
        "late-release",
        "return (\n"
        "                    LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER\n"
        "                )",
        "held = record.state is LeaseState.HELD and record.holder is not None\n"
        "                if isinstance(operation, ReleaseLease) and held and record.holder.incarnation == "
        "operation.holder.incarnation:\n"
        "                    return LeaseVerdict.GRANTED\n"
        "                return LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER",
    ),
    in_server_model(
        "renew ignores the term",
        "late-renewal",
        "return (\n"
        "                    LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER\n"
        "                )",
        "held = record.state is LeaseState.HELD and record.holder is not None\n"
        "                if isinstance(operation, RenewLease) and held and record.holder.incarnation == "
        "operation.holder.incarnation:\n"
        "                    return LeaseVerdict.GRANTED\n"
        "                return LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER",
    ),
    in_tenure(
        "any grant counts",
        "late-grant-of-an-earlier-claim",
        "                return operation.holder == self.holder",
        "                return True",
    ),
    # R5, resume.
    in_server_model(
        "resume without the holder check",
        "resume",
        "return (\n"
        "                    LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER\n"
        "                )",
        "if isinstance(operation, ResumeLease):\n"
        "                    return LeaseVerdict.GRANTED\n"
        "                return LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER",
    ),
    in_resume(
        "resumes into another list",
        "resume-into-another-list",
        'if saved["place"] != asdict(scope):',
        'if {**saved["place"], "configuration": None} != {**asdict(scope), "configuration": None}:',
    ),
    in_resume(
        "resumes from a copied directory",
        "copied-runtime-directory",
        'if saved["place"] != asdict(scope):',
        'if {**saved["place"], "directory": None} != {**asdict(scope), "directory": None}:',
    ),
    # R6, answer.
    in_tenure(
        "stored instead of computed leadership",
        "frozen-leader",
        "return self.stage is TenureStage.LEADING and moment is not None and now < moment",
        "return self.stage is TenureStage.LEADING",
    ),
    # R7, one server, one vote.
    in_calls(
        "a server with another replication id votes twice",
        "one-server-two-ids",
        'return process.partition(":")[0]',
        "return process",
        by_seeds=False,
    ),
    in_quorum(
        "one server votes under two names",
        "one-server-two-names",
        "    for grant in grants.values():\n"
        "        newest[grant.server] = max(grant.sent_at, newest.get(grant.server, grant.sent_at))",
        "    for name, grant in grants.items():\n        newest[name] = grant.sent_at",
    ),
    # R8, silence is unknown.
    in_elector(
        "an unknown vote is a granted one",
        "silence",
        "            self.tenure.unknown.add(event.instance)",
        "            self.tenure.grant(event.instance, tracker.process, pending.sent_at)",
    ),
    in_elector(
        "an unknown vote is a refused one",
        "lost-beat",
        "        if pending is None or self.tenure is None:\n            return\n",
        "        if pending is None or self.tenure is None:\n"
        "            return\n"
        "        self.tenure.grants.pop(event.instance, None)\n"
        "        self.tenure.deadline = None\n"
        "        self.tenure.update_deadline()\n",
    ),
    # R9, memory of terms.
    in_elector(
        "a term is claimed twice",
        "term-claimed-twice",
        "        self.election_state.known_term = term\n",
    ),
    in_elector(
        "claims before its term is saved",
        "terms-on-disk",
        "        elif not self._term_writes.was_requested(term):\n"
        "            self._save_term(term, urgent=True)",
        "        else:\n            self._term_writes.on_requested(term)\n            "
        "self._on_term_saved(term, now)",
    ),
    in_elector(
        "claims while the term that it foresaw is being saved",
        "term-foreseen",
        "        if self._term_writes.is_saved(term):",
        "        if self._term_writes.was_requested(term):",
        by_seeds=False,
    ),
    in_elector(
        "claims with a term that it saw while it was saved",
        "seen-while-saved",
        "        is_outdated = term <= self.election_state.known_term",
        "        is_outdated = False",
        by_seeds=False,
    ),
    in_agent_model(
        "forgets its terms at a restart",
        "terms-on-disk",
        "highest_term=self.disk.terms.get(election, 0)",
        "highest_term=0",
    ),
    # R10, one configuration.
    in_election_state(
        "a refused agent claims",
        "another-list",
        "if (\n"
        "            not self._refusing\n"
        "            or self.quorum.spare_votes(self._instances_matching(QuorumConfigComparison.OURS)) >= 0\n"
        "        ):",
        "if True:",
    ),
    in_calls(
        "another fingerprint is accepted",
        "another-list",
        "    fingerprint: str\n",
        '    fingerprint: str = __import__("dataclasses").field(compare=False)\n',
    ),
    in_server_model(
        "an instance refuses no configuration",
        "another-list-unseen",
        "return kept is not None and kept != configuration and not kept.is_adjacent_to(configuration)",
        "return False",
        by_seeds=False,
    ),
    # A leader whose machine was frozen, or that sees a forged holder.
    in_elector(
        "a resumed machine ignores a newer leader",
        "frozen-machine",
        "if term and self.election_state.is_superseded(term):",
        "if False:",
        by_seeds=False,
    ),
    in_election_state(
        "one server that shows a newer holder ends a leadership",
        "forged-holder",
        "return self.quorum.has_majority_of_any_list(newer)",
        "return bool(newer)",
        by_seeds=False,
    ),
    in_election_state(
        "a copied term counts as a newer holder",
        "forged-holder",
        "tracker.record.holder.term > term",
        "tracker.record.term > term",
        by_seeds=False,
    ),
    # Promise 3, a leader is elected.
    in_server_model(
        "a backup is taken for lost data",
        "back-up",
        "if is_own and not self._has_followed",
        "if False",
        by_seeds=False,
    ),
    in_tenure(
        "a leader never takes back an instance",
        "forgetful-instances",
        "if self.stage is TenureStage.LEADING and tracker.is_takeable(\n"
        "            self.configuration.watched_lease_ms, now\n"
        "        ):",
        "if False:",
    ),
    # Notifications.
    in_instance_tracker(
        "an older notice is accepted",
        "late-notice",
        "            or record.version.sequence <= known.version.sequence\n        ):",
        "        ):",
    ),
)

CHANGE_MUTANTS = (
    # The joint quorum.
    in_quorum(
        "a majority of the list before is enough",
        "change-guard-forgotten",
        "        for names in self.lists:\n",
        "        for names in self.lists[-1:]:\n",
    ),
    in_quorum(
        "a majority of the new list is enough",
        "change-new-list-alone",
        "        for names in self.lists:\n",
        "        for names in self.lists[:1]:\n",
    ),
    in_calls(
        "a holder relies on the longer lease",
        "change-longer-lease-held",
        "return min(self.lease_ms, self.previous_lease_ms or self.lease_ms)",
        "return max(self.lease_ms, self.previous_lease_ms)",
    ),
    in_calls(
        "a candidate watches for the shorter lease",
        "change-shorter-lease-watched",
        "return max(self.lease_ms, self.previous_lease_ms)",
        "return self.held_lease_ms",
    ),
    # R10, one configuration.
    in_calls(
        "two steps are accepted",
        "change-two-steps-behind",
        "return self.follows(other) or other.follows(self)",
        "return abs(self.generation - other.generation) <= 2",
    ),
    in_election_state(
        "whoever keeps an older list has stayed behind",
        "change-two-steps-ahead",
        "and not self._sees_older_node(now)",
        by_seeds=False,
    ),
    # Promise 3, a leader is elected.
    in_election_state(
        "nobody has ever stayed behind",
        "change-stayed-behind",
        "came_further = self.quorum.has_any_majority(\n"
        "            self._instances_matching(QuorumConfigComparison.OURS, QuorumConfigComparison.ADJACENT)\n"
        "        )",
        "came_further = False",
    ),
    in_server_model(
        "what has stayed behind is not updated",
        "change-stayed-behind",
        "return (take.updates_configuration and is_old) or (\n"
        "            take.incumbent and record.state is LeaseState.FRESH\n"
        "        )",
        "return take.incumbent and record.state is LeaseState.FRESH",
    ),
)

OPERATOR_MUTANTS = (
    # Preemption.
    in_successors(
        "makes room for who has just come",
        "preempt",
        "return now - self._streaks[node].since >= self.current_delay_ns",
        "return True",
    ),
    in_successors(
        "makes room as soon as it leads",
        "preempt",
        "if not self._streaks or now - led_since < self.current_delay_ns:",
        "if not self._streaks:",
    ),
    in_successors(
        "makes room for its equal",
        "preempt",
        "c.priority > self._priority",
        "c.priority >= self._priority",
    ),
    in_successors(
        "a restart does not begin the wait anew",
        "preempt-restarted",
        "            and known.incarnation == candidate.incarnation\n",
    ),
    in_successors("the pause does not double", "preempt-in-vain", "            self._failures += 1\n"),
    # The successor of a hand-over.
    in_elector(
        "who was asked to go does not rest",
        "successor-dies",
        "                self._cooldown_until = now + self.lease_ns",
        "                pass",
        by_seeds=False,
    ),
    in_elector(
        "a named successor rests",
        "successor-rests",
        "cooldown_until = opens if settings.node in self.election_state.successors() else "
        "self._cooldown_until",
        "cooldown_until = self._cooldown_until",
        by_seeds=False,
    ),
    # Hooks.
    in_coordinator(
        "a hand-over waits for no hook",
        "hooks-hand-over",
        "            case LeaderJobsEnded() if election in self._running_hooks:",
        "            case LeaderJobsEnded() if False:",
    ),
    in_coordinator(
        "a reload waits for no hook",
        "hooks-reload",
        "return not self._running_hooks and not any(",
        "return not any(",
    ),
    in_coordinator(
        "a holder is struck after its hooks have begun",
        "hooks-hand-over",
        "return [hooks] if is_replaced else [SaveLeaseHolder(()), hooks]",
        "return [hooks] if is_replaced else [hooks, SaveLeaseHolder(())]",
    ),
    in_coordinator(
        "a leadership that is resumed runs hooks",
        "hooks-reload",
        "if hook_term is None or election in self._running_hooks or elector.is_resuming:",
        "if hook_term is None or election in self._running_hooks:",
    ),
    in_resume(
        "what hooks have set up is forgotten with the process",
        "hooks-killed-before",
        "int(hooks.get(election, max(named, default=0)))",
        "max(named, default=0)",
    ),
    # Nodes that may not contend.
    in_elector(
        "a pause that is told during a resume is lost",
        "paused-while-it-resumes",
        "        elif not self.allowed:\n",
        "        elif False:\n",
    ),
    in_coordinator(
        "a process that goes contends again",
        "stopped-and-fit-again",
        "            case EligibilityChanged() if election in self._withdrawn:",
        "            case EligibilityChanged() if False:",
    ),
    # Drains.
    in_coordinator(
        "a drain forgotten",
        "drain-beside-another",
        "        self._drains.remove(drain)",
        "        self._drains.clear()",
    ),
    in_shutdown(
        "a drain that is given up leaves a trace",
        "drain-beside-another",
        "    finally:\n        member.end_drain",
        "    except Exception:\n        member.end_drain",
    ),
    in_shutdown(
        "a drain does not hand over when its jobs have ended",
        "drain",
        "await wait_until(lambda: is_shutting_down() or not has_jobs())",
        "await wait_until(is_shutting_down)",
    ),
    in_shutdown(
        "a drain waits for no job",
        "drain",
        "return None if has_jobs() else hand_over()",
        "return hand_over()",
    ),
)

MUTANTS = (*LEASE_MUTANTS, *CHANGE_MUTANTS, *OPERATOR_MUTANTS)
