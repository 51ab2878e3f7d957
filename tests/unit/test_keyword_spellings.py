"""Keywords in the configuration and the library are accepted in any case, as they are in a crontab."""

from typing import cast

import pytest

from leader.api.claims import JobInvocation
from leader.api.once import JobClaimOptions, Overlap
from leader.config.load import from_document
from leader.config.model import WatchdogMode


@pytest.mark.parametrize("spelling", ["Required", "REQUIRED", " required "])
def test_watchdog_mode_ignores_case_and_surrounding_spaces(spelling: str) -> None:
    """The loaded value is the canonical one."""
    document = {"cluster": "c", "quorum": {"instances": ["redis://10.0.0.1"]}, "watchdog": {"mode": spelling}}
    assert from_document(document, "leader.toml", node="a").watchdog.mode is WatchdogMode.REQUIRED


@pytest.mark.parametrize("spelling", ["Skip", "SKIP", " skip "])
def test_library_sends_the_canonical_overlap_keyword(spelling: str) -> None:
    """The agent accepts only that one."""
    options = JobClaimOptions(overlap=cast("Overlap", spelling))
    assert b'"skip"' in options.create_attempt(JobInvocation("unused.sock", "job", "default")).request()
