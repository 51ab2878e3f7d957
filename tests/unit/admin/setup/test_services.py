"""The systemd units that would not survive a reboot."""

import pytest

from leader.admin.setup import services
from leader.config.load import from_document


@pytest.mark.parametrize(
    ("states", "disabled"), [("is-active", ("leader",)), ("is-active|is-enabled", ()), ("none", ())]
)
def test_disabled_unit_is_reported_only_while_it_runs(tmp_path, monkeypatch, states, disabled):
    """Without a running unit, the agent is started in another way."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f"#!/bin/sh\ncase $1 in {states}) exit 0;; *) exit 1;; esac\n")
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "leader-redis.service").touch()
    monkeypatch.setattr("leader.base.paths.SYSTEMD_RUNTIME", tmp_path)
    monkeypatch.setattr(services, "UNIT_DIRECTORIES", (tmp_path / "empty", tmp_path))
    config = from_document({"cluster": "prod", "quorum": {"instances": ["redis://127.0.0.1"]}}, "leader.toml")
    assert services.find_disabled_units(config) == disabled
