"""The events that a long run of the combined simulation must cover."""

from tests.simulation.jobs_parameters import ALL_FAULTS
from tests.simulation.jobs_summary import TICKS_MUST_HAPPEN
from tests.simulation.summary import CHANGES_MUST_HAPPEN, OPERATORS_MUST_HAPPEN

JOB_ONLY_EVENT_PREFIXES = (
    *(f"fault: {fault}" for fault in ALL_FAULTS),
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

MIN_COMBINED_SEEDS = 1500
"""The number of seeds that covers all required events."""
