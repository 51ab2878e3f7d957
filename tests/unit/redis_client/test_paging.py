"""Page sizes on modelled links, and the backoff."""

from random import Random

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.redis_client.backoff import Backoff
from leader.redis_client.paging import TARGET_DIVISOR, AdaptivePageSize

MIN_SIZE, MAX_SIZE = 4096, 262_144
TIMEOUT_NS = 500 * MILLISECOND_NS
NS_PER_BYTE_AT_1_MBIT = 8000


def transfer(page: AdaptivePageSize, round_trip_ms: int, mbit: float) -> list[int]:
    """Send twenty full pages, and return their sizes."""
    sizes = []
    for _ in range(20):
        sizes.append(page.size)
        page.on_page(
            page.size, round_trip_ms * MILLISECOND_NS + int(page.size * NS_PER_BYTE_AT_1_MBIT / mbit)
        )
    return sizes


@pytest.fixture
def page() -> AdaptivePageSize:
    """The size of a new transfer."""
    return AdaptivePageSize(MIN_SIZE, MAX_SIZE, TIMEOUT_NS)


@pytest.mark.parametrize("round_trip_ms", [0, 400])
def test_pages_reach_the_max_on_a_wide_link(page: AdaptivePageSize, round_trip_ms: int) -> None:
    """A long round trip alone does not keep them small."""
    assert transfer(page, round_trip_ms, mbit=100)[6:] == [MAX_SIZE] * 14


@pytest.mark.parametrize("round_trip_ms", [0, 400])
def test_no_page_fills_a_narrow_link_for_long(page: AdaptivePageSize, round_trip_ms: int) -> None:
    """That includes the pages before the size has settled."""
    sizes = transfer(page, round_trip_ms, mbit=1)
    assert 2 * MIN_SIZE < sizes[-1] <= max(sizes) <= 2 * TIMEOUT_NS / TARGET_DIVISOR / NS_PER_BYTE_AT_1_MBIT


def test_pages_shrink_at_once_when_the_link_narrows(page: AdaptivePageSize) -> None:
    """Only the page that was already chosen is too large."""
    transfer(page, 10, mbit=1000)
    assert transfer(page, 10, mbit=0.5)[1] == MIN_SIZE


def test_pages_stay_small_on_a_link_that_is_congested_from_the_start() -> None:
    """Other transfers add 300 ms to each page. Only the earlier round trip time shows that."""
    page = AdaptivePageSize(MIN_SIZE, MAX_SIZE, TIMEOUT_NS, round_trip_ns=10 * MILLISECOND_NS)
    assert set(transfer(page, 310, mbit=1)) == {MIN_SIZE}
    assert transfer(page, 10, mbit=100)[-1] == MAX_SIZE


def test_small_pages_do_not_raise_the_size(page: AdaptivePageSize) -> None:
    """Many short records may be followed by long ones."""
    for _ in range(20):
        page.on_page(100, MILLISECOND_NS)
    assert page.size == MIN_SIZE


def test_backoff_doubles_up_to_its_max_until_it_is_reset() -> None:
    """Jitter shortens a delay by at most half."""
    plain, jittered = Backoff(1, 5), Backoff(1, 5, Random(1))
    limits = [plain.next_delay_s() for _ in range(5)]
    assert limits == [1, 2, 4, 5, 5]
    assert all(limit / 2 <= jittered.next_delay_s() < limit for limit in limits)
    plain.reset()
    assert plain.next_delay_s() == 1
