"""A script may append its own [jobs] table to the file of `leader setup`."""

import pytest

from leader.admin.setup.quorum_edit import read_step, write_step
from leader.config.jobs_tables import merge_jobs_tables
from leader.config.load import load

SETUP = 'cluster = "prod"\n[quorum]\ninstances = ["redis://127.0.0.1:1"]\n[jobs]\nkeep_output = true\n'
APPENDED = SETUP + '[node]\nname = "a"\n[jobs] # ours\nusers = ["root"]'


def test_duplicate_jobs_tables_are_merged(tmp_path):
    """The table between them is not affected."""
    file = tmp_path / "leader.toml"
    file.write_text(APPENDED)
    config = load(str(file), {})
    assert (config.jobs.keep_output, config.jobs.users, config.node.name) == (True, ("root",), "a")


def test_quorum_change_keeps_both_jobs_tables_and_comments():
    """Neither moves."""
    text = write_step(APPENDED, {**read_step(APPENDED), "lease": "15s"})
    assert text == APPENDED.replace("[jobs]\n", 'lease = "15s"\n[jobs]\n') + "\n"


@pytest.mark.parametrize("rest", ["[jobs]\nkeep_output = false\n", "on_trouble = ['''\n[jobs]\n''']\n"])
def test_merge_leaves_conflicting_keys_and_strings_unchanged(rest):
    """A conflict stays an error, and a string stays text."""
    assert merge_jobs_tables(SETUP + rest) == SETUP + rest
