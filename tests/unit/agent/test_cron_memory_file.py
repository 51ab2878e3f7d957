"""The cron memory survives a restart of the agent, but not a reboot."""

from pathlib import Path

import pytest

from leader.agent.cron_memory_file import FILE_NAME, CronMemory, CronMemoryFile
from leader.protocol.cron_detector import CronEvidence
from leader.protocol.cron_policy import CronHandoverMemory

MEMORY = CronMemory(CronEvidence(5, {"timer": 6}), CronHandoverMemory(7, 8, 9))


def test_the_memory_is_valid_for_one_boot(tmp_path: Path) -> None:
    """Elections with nothing to remember are left out."""
    CronMemoryFile(tmp_path, "boot").save({"default": MEMORY, "other": CronMemory()})
    assert CronMemoryFile(tmp_path, "boot").load() == {"default": MEMORY}
    assert CronMemoryFile(tmp_path, "next boot").load() == {}


@pytest.mark.parametrize(
    "text", ["", "[]", '{"boot":"b","elections":1}', '{"boot":"b","elections":{"e":{}}}']
)
def test_a_damaged_file_is_ignored(tmp_path: Path, text: str) -> None:
    """The agent must start regardless."""
    (tmp_path / FILE_NAME).write_text(text)
    assert CronMemoryFile(tmp_path, "b").load() == {}
