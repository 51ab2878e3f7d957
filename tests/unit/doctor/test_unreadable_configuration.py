"""The advice for a user who may not read the configuration."""

import errno
import os
from pathlib import Path
from typing import NoReturn

import pytest

from leader.cli.doctor import check_configuration
from leader.doctor import FindingSeverity


def deny(path: str, _max_bytes: int) -> NoReturn:
    """Fail like a read without permission."""
    raise PermissionError(errno.EACCES, "Permission denied", path)


@pytest.mark.parametrize(
    ("uid", "severity"), [(1000, FindingSeverity.WARNING), (0, FindingSeverity.CRITICAL)]
)
def test_unreadable_configuration_is_critical_only_for_root(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uid: int, severity: FindingSeverity
) -> None:
    """Root checks as the service's user. Anybody else is told to use sudo."""
    monkeypatch.setattr("leader.config.load.read_limited", deny)
    monkeypatch.setattr(os, "getuid", lambda: uid)
    _, (finding,) = check_configuration(str(tmp_path / "leader.toml"))
    assert finding.severity is severity
    assert ("sudo leader doctor" in finding.remedy) == bool(uid)
