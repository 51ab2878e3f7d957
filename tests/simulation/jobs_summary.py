"""The events that a few hundred seeds of the job simulation must cover."""

from tests.simulation.jobs_parameters import ALL_FAULTS, MID_CLAIM_FAULTS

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
    *(f"fault: {fault}" for fault in ALL_FAULTS),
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
"""The counters that must be nonzero after the seeds that `make seeds-test` runs."""

MIN_TICK_SEEDS = 200
"""The number of seeds that covers all required events."""
