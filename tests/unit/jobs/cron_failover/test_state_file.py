"""The saved cron failover state survives a restart of the agent, but not a reboot."""

import json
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


def test_further_names_and_items_in_the_state_file_are_ignored(tmp_path: Path) -> None:
    """A newer release may have written it before a downgrade."""
    evidence = {
        "silent_at": 5,
        "external_jobs": {"timer": 6},
        "external_job_calls": {"timer": [60, ["b"], 1]},
    }
    handovers = {"pinned_term": 7, "silent_term": 8, "silent_limit_until": 9, "new": 1}
    elections = {"default": {"evidence": evidence, "handovers": handovers}}
    (tmp_path / FILE_NAME).write_text(json.dumps({"boot": "boot", "elections": elections}))
    assert open_cron_failover_file(tmp_path, "boot", dict).load() == {"default": SAVED_STATE}
