"""The environment of the unit tests."""

import pytest

from tests.support.host_isolation import hide_installed_agent


@pytest.fixture(autouse=True)
def no_installed_agent(clean_environment: None, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: ARG001 - must come first
    """Keep a command that names no socket or file away from this machine's agent and Redis servers."""
    hide_installed_agent(monkeypatch)
