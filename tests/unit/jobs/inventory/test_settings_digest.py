"""The digest by which nodes compare their `[jobs]` settings."""

from leader.config.model import JobsConfig
from leader.jobs.inventory.local_inventory import settings_digest


def test_digest_covers_keep_output_but_not_log_output() -> None:
    """Each node may decide for itself whether it logs output."""
    digest = settings_digest(JobsConfig(keep_output=True))
    assert digest != settings_digest(JobsConfig())
    assert digest == settings_digest(JobsConfig(keep_output=True, log_output=True))
