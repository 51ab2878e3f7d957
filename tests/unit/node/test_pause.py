"""A node's pause, as stored in its state directory."""

import os
from pathlib import Path

import pytest

from leader.base import clock
from leader.errors import ConfigurationError
from leader.node.pause import FILE, NodePause, PauseStore


def test_pause_is_saved_loaded_and_removed(tmp_path: Path) -> None:
    """Another process loads the same pause, or none after its removal."""
    pause = NodePause("upgrade", "uid 0, pid 7", 1_790_000_000_000, None)
    PauseStore(tmp_path).save(pause)
    assert PauseStore(tmp_path).load() == pause
    PauseStore(tmp_path).remove()
    assert PauseStore(tmp_path).load() is None
    PauseStore(tmp_path).remove()


def test_pause_removal_is_synced_to_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The directory is synced after the file is removed, so that a crash cannot restore the pause."""
    store, synced = PauseStore(tmp_path), list[list[Path]]()
    store.save(NodePause("upgrade", "uid 0, pid 7", 1_790_000_000_000, None))
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(list(Path(f"/proc/self/fd/{fd}").iterdir())))
    store.remove()
    assert synced == [[]]


@pytest.mark.parametrize(("left_ms", "is_over"), [(60_000, False), (-1, True)])
def test_loaded_pause_is_expired_if_its_end_has_passed(
    tmp_path: Path, left_ms: int, *, is_over: bool
) -> None:
    """The pause may have ended while no agent was running."""
    now_ms = clock.wall_ms()
    PauseStore(tmp_path).save(NodePause("", "uid 0, pid 7", now_ms - 100, now_ms + left_ms))
    found = PauseStore(tmp_path).load()
    assert found is not None
    assert found.is_expired is is_over


def test_pause_description_names_requester_and_reason() -> None:
    """An empty reason is omitted."""
    assert NodePause("upgrade", "uid 0, pid 7", 0, None).description == "by uid 0, pid 7: upgrade"
    assert (
        NodePause("", "uid 0, pid 7", 0, 60_000).description == "by uid 0, pid 7 until 1970-01-01T00:01:00Z"
    )


@pytest.mark.parametrize("text", ["", "{}", "[]", '{"reason": "x', '{"reason":"","by":"","since_ms":"x"}'])
def test_corrupt_pause_file_prevents_startup(tmp_path: Path, text: str) -> None:
    """A paused node must not lead because of a torn file. The error says which file to remove."""
    (tmp_path / FILE).write_text(text)
    with pytest.raises(
        ConfigurationError,
        match=r"pause\.json cannot be read .*: it keeps this node from leading; remove it",
    ):
        PauseStore(tmp_path).load()
