"""Terms and holders on disk (rules R5 and R9)."""

import dataclasses
import errno
import json
import os
from pathlib import Path

import pytest

from leader.base.files import replace
from leader.election.rules.calls import LeaseHolder, QuorumCompatibilityKey
from leader.election.rules.resume import LeaseResumeScope
from leader.election.store import ResumableLeaseStore, TermStore, directory_id
from leader.errors import ConfigurationError, TermPersistenceError

HELD = (LeaseHolder("a", "first", 7),)


def resume_scope(directory: Path, boot: str = "this boot") -> LeaseResumeScope:
    """Build the resume scope of this test's agent."""
    return LeaseResumeScope(
        boot, "this machine", directory_id(directory), "c", "a", QuorumCompatibilityKey(1, "f", 10_000)
    )


def test_saved_term_survives_restart(tmp_path: Path) -> None:
    """The highest term survives, for its cluster and election only."""
    TermStore(tmp_path, "c").save("default", 41)
    assert TermStore(tmp_path, "c").highest("default") == 41
    assert TermStore(tmp_path, "c").highest("other") == 0
    assert TermStore(tmp_path, "d").highest("default") == 0


def test_lower_term_never_replaces_a_higher_one(tmp_path: Path) -> None:
    """Terms on disk only grow."""
    store = TermStore(tmp_path, "c")
    store.save("default", 41)
    store.save("default", 40)
    assert TermStore(tmp_path, "c").highest("default") == 41


def test_corrupt_term_file_prevents_startup_and_names_remedy(tmp_path: Path) -> None:
    """A guessed term could repeat an earlier one, so an operator must decide."""
    (tmp_path / "terms.json").write_text('{"c": {"default": "many"}}')
    with pytest.raises(ConfigurationError, match="restore it from a backup"):
        TermStore(tmp_path, "c")


def no_space(*_: object) -> int:
    """Fail like a full disk."""
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_term_save_on_full_disk_raises_and_keeps_previous_term(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A term that cannot be written is not claimed."""
    store = TermStore(tmp_path, "c")
    store.save("default", 41)
    monkeypatch.setattr(os, "pwrite", no_space)
    with pytest.raises(TermPersistenceError, match="claims no leadership"):
        store.save("default", 42)
    assert TermStore(tmp_path, "c").highest("default") == 41


def test_durable_replace_leaves_no_temporary_file(tmp_path: Path) -> None:
    """The file is replaced atomically."""
    replace(tmp_path / "terms.json", "{}", durably=True)
    assert [path.name for path in tmp_path.iterdir()] == ["terms.json"]


def test_holders_saved_in_same_scope_are_resumable(tmp_path: Path) -> None:
    """An agent that restarts on the same machine and directory finds its leases."""
    ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).save("default", HELD)
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {"default": HELD}


def test_saving_no_holders_erases_only_that_election(tmp_path: Path) -> None:
    """The holders of other elections are kept."""
    store = ResumableLeaseStore(tmp_path, resume_scope(tmp_path))
    store.save("default", HELD)
    store.save("reports", HELD)
    store.save("default", ())
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {"reports": HELD}


def test_holder_file_from_another_boot_is_deleted(tmp_path: Path) -> None:
    """After a reboot nothing is resumed, and the file is gone."""
    ResumableLeaseStore(tmp_path, resume_scope(tmp_path, "an earlier boot")).save("default", HELD)
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {}
    assert not (tmp_path / "holders.json").exists()


def test_holders_in_copied_runtime_directory_are_not_resumable(tmp_path: Path) -> None:
    """A copy on the same machine resumes nothing (trace 8)."""
    original, copy = tmp_path / "original", tmp_path / "copy"
    original.mkdir()
    copy.mkdir()
    ResumableLeaseStore(original, resume_scope(original)).save("default", HELD)
    (copy / "holders.json").write_text((original / "holders.json").read_text())
    assert ResumableLeaseStore(copy, resume_scope(copy)).load() == {}


@pytest.mark.parametrize("text", ["", "{", "[]", '{"place": 1}', json.dumps({"place": {}, "holders": {}})])
def test_corrupt_holder_file_resumes_nothing(tmp_path: Path, text: str) -> None:
    """Content that cannot be parsed is not trusted."""
    (tmp_path / "holders.json").write_text(text)
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {}


def test_unreadable_holder_file_prevents_startup_and_names_remedy(tmp_path: Path) -> None:
    """It is unknown whether the file names a holder."""
    (tmp_path / "holders.json").mkdir()
    with pytest.raises(
        ConfigurationError,
        match=r"holders\.json cannot be read .*: it lists this node's leaderships; .*, or remove it$",
    ) as raised:
        ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load()
    assert raised.value.exit_code == 78


def test_binary_holder_file_is_deleted(tmp_path: Path) -> None:
    """Nothing is resumed, and the file does not affect the next start."""
    (tmp_path / "holders.json").write_bytes(b"\xff\xfe")
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {}
    assert not (tmp_path / "holders.json").exists()


def test_hook_terms_survive_configuration_change(tmp_path: Path) -> None:
    """The holder is not resumed, but its `on_lost` must still run. The file now belongs to the new scope."""
    store = ResumableLeaseStore(tmp_path, resume_scope(tmp_path), ["default"])
    store.save("default", HELD)
    store.save_hooks("default", HELD[0].term)
    moved = dataclasses.replace(resume_scope(tmp_path), cluster="another")
    for _ in range(2):
        after = ResumableLeaseStore(tmp_path, moved, ["default"])
        assert (after.load(), after.hook_terms) == ({}, {"default": HELD[0].term})
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {}
