"""Screens show local times, so their tests set the time zone."""

import time
from collections.abc import Callable, Iterator

import pytest


@pytest.fixture(autouse=True)
def set_time_zone() -> Iterator[Callable[[str], None]]:
    """Use UTC, and provide a function that changes the zone."""
    with pytest.MonkeyPatch.context() as patch:

        def change(zone: str) -> None:
            patch.setenv("TZ", zone)
            time.tzset()

        change("UTC")
        yield change
    time.tzset()
