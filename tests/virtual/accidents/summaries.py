"""Read each summary as a person on call would, on a phone."""

import re
from collections.abc import Iterator, Sequence

from tests.virtual.accidents.workload import with_program_names
from tests.virtual.harness.alerts import Notification

PREFIX = "test: "
MAX_CHARS = 120
DETAIL = re.compile(r"\d+\.\d+\.\d+\.\d+|\d\d:\d\d|leader (?:status|jobs?|doctor|history|config)\b|\[Errno")
"""An address, a time, a command or an error text."""
GOOD_NEWS = re.compile(
    r"^resolved|^no longer monitored|started \S+ late|^(will|waiting to) start late"
    r"|has recovered|has run again|has succeeded since|by an operator|after all"
    r"|is no longer|has ended its slow run"
)
KILLED_RUN = re.compile(
    r" (was interrupted|was stopped|exceeded its) .*, and has (succeeded since|run again)"
)
"""The first word about such a run is an alarm, even if its job works again."""


def misleading_summaries(notifications: Sequence[Notification]) -> Iterator[str]:
    """Yield what is wrong with the summaries of one accident."""
    for notification in notifications:
        # The limit is for the wording. The product never shortens the name of a job.
        summary = with_program_names(notification.summary)
        if not summary.startswith(PREFIX) or len(summary) > MAX_CHARS or DETAIL.search(summary):
            yield f"not the cluster's name and a short consequence: {summary}"
        is_recovery = all(map(GOOD_NEWS.search, notification.text.splitlines()))
        is_recovery &= not KILLED_RUN.search(notification.text)
        if is_recovery != summary.startswith(f"{PREFIX}resolved: "):
            yield f"its beginning contradicts its text: {summary}"
    # Only the problems that a node sends about itself have a reporter.
    recoveries = [each.summary for each in notifications if re.search(r"; was: \S+ reports", each.text)]
    if len(recoveries) > 1:
        yield f"several recoveries of one outage: {recoveries}"
