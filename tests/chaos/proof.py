"""Coverage checks, since a run in which nothing happens also violates no guarantee.

Like the checker, this module is independent of the code under test.
"""

from collections.abc import Collection, Iterator
from itertools import pairwise

from tests.chaos.checker import counts, is_alerted, promised, unsuccessful
from tests.chaos.history import CHANGED, History

LONG_MINUTES = 8.0
"""A run at least this long must have full coverage: it draws each fault kind about three times."""
LONG_MINUTES_WITH_SERVICES = 14.0
"""The same for a run with services, whose faults take the place of others."""


def coverage_gaps(history: History, kinds: Collection[str]) -> Iterator[str]:
    """Yield a message for each coverage gap, given the available fault `kinds`."""
    if never := sorted(set(kinds) - counts(history).keys()):
        yield f"never ran: {', '.join(never)}"
    if CHANGED in kinds and not history.changes:
        yield "no change of the quorum came to its end"
    if not promised(history):
        yield "no tick was promised to start exactly once"
    if not any(is_alerted(history, tick) for tick in unsuccessful(history)):
        yield "no lost or failed run was alerted"
    if not changes_of_leader(history):
        yield "the leadership never passed from one node to another"


def changes_of_leader(history: History) -> int:
    """Count how often leadership moved to another node."""
    leaders = {answer.term: answer.asked for answer in history.answers if answer.is_yes}
    return sum(leaders[term] != leaders[after] for term, after in pairwise(sorted(leaders)))
