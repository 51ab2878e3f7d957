"""Which signals count as one request to stop."""

from signal import SIGCHLD, SIGHUP, SIGINT, SIGTERM, SIGUSR2

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.base.replica import FORWARDED_AS
from leader.jobs.scheduler.stop_requests import StopRequests

FROM_INIT = FORWARDED_AS[SIGTERM]


@pytest.mark.parametrize(
    ("numbers", "interval_ms", "count"),
    [
        ([SIGHUP, SIGUSR2, SIGCHLD], 0, 0),
        ([SIGTERM, FROM_INIT], 3000, 1),
        ([FROM_INIT, SIGTERM], 3000, 1),
        ([SIGTERM, SIGTERM], 10, 1),
        ([SIGTERM, SIGTERM], 300, 2),
        ([FROM_INIT, FROM_INIT], 0, 2),
        ([SIGTERM, FROM_INIT, FROM_INIT], 0, 2),
        ([SIGINT, FROM_INIT], 0, 2),
    ],
)
def test_signal_and_its_copy_from_an_init_count_once(numbers, interval_ms, count):
    """Any other stop signal counts."""
    requests = StopRequests()
    for index, number in enumerate(numbers):
        requests.add([number], index * interval_ms * MILLISECOND_NS)
    assert requests.count == count
