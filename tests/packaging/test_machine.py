"""The machine on which the package tests run."""

from pathlib import Path

import pytest

from tests.packaging.machine import machine

pytestmark = pytest.mark.needs("root", "systemctl", "unshare", "nsenter")
AUTOGROUP = Path("/proc/self/autogroup")


@pytest.mark.skipif(not AUTOGROUP.exists(), reason="the kernel has no autogrouping")
def test_each_command_gets_its_own_share_of_the_cpu() -> None:
    """The scheduler puts it into an autogroup apart from pytest and from other commands."""
    with machine() as booted:
        first, second = (booted.do(f"cat {AUTOGROUP}") for _ in range(2))
    assert len({first, second, AUTOGROUP.read_text().strip()}) == 3
