"""The file with the last known leaders and the reports of uncertain runs."""

from pathlib import Path

import pytest

from leader.cron_failover.uncertain_run_file import FILE, UncertainRunFile
from leader.cron_failover.uncertain_runs import LastKnownLeader, PossiblyMissedRunsReport

LEADERS = {"default": LastKnownLeader(7, "a", 1000, has_ended=True)}
REPORTS = [PossiblyMissedRunsReport("default", "since", "until", "a", "b", ("backup",), "message")]


def test_saved_state_is_loaded_only_by_the_same_cluster(tmp_path: Path) -> None:
    """Another cluster's terms would mean nothing."""
    file = UncertainRunFile(tmp_path, "prod")
    file.save(file.encode(LEADERS, REPORTS))
    assert UncertainRunFile(tmp_path, "prod").load() == (LEADERS, REPORTS)
    assert UncertainRunFile(tmp_path, "staging").load() == ({}, [])


def test_damaged_file_is_ignored_with_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """A missing file is normal, and is not logged."""
    file = UncertainRunFile(tmp_path, "prod")
    assert (file.load(), caplog.messages) == (({}, []), [])
    (tmp_path / FILE).write_text('{"cluster": "prod", "leaders": [1]}')
    assert file.load() == ({}, [])
    assert "cannot be read" in caplog.text
