"""Protocol mutants that the simulation must detect.

Each mutant removes or alters one rule, or reproduces one of the traces at the end of the protocol
description. It names the scenario in `tests/scenarios` in which it violates an invariant.
"""

from dataclasses import dataclass

ELECTOR = "leader/election/rules/elector.py"
ELECTORATE = "leader/election/rules/election_state.py"
CALLS = "leader/election/rules/calls.py"
AGENT = "tests/simulation/agent.py"
SHUTDOWN = "leader/election/shutdown.py"
INSTANCE = "tests/simulation/instance.py"
MEMBER = "leader/election/rules/coordinator.py"
PREFERENCE = "leader/election/rules/successors.py"
QUORUM = "leader/election/rules/quorum.py"
RESUME = "leader/election/rules/resume.py"
TENURE = "leader/election/rules/tenure.py"
INSTANCE_TRACKER = "leader/election/rules/instance_tracker.py"

CHANGES = "tests.simulation.changes_seeds"
OPERATORS = "tests.simulation.operators_seeds"


@dataclass(frozen=True, slots=True)
class Mutant:
    """A source mutation, the rule that it breaks, and the scenario that detects it."""

    name: str
    rule: str
    story: str
    file: str
    old: str
    new: str
    by_seeds: bool = True
    """Whether a few thousand seeds kill it; false if another check masks it or its trigger is too rare."""
    seeds: str = "tests.simulation.seeds"
    """The module whose seeds should kill it."""


MUTANTS = (
    Mutant(
        "no run_id",
        "R1",
        "restart-with-older-data",
        INSTANCE,
        'return f"{self.name}{self._starts}:{self._histories}"',
        "return self.name",
    ),
    Mutant(
        "only run_id, no master_replid",
        "R1, trace 9",
        "roll-back-in-a-running-server",
        INSTANCE,
        'return f"{self.name}{self._starts}:{self._histories}"',
        'return f"{self.name}{self._starts}"',
    ),
    Mutant(
        "a promotion is taken for a backup",
        "R1, trace 9",
        "roll-back-in-a-running-server",
        INSTANCE,
        "if is_own and not self._has_followed",
        "if is_own",
    ),
    Mutant(
        "a backup is taken for lost data",
        "promise 3",
        "back-up",
        INSTANCE,
        "if is_own and not self._has_followed",
        "if False",
        by_seeds=False,
    ),
    Mutant(
        "a server with another replication id votes twice",
        "R7",
        "one-server-two-ids",
        CALLS,
        'return process.partition(":")[0]',
        "return process",
        by_seeds=False,
    ),
    Mutant(
        "a resumed machine ignores a newer leader",
        "frozen machine",
        "frozen-machine",
        ELECTOR,
        "if term and self.election_state.is_superseded(term):",
        "if False:",
        by_seeds=False,
    ),
    Mutant(
        "one server that shows a newer holder ends a leadership",
        "threat model",
        "forged-holder",
        ELECTORATE,
        "return self.quorum.has_majority_of_any_list(newer)",
        "return bool(newer)",
        by_seeds=False,
    ),
    Mutant(
        "a copied term counts as a newer holder",
        "threat model",
        "forged-holder",
        ELECTORATE,
        "tracker.record.holder.term > term",
        "tracker.record.term > term",
        by_seeds=False,
    ),
    Mutant(
        "no version in the comparison",
        "R1",
        "renewed-unseen",
        INSTANCE,
        "if record.version != take.expected:",
        "if False:",
    ),
    Mutant(
        "takes without watching",
        "R1",
        "slow-disk",
        INSTANCE_TRACKER,
        "return moment is not None and moment <= now",
        "return moment is not None",
    ),
    Mutant(
        "no watch",
        "R1",
        "watch",
        INSTANCE_TRACKER,
        "return self.unchanged_since + max(self.max_lease_ms, lease_ms) * NS_PER_MS",
        "return self.unchanged_since",
    ),
    Mutant(
        "watch too short",
        "R1",
        "watch",
        INSTANCE_TRACKER,
        "return self.unchanged_since + max(self.max_lease_ms, lease_ms) * NS_PER_MS",
        "return self.unchanged_since + max(self.max_lease_ms, lease_ms) * NS_PER_MS * 9 // 10",
    ),
    Mutant(
        "only its own lease is watched",
        "R1",
        "record-with-a-longer-lease",
        INSTANCE_TRACKER,
        "max(self.max_lease_ms, lease_ms)",
        "lease_ms",
        by_seeds=False,
    ),
    Mutant(
        "a longer lease is forgotten with its record",
        "R1",
        "shorter-lease-after-forgetting",
        INSTANCE_TRACKER,
        "        self.max_lease_ms = max(self.max_lease_ms, record.lease_ms)",
        "        self.max_lease_ms = record.lease_ms",
        by_seeds=False,
    ),
    Mutant(
        "watch goes on over a new version",
        "R1",
        "watch",
        INSTANCE_TRACKER,
        "if known is None or (known.process, known.version) != (record.process, record.version):",
        "if known is None or known.process != record.process:",
    ),
    Mutant(
        "fresh is taken as released",
        "R1",
        "flush",
        INSTANCE_TRACKER,
        "if self.record.state is LeaseState.RELEASED:",
        "if self.record.state is not LeaseState.HELD:",
    ),
    Mutant(
        "release in a later process",
        "R1, trace 1",
        "release-in-a-later-process",
        INSTANCE,
        "        if record.process != self.process:",
        "        if isinstance(call.operation, ReleaseLease):\n"
        "            record = replace(record, process=self.process)\n"
        "        if record.process != self.process:",
    ),
    Mutant(
        "half is a majority",
        "R2",
        "half-a-quorum",
        QUORUM,
        "return instances // 2 + 1",
        "return max(1, instances // 2)",
    ),
    Mutant(
        "a term below the stored one is granted",
        "R2",
        "lower-term",
        INSTANCE,
        "if not take.incumbent and take.holder.term <= record.term:",
        "if False:",
        by_seeds=False,
    ),
    Mutant(
        "upper median",
        "R2, trace 11",
        "repeated-term",
        QUORUM,
        "(len(values) - 1) // 2",
        "len(values) // 2",
    ),
    Mutant(
        "terms are not near the clocks",
        "R2, trace 11",
        "repeated-term",
        ELECTORATE,
        "return max(self.known_term + 1, self.median_ms())",
        "return self.known_term + 1",
    ),
    Mutant(
        "every term is believed",
        "R2",
        "liar",
        ELECTORATE,
        "tracker.plausible = term <= self.known_term or term <= self._highest_plausible_term()",
        "tracker.plausible = True",
    ),
    Mutant(
        "the lease counts from the reply",
        "R3",
        "slow-replies",
        ELECTOR,
        "tenure.grant(tracker.name, reply.process, pending.sent_at)",
        "tenure.grant(tracker.name, reply.process, now)",
    ),
    Mutant(
        "no margin for drift",
        "R3",
        "watch",
        QUORUM,
        "return lease_ms * NS_PER_MS * 9 // 10",
        "return lease_ms * NS_PER_MS",
    ),
    Mutant(
        "the newest vote makes the deadline",
        "R3",
        "half-a-renewal",
        QUORUM,
        "return sent[needed - 1] + validity_ns(lease_ms)",
        "return sent[0] + validity_ns(lease_ms)",
    ),
    Mutant(
        "hands over without stopping",
        "R4",
        "hand-over",
        ELECTOR,
        "        tenure.yield_until = tenure.deadline or now\n        "
        "tenure.enter(TenureStage.YIELDING, now)",
        "        tenure.yield_until = tenure.deadline or now",
    ),
    Mutant(
        "releases while jobs run",
        "R4",
        "hand-over",
        ELECTOR,
        "        self._effects.append(StopLeaderJobs(tenure.holder.term))",
        "        self._effects.append(StopLeaderJobs(tenure.holder.term))\n        "
        "self._erase_holder(tenure, now)",
    ),
    Mutant(
        "releases before the file is struck",
        "R4, trace 2",
        "release-before-strike",
        ELECTOR,
        "        tenure.enter(TenureStage.ERASING, now)\n",
        "        tenure.enter(TenureStage.ERASING, now)\n"
        "        for name in sorted(tenure.requested):\n"
        "            self._send(self.election_state.trackers[name], ReleaseLease(tenure.holder), now)\n",
    ),
    Mutant(
        "releases what the file still names",
        "R4",
        "strike-fails",
        ELECTOR,
        "        self._unreleasable.add(tenure.holder)",
        "        for name in sorted(tenure.requested):\n"
        "            self._send(self.election_state.trackers[name], ReleaseLease(tenure.holder), now)",
    ),
    Mutant(
        "a late grant revives a leadership",
        "R4, trace 3",
        "late-grant",
        ELECTOR,
        "if tenure is None or tenure.stage is not TenureStage.LEADING or tenure.leads(now):",
        "if True:",
    ),
    Mutant(
        "release ignores the term",
        "R4, trace 5",
        "late-release",
        INSTANCE,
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
    Mutant(
        "renew ignores the term",
        "R4",
        "late-renewal",
        INSTANCE,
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
    Mutant(
        "any grant counts",
        "R4",
        "late-grant-of-an-earlier-claim",
        TENURE,
        "                return operation.holder == self.holder",
        "                return True",
    ),
    Mutant(
        "resume without the holder check",
        "R5",
        "resume",
        INSTANCE,
        "return (\n"
        "                    LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER\n"
        "                )",
        "if isinstance(operation, ResumeLease):\n"
        "                    return LeaseVerdict.GRANTED\n"
        "                return LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else "
        "LeaseVerdict.NOT_HOLDER",
    ),
    Mutant(
        "resumes into another list",
        "R5, trace 6",
        "resume-into-another-list",
        RESUME,
        'if saved["place"] != asdict(scope):',
        'if {**saved["place"], "configuration": None} != {**asdict(scope), "configuration": None}:',
    ),
    Mutant(
        "resumes from a copied directory",
        "R5, trace 8",
        "copied-runtime-directory",
        RESUME,
        'if saved["place"] != asdict(scope):',
        'if {**saved["place"], "directory": None} != {**asdict(scope), "directory": None}:',
    ),
    Mutant(
        "stored instead of computed leadership",
        "R6",
        "frozen-leader",
        TENURE,
        "return self.stage is TenureStage.LEADING and moment is not None and now < moment",
        "return self.stage is TenureStage.LEADING",
    ),
    Mutant(
        "one server votes under two names",
        "R7, trace 7",
        "one-server-two-names",
        QUORUM,
        "    for grant in grants.values():\n"
        "        newest[grant.server] = max(grant.sent_at, newest.get(grant.server, grant.sent_at))",
        "    for name, grant in grants.items():\n        newest[name] = grant.sent_at",
    ),
    Mutant(
        "an unknown vote is a granted one",
        "R8",
        "silence",
        ELECTOR,
        "            self.tenure.unknown.add(event.instance)",
        "            self.tenure.grant(event.instance, tracker.process, pending.sent_at)",
    ),
    Mutant(
        "an unknown vote is a refused one",
        "R8",
        "lost-beat",
        ELECTOR,
        "        if pending is None or self.tenure is None:\n            return\n",
        "        if pending is None or self.tenure is None:\n"
        "            return\n"
        "        self.tenure.grants.pop(event.instance, None)\n"
        "        self.tenure.deadline = None\n"
        "        self.tenure.update_deadline()\n",
    ),
    Mutant(
        "a term is claimed twice",
        "R9, trace 4",
        "term-claimed-twice",
        ELECTOR,
        "        self.election_state.known_term = term\n",
        "",
    ),
    Mutant(
        "claims before its term is saved",
        "R9",
        "terms-on-disk",
        ELECTOR,
        "        elif not self._term_writes.was_requested(term):\n"
        "            self._save_term(term, urgent=True)",
        "        else:\n            self._term_writes.on_requested(term)\n            "
        "self._on_term_saved(term, now)",
    ),
    Mutant(
        "claims while the term that it foresaw is being saved",
        "R9",
        "term-foreseen",
        ELECTOR,
        "        if self._term_writes.is_saved(term):",
        "        if self._term_writes.was_requested(term):",
        by_seeds=False,
    ),
    Mutant(
        "claims with a term that it saw while it was saved",
        "R2, R9",
        "seen-while-saved",
        ELECTOR,
        "        is_outdated = term <= self.election_state.known_term",
        "        is_outdated = False",
        by_seeds=False,
    ),
    Mutant(
        "forgets its terms at a restart",
        "R9",
        "terms-on-disk",
        AGENT,
        "highest_term=self.disk.terms.get(election, 0)",
        "highest_term=0",
    ),
    Mutant(
        "a refused agent claims",
        "R10",
        "another-list",
        ELECTORATE,
        "if (\n"
        "            not self._refusing\n"
        "            or self.quorum.spare_votes(self._instances_matching(QuorumConfigComparison.OURS)) >= 0\n"
        "        ):",
        "if True:",
    ),
    Mutant(
        "another fingerprint is accepted",
        "R10",
        "another-list",
        CALLS,
        "    fingerprint: str\n",
        '    fingerprint: str = __import__("dataclasses").field(compare=False)\n',
    ),
    Mutant(
        "an instance refuses no configuration",
        "R10",
        "another-list-unseen",
        INSTANCE,
        "return kept is not None and kept != configuration and not kept.is_adjacent_to(configuration)",
        "return False",
        by_seeds=False,
    ),
    Mutant(
        "a majority of the list before is enough",
        "joint quorum, trace 10",
        "change-guard-forgotten",
        QUORUM,
        "        for names in self.lists:\n",
        "        for names in self.lists[-1:]:\n",
        seeds=CHANGES,
    ),
    Mutant(
        "a majority of the new list is enough",
        "joint quorum",
        "change-new-list-alone",
        QUORUM,
        "        for names in self.lists:\n",
        "        for names in self.lists[:1]:\n",
        seeds=CHANGES,
    ),
    Mutant(
        "a holder relies on the longer lease",
        "joint quorum",
        "change-longer-lease-held",
        CALLS,
        "return min(self.lease_ms, self.previous_lease_ms or self.lease_ms)",
        "return max(self.lease_ms, self.previous_lease_ms)",
        seeds=CHANGES,
    ),
    Mutant(
        "a candidate watches for the shorter lease",
        "joint quorum",
        "change-shorter-lease-watched",
        CALLS,
        "return max(self.lease_ms, self.previous_lease_ms)",
        "return self.held_lease_ms",
        seeds=CHANGES,
    ),
    Mutant(
        "two steps are accepted",
        "R10",
        "change-two-steps-behind",
        CALLS,
        "return self.follows(other) or other.follows(self)",
        "return abs(self.generation - other.generation) <= 2",
        seeds=CHANGES,
    ),
    Mutant(
        "whoever keeps an older list has stayed behind",
        "R10",
        "change-two-steps-ahead",
        ELECTORATE,
        "and not self._sees_older_node(now)",
        "",
        by_seeds=False,
    ),
    Mutant(
        "nobody has ever stayed behind",
        "promise 3",
        "change-stayed-behind",
        ELECTORATE,
        "came_further = self.quorum.has_any_majority(\n"
        "            self._instances_matching(QuorumConfigComparison.OURS, QuorumConfigComparison.ADJACENT)\n"
        "        )",
        "came_further = False",
        seeds=CHANGES,
    ),
    Mutant(
        "what has stayed behind is not updated",
        "promise 3",
        "change-stayed-behind",
        INSTANCE,
        "return (take.updates_configuration and is_old) or (\n"
        "            take.incumbent and record.state is LeaseState.FRESH\n"
        "        )",
        "return take.incumbent and record.state is LeaseState.FRESH",
        seeds=CHANGES,
    ),
    Mutant(
        "an older notice is accepted",
        "notices",
        "late-notice",
        INSTANCE_TRACKER,
        "            or record.version.sequence <= known.version.sequence\n        ):",
        "        ):",
    ),
    Mutant(
        "a leader never takes back an instance",
        "promise 3",
        "forgetful-instances",
        TENURE,
        "if self.stage is TenureStage.LEADING and tracker.is_takeable(\n"
        "            self.configuration.watched_lease_ms, now\n"
        "        ):",
        "if False:",
    ),
    Mutant(
        "a deadline moves back",
        "R3",
        "name-of-a-dead-instance",
        TENURE,
        "valid_until = max(self.deadline, valid_until or self.deadline)",
        "pass",
    ),
    Mutant(
        "makes room for who has just come",
        "preference",
        "preempt",
        PREFERENCE,
        "return now - self._streaks[node].since >= self.current_delay_ns",
        "return True",
        seeds=OPERATORS,
    ),
    Mutant(
        "makes room as soon as it leads",
        "preference",
        "preempt",
        PREFERENCE,
        "if not self._streaks or now - led_since < self.current_delay_ns:",
        "if not self._streaks:",
        seeds=OPERATORS,
    ),
    Mutant(
        "makes room for its equal",
        "preference",
        "preempt",
        PREFERENCE,
        "c.priority > self._priority",
        "c.priority >= self._priority",
        seeds=OPERATORS,
    ),
    Mutant(
        "a restart does not begin the wait anew",
        "preference",
        "preempt-restarted",
        PREFERENCE,
        "            and known.incarnation == candidate.incarnation\n",
        "",
        seeds=OPERATORS,
    ),
    Mutant(
        "the pause does not double",
        "preference",
        "preempt-in-vain",
        PREFERENCE,
        "            self._failures += 1\n",
        "",
        seeds=OPERATORS,
    ),
    Mutant(
        "who was asked to go does not rest",
        "successor",
        "successor-dies",
        ELECTOR,
        "                self._cooldown_until = now + self.lease_ns",
        "                pass",
        by_seeds=False,
    ),
    Mutant(
        "a named successor rests",
        "successor",
        "successor-rests",
        ELECTOR,
        "cooldown_until = opens if settings.node in self.election_state.successors() else "
        "self._cooldown_until",
        "cooldown_until = self._cooldown_until",
        by_seeds=False,
    ),
    Mutant(
        "a hand-over waits for no hook",
        "hooks",
        "hooks-hand-over",
        MEMBER,
        "            case LeaderJobsEnded() if election in self._running_hooks:",
        "            case LeaderJobsEnded() if False:",
        seeds=OPERATORS,
    ),
    Mutant(
        "a reload waits for no hook",
        "hooks",
        "hooks-reload",
        MEMBER,
        "return not self._running_hooks and not any(",
        "return not any(",
        seeds=OPERATORS,
    ),
    Mutant(
        "a holder is struck after its hooks have begun",
        "hooks",
        "hooks-hand-over",
        MEMBER,
        "return [hooks] if is_replaced else [SaveLeaseHolder(()), hooks]",
        "return [hooks] if is_replaced else [hooks, SaveLeaseHolder(())]",
        seeds=OPERATORS,
    ),
    Mutant(
        "a leadership that is resumed runs hooks",
        "hooks",
        "hooks-reload",
        MEMBER,
        "if hook_term is None or election in self._running_hooks or elector.is_resuming:",
        "if hook_term is None or election in self._running_hooks:",
        seeds=OPERATORS,
    ),
    Mutant(
        "what hooks have set up is forgotten with the process",
        "hooks",
        "hooks-killed-before",
        RESUME,
        "int(hooks.get(election, max(named, default=0)))",
        "max(named, default=0)",
        seeds=OPERATORS,
    ),
    Mutant(
        "a pause that is told during a resume is lost",
        "contention",
        "paused-while-it-resumes",
        ELECTOR,
        "        elif not self.allowed:\n",
        "        elif False:\n",
        seeds=OPERATORS,
    ),
    Mutant(
        "a process that goes contends again",
        "contention",
        "stopped-and-fit-again",
        MEMBER,
        "            case EligibilityChanged() if election in self._withdrawn:",
        "            case EligibilityChanged() if False:",
        seeds=OPERATORS,
    ),
    Mutant(
        "a drain forgotten",
        "drains",
        "drain-beside-another",
        MEMBER,
        "        self._drains[election] -= 1",
        "        self._drains[election] = 0",
        seeds=OPERATORS,
    ),
    Mutant(
        "a drain that is given up leaves a trace",
        "drains",
        "drain-beside-another",
        SHUTDOWN,
        "    finally:\n        member.end_drain(election)",
        "    except Exception:\n        member.end_drain(election)",
        seeds=OPERATORS,
    ),
    Mutant(
        "a drain does not hand over when its jobs have ended",
        "drains",
        "drain",
        SHUTDOWN,
        "await wait_until(lambda: is_shutting_down() or not has_jobs())",
        "await wait_until(is_shutting_down)",
        seeds=OPERATORS,
    ),
    Mutant(
        "a drain waits for no job",
        "drains",
        "drain",
        SHUTDOWN,
        "return None if has_jobs() else hand_over()",
        "return hand_over()",
        seeds=OPERATORS,
    ),
)
