"""The events that the seeds of each simulation must cover, because an idle run also breaks no promise."""

from tests.simulation.fault_schedule import HANDOVER_KINDS
from tests.simulation.jobs_parameters import ALL_FAULTS as JOB_FAULTS
from tests.simulation.jobs_parameters import MID_CLAIM_FAULTS
from tests.simulation.parameters import (
    ADDRESS_FAULTS,
    ALL_FAULTS,
    LATE,
    POWER_CUT,
    SCRIPTED_FAULTS,
    TARGETED_FAULTS,
)

TARGETED_EFFECTS = ("LeadershipGained", "LeadershipEnded", "SaveLeaseHolder", "SaveTerm", "SendLeaseRequest")
"""The effects before which targeted faults are injected."""

MUST_HAPPEN = (
    *(f"fault: {fault}" for fault in ALL_FAULTS),
    "fault: ambush of a late request",
    *(
        f"effect: {effect}"
        for effect in ("LeadershipGained", "LeadershipEnded", "LeaseClaimFailed", "StopLeaderJobs")
    ),
    *("effect: LeaseClaimsBlocked", "effect: LeaseClaimsUnblocked"),
    *(f"effect: {saved}" for saved in ("term saved", "term not saved", "holder saved", "holder not saved")),
    *(f"role: {change}" for change in ("leads", "resumes", "leads no more", "hands over")),
    *(
        f"network: {way} {fate}"
        for way in ("requests", "replies", "notices")
        for fate in ("lost", "late", "cut off")
    ),
    *(f"network: {way} doubled" for way in ("requests", "replies", "notices")),
    "network: notice lost",
    *(f"strike: {fault} before {effect}" for fault in TARGETED_FAULTS for effect in TARGETED_EFFECTS),
    *("a guard forgotten", "an instance forgets in the calm"),
    *("call unanswered", "reply after patience ended"),
    *(f"planned hand-over {way}" for way in HANDOVER_KINDS),
    *("step-down: accepted", "step-down: refused"),
    *("a leader made room", "strike: the successor is cut off"),
    "observe: observed",
    *(f"take: {verdict}" for verdict in ("granted", "changed", "term-too-low")),
    *(f"renew: {verdict}" for verdict in ("granted", "not-holder")),
    *(f"resume: {verdict}" for verdict in ("granted", "not-holder")),
    *(f"release: {verdict}" for verdict in ("granted", "not-holder")),
)
"""Events that a few hundred seeds must cover.

Two verdicts cannot occur: `not-released`, because a version has one state, and `other-configuration`, because
an agent that sees a refusal sends no claim. The scenarios and conformance tests cover both.
"""

OPERATORS_MUST_HAPPEN = (*MUST_HAPPEN, "a leader made room once more, after it had been in vain")
"""Required events with frequent operator actions."""

NOT_WHERE_THE_QUORUM_CHANGES = (
    *(f"fault: {fault}" for fault in (*SCRIPTED_FAULTS, *ADDRESS_FAULTS)),
    *("a guard forgotten", "effect: LeaseClaimsBlocked", "effect: LeaseClaimsUnblocked"),
)
CHANGES_MUST_HAPPEN = (
    *(what for what in MUST_HAPPEN if what not in NOT_WHERE_THE_QUORUM_CHANGES),
    *("change: begins", "change: ends", "change: a node goes on", "change: a node goes back"),
    *(f"fault: {fault}" for fault in (LATE, POWER_CUT)),
)
"""Required events with continual quorum changes, where at most one instance in use is outdated."""

INJECTION_POINTS = ("a claim", "a decision", "an answer is heard")

VETOES_MUST_HAPPEN = (
    *(f"veto: {decision}" for decision in ("disabled", "taken", "overlaps")),
    *("operator: disables the job", "operator: enables the job", "operator: clocks set back"),
    *("tick: disabled", "tick: started after a disable expired"),
    *("call about shared records unanswered", "shared records: read by a sync"),
)
"""The events of the job history, which even the seeds of CI must cover."""

TICKS_MUST_HAPPEN = (
    *VETOES_MUST_HAPPEN,
    *(f"fault: {fault}" for fault in JOB_FAULTS),
    *(f"strike: {fault} before {what}" for fault in MID_CLAIM_FAULTS for what in INJECTION_POINTS),
    *(f"claim: {verdict}" for verdict in ("granted", "yours", "started", "not-holder")),
    *("look: seen", "confirm: holder", "confirm: not-holder"),
    *(f"decision: {decision}" for decision in ("yours", "taken", "overlaps", "missed")),
    *(f"once: {said}" for said in ("yours", "taken", "overlaps", "missed", "undecided")),
    *("once: asks", "once: asks again", "once: answer lost"),
    *(f"report: {state}" for state in ("done", "failed", "interrupted", "missed")),
    *(f"network: {way} {fate}" for way in ("requests", "replies") for fate in ("lost", "late", "cut off")),
    *("network: replies doubled", "network: notices doubled", "network: notice lost"),
    *("call about runs unanswered", "answer about runs after patience ended"),
    *("tick: started", "tick: done", "tick: overlaps", "tick: told by the instances"),
    *("tick: lost with all machines", "tick: missed, and a call said so"),
    "a lost start is written again",
    "a hand-over waits for a claim",
)
"""The counters that must be nonzero after the seeds that the stage `seeds` runs."""

JOB_ONLY_EVENT_PREFIXES = (
    *(f"fault: {fault}" for fault in JOB_FAULTS),
    *("strike: flush", "a second start", "operator: clocks set back"),
)
"""Prefixes of events that are optional or specific to the job simulation."""

EVERYTHING_MUST_HAPPEN = tuple(
    dict.fromkeys(
        (
            *OPERATORS_MUST_HAPPEN,
            *CHANGES_MUST_HAPPEN,
            *(what for what in TICKS_MUST_HAPPEN if not what.startswith(JOB_ONLY_EVENT_PREFIXES)),
            *("crontab: the quorum changes", "crontab: the quorum stays", "a tick in the calm"),
        )
    )
)
