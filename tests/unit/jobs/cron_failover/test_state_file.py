"""The saved cron failover state survives a restart of the agent, but not a reboot."""

from pathlib import Path

from leader.jobs.cron_failover.detector import SavedCronObservations
from leader.jobs.cron_failover.external_jobs import ExternalJob
from leader.jobs.cron_failover.policy import SavedCronHandoverState
from leader.jobs.cron_failover.state_file import FILE_NAME, SavedCronFailoverState, open_cron_failover_file

SAVED_STATE = SavedCronFailoverState(
    SavedCronObservations(5, {"timer": ExternalJob(6, 60, ["b"])}), SavedCronHandoverState(7, 8, 9)
)


def test_saved_cron_failover_state_is_valid_for_one_boot(tmp_path: Path) -> None:
    """Elections with an empty state are omitted."""
    states = {"default": SAVED_STATE, "other": SavedCronFailoverState()}
    open_cron_failover_file(tmp_path, "boot", lambda: states).flush()
    assert open_cron_failover_file(tmp_path, "boot", dict).load() == {"default": SAVED_STATE}
    assert open_cron_failover_file(tmp_path, "next boot", dict).load() == {}


def test_corrupt_cron_failover_state_file_is_ignored(tmp_path: Path) -> None:
    """The agent must start regardless."""
    (tmp_path / FILE_NAME).write_text('{"boot":"b","elections":{"e":{}}}')
    assert open_cron_failover_file(tmp_path, "b", dict).load() is None


def test_failed_save_is_retried_although_the_state_is_unchanged(tmp_path: Path) -> None:
    """Otherwise a restarted agent would forget that its cron hangs."""
    directory = tmp_path / "missing"
    file = open_cron_failover_file(directory, "boot", lambda: {"default": SAVED_STATE})
    file.flush()
    directory.mkdir()
    file.flush()
    assert open_cron_failover_file(directory, "boot", dict).load() == {"default": SAVED_STATE}
