"""The ways to break the rules of `checker.py`."""

from dataclasses import dataclass
from enum import StrEnum


class Rule(StrEnum):
    """The ways to break the promise."""

    REPEATED = "a guarded run started twice"
    NOT_STARTED = "a run did not start, although a node was able to start it"
    WRONG_NODE = "a run started on a clone or a full disk, although a better node was able to start it"
    UNREPORTED = "no alert named a run that was lost, repeated or failed"
    NOT_RESUMED = "jobs did not start after the repair"
    OK_WITHOUT_JOBS = "the verdict was OK while jobs could not start"
    JOB_SHOWN_FINE = "a job that could not start was shown as fine"
    OK_WITHOUT_ALERTS = "alert delivery was shown as working while an alert was overdue"
    OK_WITHOUT_SPARE = "the verdict was OK while no node could take over"
    NO_RECOVERY = "an alarm got no recovery"
    EXTRA_RECOVERY = "a recovery had no alarm"
    FALSE_ALARM = "an alarm reported something that was not wrong"
    EARLY_RECOVERY = "a recovery was sent before the repair"
    TOO_MANY_NOTIFICATIONS = "more notifications were sent than the row allows"
    NOT_OK_AFTER_REPAIR = "the verdict did not return to OK after the repair"
    WRONG_RUN_LOG = "a node's run log differed from what ran"


@dataclass(frozen=True)
class Violation:
    """A broken rule, with the job or the node that it concerns."""

    rule: Rule
    subject: str
    time: str = ""
