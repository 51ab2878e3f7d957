"""The file with the last known leaders and the reports of uncertain runs."""

from pathlib import Path

from leader.jobs.missed_runs.gaps import LastKnownLeader
from leader.jobs.missed_runs.records import REPORT_FILE, open_uncertain_run_file
from leader.model.uncertain_runs import PossiblyMissedRunsReport

LEADERS = {"default": LastKnownLeader(7, "a", 1000, has_ended=True)}
REPORTS = [PossiblyMissedRunsReport("default", "since", "until", "a", "b", ("backup",), "message")]


def test_saved_state_is_loaded_only_by_the_same_cluster(tmp_path: Path) -> None:
    """Another cluster's terms would mean nothing."""
    open_uncertain_run_file(tmp_path, "prod", lambda: (LEADERS, REPORTS)).flush()
    assert open_uncertain_run_file(tmp_path, "prod", tuple).load() == (LEADERS, REPORTS)
    assert open_uncertain_run_file(tmp_path, "staging", tuple).load() == ({}, [])


def test_file_with_malformed_leaders_is_ignored(tmp_path: Path) -> None:
    """The agent must start regardless."""
    (tmp_path / REPORT_FILE).write_text('{"cluster": "prod", "leaders": [1]}')
    assert open_uncertain_run_file(tmp_path, "prod", tuple).load() is None
