"""The saved cron failover state survives a restart of the agent, but not a reboot."""

from pathlib import Path

import pytest

from leader.cron_failover.detector import SavedCronObservations
from leader.cron_failover.external_jobs import ExternalJob
from leader.cron_failover.policy import SavedCronHandoverState
from leader.cron_failover.state_file import FILE_NAME, CronFailoverStateFile, SavedCronFailoverState

SAVED_STATE = SavedCronFailoverState(
    SavedCronObservations(5, {"timer": ExternalJob(6, 60, ["b"])}), SavedCronHandoverState(7, 8, 9)
)


def test_saved_cron_failover_state_is_valid_for_one_boot(tmp_path: Path) -> None:
    """Elections with an empty state are omitted."""
    CronFailoverStateFile(tmp_path, "boot").save({"default": SAVED_STATE, "other": SavedCronFailoverState()})
    assert CronFailoverStateFile(tmp_path, "boot").load() == {"default": SAVED_STATE}
    assert CronFailoverStateFile(tmp_path, "next boot").load() == {}


@pytest.mark.parametrize(
    "text", ["", "[]", '{"boot":"b","elections":1}', '{"boot":"b","elections":{"e":{}}}']
)
def test_corrupt_cron_failover_state_file_is_ignored(tmp_path: Path, text: str) -> None:
    """The agent must start regardless."""
    (tmp_path / FILE_NAME).write_text(text)
    assert CronFailoverStateFile(tmp_path, "b").load() == {}
