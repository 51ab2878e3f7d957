"""A fault at the start is retried within the process only if it is temporary, and only under systemd."""

import os
import time

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.cli.redis import redis
from leader.cli.start_retry import retry_temporary_faults
from leader.errors import ConfigurationError


@pytest.mark.parametrize(
    ("parent", "is_temporary", "attempts", "exit_code"),
    [(1, True, 9, 75), (1, False, 1, 78), (4711, True, 1, 75)],
    ids=["service", "invalid configuration", "child of a service"],
)
def test_lasting_fault_ends_the_start(monkeypatch, parent, is_temporary, attempts, exit_code):
    """Only the retries' sleeps advance the clock."""
    sleeps_s = []
    monkeypatch.setenv("INVOCATION_ID", "0123")
    monkeypatch.setattr(os, "getppid", lambda: parent)
    monkeypatch.setattr(time, "sleep", sleeps_s.append)
    monkeypatch.setattr(clock, "now_ns", lambda: sum(sleeps_s) * SECOND_NS)

    def start() -> None:
        raise ConfigurationError("fault", is_temporary=is_temporary)

    with pytest.raises(ConfigurationError) as refusal:
        retry_temporary_faults(start)
    assert (len(sleeps_s) + 1, refusal.value.exit_code) == (attempts, exit_code)


def test_redis_server_without_its_password_file_exits_75(tmp_path):
    """After 78, systemd would leave the cluster without this vote."""
    config = tmp_path / "leader.toml"
    config.write_text(
        f'cluster = "c"\n[quorum]\ninstances = ["redis://10.0.0.11"]\npassword_file = "{tmp_path}/password"\n'
    )
    with pytest.raises(ConfigurationError, match="password_file") as refusal:
        redis(str(config))
    assert refusal.value.exit_code == 75
