"""Terms and holders on disk (rules R5 and R9)."""

import dataclasses
import errno
import json
import os
from pathlib import Path

import pytest

from leader.base.files import replace
from leader.election import store as store_module
from leader.election.rules.calls import MAX_TERM, LeaseHolder, QuorumCompatibilityKey
from leader.election.rules.resume import LeaseResumeScope
from leader.election.store import ResumableLeaseStore, TermStore, directory_id, machine_id, make_directory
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


@pytest.mark.parametrize("term", [0, MAX_TERM])
def test_lowest_and_highest_valid_term_are_read(tmp_path: Path, term: int) -> None:
    """An operator may have restored the file as plain JSON."""
    (tmp_path / "terms.json").write_text(json.dumps({"c": {"default": term}}))
    assert TermStore(tmp_path, "c").highest("default") == term


@pytest.mark.parametrize("term", ["many", 1.5, -1, MAX_TERM + 1])
def test_corrupt_term_file_prevents_startup_and_names_remedy(tmp_path: Path, term: object) -> None:
    """A guessed term could repeat an earlier one, so an operator must decide."""
    (tmp_path / "terms.json").write_text(json.dumps({"c": {"default": term}}))
    with pytest.raises(ConfigurationError, match="restore it from a backup"):
        TermStore(tmp_path, "c")


def no_space(*_: object) -> int:
    """Fail like a full disk."""
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_term_save_on_full_disk_raises_and_keeps_previous_term(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A term that cannot be written is not claimed. A term that is saved already needs no write."""
    store = TermStore(tmp_path, "c")
    store.save("default", 41)
    monkeypatch.setattr(os, "pwrite", no_space)
    store.save("default", 41)
    with pytest.raises(TermPersistenceError, match="cannot become leader"):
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


def test_first_save_overwrites_the_prepared_holder_file_in_place(tmp_path: Path) -> None:
    """Creating the file would delay the takeover."""
    store = ResumableLeaseStore(tmp_path, resume_scope(tmp_path))
    store.prepare()
    inode = (tmp_path / "holders.json").stat().st_ino
    store.save("default", HELD)
    assert (tmp_path / "holders.json").stat().st_ino == inode


def test_preparing_the_holder_file_keeps_the_resumable_holders(tmp_path: Path) -> None:
    """The agent may crash again before it has resumed them."""
    ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).save("default", HELD)
    store = ResumableLeaseStore(tmp_path, resume_scope(tmp_path))
    store.load()
    store.prepare()
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {"default": HELD}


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


def test_only_terms_are_synced_to_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Terms must survive a power cut (R9). Syncing the holders would only delay a hand-over."""
    for sync in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, sync, no_space)
    ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).save("default", HELD)
    with pytest.raises(TermPersistenceError):
        TermStore(tmp_path, "c").save("default", 41)


def test_holder_whose_save_failed_is_not_saved_by_a_later_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The elector would release it without erasing it first (R4)."""
    store = ResumableLeaseStore(tmp_path, resume_scope(tmp_path))
    store.save("default", ())
    with monkeypatch.context() as full, pytest.raises(OSError, match="No space"):
        full.setattr(os, "pwrite", no_space)
        store.save("default", HELD)
    store.save("reports", HELD)
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {"reports": HELD}


def test_loaded_holders_stay_in_the_file(tmp_path: Path) -> None:
    """The agent may crash again before it has resumed them."""
    ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).save("default", HELD)
    for _ in range(2):
        assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {"default": HELD}


def test_hook_term_of_one_election_survives_without_any_holder(tmp_path: Path) -> None:
    """Its `on_lost` is still due after two crashes, although the other election's is not."""
    hooked = ["default", "reports"]
    ResumableLeaseStore(tmp_path, resume_scope(tmp_path), hooked).save_hooks("default", 7)
    for _ in range(2):
        store = ResumableLeaseStore(tmp_path, resume_scope(tmp_path), hooked)
        assert (store.load(), store.hook_terms) == ({}, {"default": 7, "reports": 0})


@pytest.mark.parametrize(("content", "expected"), [("abc", "abc"), ("", os.uname().nodename)])
def test_machine_id_falls_back_to_the_host_name(monkeypatch, content: str, expected: str) -> None:
    """Many containers have no `/etc/machine-id`."""
    monkeypatch.setattr(store_module, "read_stripped", lambda _path: content)
    assert machine_id() == expected


def test_new_directory_gets_its_mode_and_an_existing_one_keeps_its_own(tmp_path: Path) -> None:
    """Missing parents are created too. No usual umask gives this mode."""
    path = tmp_path / "parent" / "state"
    for mode in (0o751, 0o700):
        make_directory(path, mode)
        assert path.stat().st_mode & 0o777 == 0o751


def test_directory_that_cannot_be_created_prevents_startup(tmp_path: Path) -> None:
    """A file is in the way."""
    (tmp_path / "state").touch()
    with pytest.raises(ConfigurationError, match="cannot be created"):
        make_directory(tmp_path / "state", 0o700)


def test_world_writable_directory_prevents_startup(tmp_path: Path) -> None:
    """Any user could plant a holder file there."""
    (tmp_path / "state").mkdir()
    (tmp_path / "state").chmod(0o777)
    with pytest.raises(ConfigurationError, match="everybody may write"):
        make_directory(tmp_path / "state", 0o700)


def test_missing_holder_file_needs_no_write_access(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a read-only file system, even removing a file that does not exist fails."""
    monkeypatch.setattr(os, "unlink", no_space)
    assert ResumableLeaseStore(tmp_path, resume_scope(tmp_path)).load() == {}
