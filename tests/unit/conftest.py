"""The environment of the unit tests."""

import pytest

from tests.support.host_isolation import hide_installed_agent, scan_as_on_debian


@pytest.fixture(autouse=True)
def isolated_host(
    clean_environment: None,  # noqa: ARG001 - it would remove these variables if it ran afterwards
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Hide this machine's agent and its configuration, and hide its cron from the crontab scanner."""
    hide_installed_agent(monkeypatch)
    scan_as_on_debian(monkeypatch)
