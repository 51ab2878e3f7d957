"""The digest by which nodes compare their `[jobs]` settings."""

from leader.config.model import JobsConfig
from leader.jobs.inventory.local_inventory import settings_digest
from leader.jobs.inventory.wire import digest_of


def test_digest_covers_keep_output_but_not_log_output() -> None:
    """Each node may decide for itself whether it logs output."""
    digest = settings_digest(JobsConfig(keep_output=True))
    assert digest != settings_digest(JobsConfig())
    assert digest == settings_digest(JobsConfig(keep_output=True, log_output=True))


def test_digest_covers_only_changed_settings_in_a_fixed_order() -> None:
    """Another release, with further settings, must compute the same digest."""
    jobs = JobsConfig(users=("b", "a", "b"), keep_output=True)
    assert settings_digest(jobs) == digest_of('{"keep_output": true, "users": ["a", "b"]}')[:4]
